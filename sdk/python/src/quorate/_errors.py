"""The exceptions of this package."""

from collections.abc import Mapping
from enum import Enum

from quorate.v1.vote_service_pb2 import PaymentOutcome


class Reason(str, Enum):
    """The common values of `NodeError.reason`. The last four come from this client."""

    FIELD_INVALID = "FIELD_INVALID"
    MALFORMED_REQUEST = "MALFORMED_REQUEST"
    REQUEST_TOO_LARGE = "REQUEST_TOO_LARGE"
    WRONG_CLUSTER = "WRONG_CLUSTER"
    WRONG_RULES = "WRONG_RULES"
    UNKNOWN_MEMBER = "UNKNOWN_MEMBER"
    BAD_SIGNATURE = "BAD_SIGNATURE"
    CLOCK_OFF = "CLOCK_OFF"
    UNKNOWN_TRANSACTION = "UNKNOWN_TRANSACTION"
    SECOND_CHOICE = "SECOND_CHOICE"
    BALLOT_CLOSED = "BALLOT_CLOSED"
    BALLOT_EXPIRED = "BALLOT_EXPIRED"
    DECLINED = "DECLINED"
    NOT_RECORDED = "NOT_RECORDED"
    POLICY_REFUSED = "POLICY_REFUSED"
    POLICY_UNUSABLE = "POLICY_UNUSABLE"
    WRONG_DECIMALS = "WRONG_DECIMALS"
    PAUSED = "PAUSED"
    TOO_LATE = "TOO_LATE"
    CLUSTER_NOT_NAMED = "CLUSTER_NOT_NAMED"
    OTHER_ACCOUNT = "OTHER_ACCOUNT"
    OTHER_TRUSTEE = "OTHER_TRUSTEE"
    BANNED = "BANNED"
    NOT_A_MEMBER = "NOT_A_MEMBER"
    WRONG_ROLE = "WRONG_ROLE"
    OTHER_NODES_CLIENT = "OTHER_NODES_CLIENT"
    RATE_LIMITED = "RATE_LIMITED"
    CLIENT_QUOTA = "CLIENT_QUOTA"
    TOO_MANY_WATCHES = "TOO_MANY_WATCHES"
    TOO_MANY_UNSTARTED = "TOO_MANY_UNSTARTED"
    COORDINATOR_UNAVAILABLE = "COORDINATOR_UNAVAILABLE"
    NO_ROOM = "NO_ROOM"
    NODE_CLOCK_OFF = "NODE_CLOCK_OFF"
    DECIMALS_UNVERIFIED = "DECIMALS_UNVERIFIED"
    STARTING = "STARTING"
    SHUTTING_DOWN = "SHUTTING_DOWN"
    QUARANTINE = "QUARANTINE"
    SIGNING_STOPPED = "SIGNING_STOPPED"
    VOTE_KEY_AWAY = "VOTE_KEY_AWAY"
    VOTE_TOO_OLD = "VOTE_TOO_OLD"
    VOTE_NOT_DUE = "VOTE_NOT_DUE"
    OVERLOADED = "OVERLOADED"
    TOO_FEW_TRUSTEES = "TOO_FEW_TRUSTEES"
    IDS_UNCHECKED = "IDS_UNCHECKED"
    DEADLINE_EXCEEDED = "DEADLINE_EXCEEDED"
    STORE_TAMPERING = "STORE_TAMPERING"
    INTERNAL = "INTERNAL"
    NODE_UNREACHABLE = "NODE_UNREACHABLE"
    TLS_REFUSED = "TLS_REFUSED"
    NO_PROOF = "NO_PROOF"
    NOT_ENDED = "NOT_ENDED"


class ProofReason(str, Enum):
    """The step at which the verification of a proof failed."""

    MALFORMED = "MALFORMED"
    WRONG_CLUSTER = "WRONG_CLUSTER"
    BAD_RULES = "BAD_RULES"
    OLD_EPOCH = "OLD_EPOCH"
    NOT_PROVEN = "NOT_PROVEN"


class QuorateError(Exception):
    """The base class of all exceptions of this package."""


class ConfigError(QuorateError):
    """A setting is missing, or a file cannot be used."""


class InputError(QuorateError, ValueError):
    """An argument is not valid. Nothing was sent."""


class ProofError(QuorateError):
    """A proof is not valid."""

    def __init__(self, reason: ProofReason, message: str) -> None:
        super().__init__(reason, message)
        self.reason = reason

    def __str__(self) -> str:
        return f"{self.reason.value}: {self.args[1]}"


class NodeError(QuorateError):
    """A call failed.

    Attributes:
        reason: A stable name to compare with `Reason`. Newer nodes can send further names.
        retryable: The call may have taken effect, or may succeed later. Repeating it is safe.
        retry_after: How many seconds the node asks the client to wait.
        metadata: The node's details, such as the limit that was reached.
        outcome: After a refused decline, withdrawal or cancellation, what will become of the id.
    """

    def __init__(
        self,
        reason: str,
        message: str,
        *,
        retryable: bool = False,
        retry_after: float = 0.0,
        metadata: Mapping[str, str] | None = None,
        outcome: PaymentOutcome | None = None,
    ) -> None:
        super().__init__(reason, message)
        self.reason: str = reason.value if isinstance(reason, Reason) else reason
        self.retryable = retryable
        self.retry_after = retry_after
        self.metadata = dict(metadata or {})
        self.outcome = outcome

    def __str__(self) -> str:
        return f"{self.reason}: {self.args[1]}"
