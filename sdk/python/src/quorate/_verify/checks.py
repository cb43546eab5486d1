"""The checks that all parts of a proof share."""

from collections.abc import Iterable
from itertools import pairwise

from google.protobuf.message import DecodeError, Message


class InvalidError(Exception):
    """A check failed. `Verifier` adds the reason."""


def require(condition: object, problem: str) -> None:
    if not condition:
        raise InvalidError(problem)


def decode[M: Message](kind: type[M], data: bytes) -> M:
    """Accepts only the one encoding that the message has."""
    try:
        message = kind.FromString(data)
    except (DecodeError, UnicodeDecodeError) as error:
        raise InvalidError(f"a {kind.__name__} cannot be decoded") from error
    message.DiscardUnknownFields()
    require(message.SerializeToString() == data, f"a {kind.__name__} is not canonical")
    return message


def same[T](what: str, values: Iterable[T]) -> T:
    first, *others = values
    require(all(it == first for it in others), f"the statements name more than one {what}")
    return first


def ascending(names: Iterable[str]) -> None:
    for before, after in pairwise(names):
        require(before < after, f"members must be in ascending order, but {after} follows {before}")


def within(name: str, value: int, least: int, most: int) -> None:
    require(least <= value <= most, f"{name} must be {least} to {most}, not {value}")
