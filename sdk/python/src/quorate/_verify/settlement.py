"""Defines everything in which the proofs of two kinds of chain differ."""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import ClassVar, Literal, Self

from quorate._verify.checks import require
from quorate.v1.rules_pb2 import Payload, RulesDocument
from quorate.v1.statement_pb2 import Choice, Reservation


@dataclass(frozen=True)
class Epoch:
    """A document whose members are verified. `chain_keys` maps addresses to public keys."""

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

    # The curve of the members' chain keys, if they have any.
    curve: ClassVar[Literal["secp256k1", "ed25519"] | None]
    # The fields of the chain target that this chain can have, of those that `rules.py` reserves.
    own_fields: ClassVar[tuple[str, ...]] = ()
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
        """Returns the bytes that are reserved for a decided value that is not a batch."""

    def payload_with(self, tx_id: str, value: Choice, calls: bytes) -> bytes:
        """Checks the calls that came with a value, and returns the bytes that are reserved."""
        require(not calls, "the value comes with calls, but is not a batch")
        return self.payload(tx_id, value)

    @abstractmethod
    def allows_change(self, digest: bytes, reservation: Reservation | None) -> bool:
        """Checks the payload of a change of rules, as far as the new document's digest allows."""

    def approval(self, reservation: Reservation) -> bytes | None:
        """Returns the message that a chain key signs together with a decision, if any."""
        return None
