"""Defines everything in which the proofs of two kinds of chain differ."""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import ClassVar

from typing_extensions import Self

from quorate.v1.rules_pb2 import Payload, RulesDocument
from quorate.v1.statement_pb2 import Choice, Reservation


@dataclass(frozen=True)
class Epoch:
    """A document whose members are verified. `chain_keys` maps addresses to compressed keys."""

    document: RulesDocument
    digest: bytes
    cluster_id: bytes
    chain_keys: dict[bytes, bytes]

    def payload(self, tx_id: str, destination: str, value: Choice) -> bytes:
        return Payload(
            cluster_id=self.cluster_id, tx_id=tx_id, destination=destination, value=value
        ).SerializeToString()


class Settlement(ABC):
    """How the decided values of one epoch take effect. `rules.py` lists the subclasses."""

    has_chain_keys: ClassVar[bool]
    # Only a chain with attempts can have `start` and `first_block`.
    has_attempts: ClassVar[bool]
    # The payload that gave the account to this epoch's members, if that took a transaction.
    handover: bytes | None = None

    @abstractmethod
    def __init__(self, epoch: Epoch, previous: Self | None) -> None:
        """Validates the chain target, and how it differs from that of the previous epoch."""

    @abstractmethod
    def check_value(self, value: Choice) -> None:
        """Requires a value that the chain can use."""

    @abstractmethod
    def payload(self, tx_id: str, value: Choice) -> bytes:
        """Returns the bytes that are reserved for a decided value."""

    @abstractmethod
    def allows_change(self, digest: bytes, reservation: Reservation | None) -> bool:
        """Checks the payload of a change of rules, as far as the new document's digest allows."""

    def approval(self, reservation: Reservation) -> bytes | None:
        """Returns the message that a chain key signs together with a decision, if any."""
        return None
