"""What a valid proof proves. `epoch` names the rules under which the proof was signed."""

from dataclasses import dataclass

from quorate.v1.board_pb2 import ViolationType
from quorate.v1.statement_pb2 import AbortReason, Reservation


@dataclass(frozen=True)
class Decision:
    """t trustees decided on a value. This does not say that the chain has executed it."""

    epoch: int
    tx_id: str
    value: int | bytes
    reservation: Reservation | None
    voters: tuple[str, ...]
    calls: bytes = b""
    """The calls of a batch, packed for MultiSendCallOnly. Any other value has none."""


@dataclass(frozen=True)
class Abort:
    """t trustees aborted a ballot. `reasons` has the reason of each."""

    epoch: int
    tx_id: str
    reasons: dict[str, AbortReason.ValueType]


@dataclass(frozen=True)
class Misbehaviour:
    """A trustee voted twice, or voted against a value that has t votes."""

    epoch: int
    tx_id: str
    node_id: str
    violation: ViolationType.ValueType


@dataclass(frozen=True)
class Accusation:
    """t trustees accuse another one."""

    epoch: int
    node_id: str
    accusers: tuple[str, ...]


Fact = Decision | Abort | Misbehaviour | Accusation
