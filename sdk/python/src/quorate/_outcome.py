"""Reads what has become of a payment. There is no I/O here, so both clients share it."""

from copy import deepcopy
from dataclasses import dataclass
from enum import Enum

from quorate._errors import NodeError, Reason
from quorate.v1 import board_pb2 as board
from quorate.v1.prospect_pb2 import PROSPECT_KIND_NEVER, PROSPECT_KIND_PAID
from quorate.v1.request_service_pb2 import GetPaymentResponse, Payment
from quorate.v1.vote_service_pb2 import PaymentOutcome, StatusResponse

# A payment without a ballot has the first of these. A state from a later version may still pay.
_NOT_UNDER_WAY = (
    board.BALLOT_STATE_UNSPECIFIED,
    board.BALLOT_STATE_CONFIRMED,
    board.BALLOT_STATE_FAILED,
    board.BALLOT_STATE_ABORTED_BYZANTINE,
    board.BALLOT_STATE_ABORTED_SPLIT,
    board.BALLOT_STATE_ABORTED_TIMEOUT,
)


class Verdict(str, Enum):
    """What a program may book for its own payment."""

    PAID = "PAID"
    """The id is paid with this payment's value."""
    OTHER_VALUE_PAID = "OTHER_VALUE_PAID"
    """The id is paid with another value."""
    NEVER_PAID = "NEVER_PAID"
    """The id has ended unpaid, and for good. Read the prospect's `refund` before a refund."""
    NOT_FINAL = "NOT_FINAL"
    """The id can still be paid, or the node cannot say. Ask again later."""

    @classmethod
    def of(cls, outcome: PaymentOutcome, own: Payment) -> Verdict:
        """Reads an id's outcome for one of its payments."""
        if outcome.HasField("prospect"):
            is_paid = outcome.prospect.kind == PROSPECT_KIND_PAID
        else:
            # A node before release 0.4.0 can say that an id is paid, but not that it never will be.
            is_paid = outcome.status == "CONFIRMED"
        if is_paid:
            return cls.PAID if outcome.digest == own.digest else cls.OTHER_VALUE_PAID
        return cls.NEVER_PAID if outcome.prospect.kind == PROSPECT_KIND_NEVER else cls.NOT_FINAL


@dataclass(frozen=True)
class Ending:
    """How a request has ended, and what has become of its id.

    Attributes:
        payment: The caller's own request. It can be CANCELLED although the id is paid.
        outcome: The id's outcome, with its prospect.
        paid: The payment that was made under the id, which may have another value.
    """

    payment: Payment
    outcome: PaymentOutcome
    paid: Payment | None

    @property
    def verdict(self) -> Verdict:
        """What the caller may book."""
        return Verdict.of(self.outcome, self.payment)


def outcome(found: GetPaymentResponse) -> PaymentOutcome:
    if not found.HasField("outcome"):
        raise NodeError("UNIMPLEMENTED", "this node reports no outcome: upgrade it to 0.3.0")
    return found.outcome


def deciding_ballot(status: StatusResponse) -> str:
    """Returns the id of the ballot whose proof stands for the payment."""
    if not status.HasField("outcome"):
        return status.ballot.continued_as or status.ballot.tx_id
    it = status.outcome
    # A try that is not yet SUBMITTED could abort before its proof is fetched.
    if not it.ended and it.status != "SUBMITTED":
        raise _undecided(it.tx_id)
    if not it.ballot_id:
        raise NodeError(
            Reason.UNKNOWN_TRANSACTION,
            f"{it.tx_id} has no proof, because its request is {it.status} and had no ballot",
            metadata={"status": it.status, "ended": "true", "digest": it.digest.hex()},
        )
    return it.ballot_id


def status_error(tx_id: str, error: NodeError) -> NodeError:
    """Makes the error about an open request without a ballot a reason to wait."""
    is_open = error.reason == Reason.UNKNOWN_TRANSACTION and error.metadata.get("ended") == "false"
    return _undecided(tx_id) if is_open else error


def check_last_try(ballot_id: str, found: GetPaymentResponse) -> None:
    """Raises unless an aborted ballot is the end of its payment. Older nodes do not say that."""
    is_open = any(_is_open(it) for it in found.payments)
    if is_open or not found.ballots or found.ballots[-1].tx_id != ballot_id:
        raise _undecided(ballot_id)


def ending(own: Payment, found: GetPaymentResponse) -> Ending:
    """Returns how the id and the payment with this digest have ended, or raises."""
    # A value that was requested again, or got direct votes, has several entries with one digest.
    same = [it for it in found.payments if it.digest == own.digest]
    if not same:
        raise NodeError("UNKNOWN_REQUEST", f"{own.tx_id} has no request with this digest")
    of_id = found.outcome if found.HasField("outcome") else _outcome_of_older_node(found)
    if not of_id.ended:
        raise NodeError(Reason.NOT_ENDED, f"it is {of_id.status}", retryable=True)
    deciding = (of_id.digest, of_id.status)
    payment = next((it for it in same if (it.digest, it.status) == deciding), same[0])
    # The other requests of an id close a moment after the id has ended.
    if not _is_paid(payment) and _is_requested(payment):
        raise NodeError(Reason.NOT_ENDED, f"it is {payment.status}", retryable=True)
    return Ending(payment, of_id, next(filter(_is_paid, found.payments), None))


def ended_payment(ended: Ending) -> Payment:
    """Returns the caller's payment, whose status must not hide that the id is paid."""
    payment = deepcopy(ended.payment)
    if ended.verdict == Verdict.PAID:
        payment.status = "CONFIRMED"
    elif ended.verdict == Verdict.OTHER_VALUE_PAID:
        payment.status = "SUPERSEDED"
    return payment


def _outcome_of_older_node(found: GetPaymentResponse) -> PaymentOutcome:
    """Nodes before release 0.3.0 give no outcome."""
    paid = next(filter(_is_paid, found.payments), None)
    still_open = next(filter(_is_open, found.payments), None)
    deciding = paid or still_open or found.payments[0]
    return PaymentOutcome(
        tx_id=deciding.tx_id,
        status=deciding.status,
        ended=paid is not None or still_open is None,
        digest=deciding.digest,
        ballot_id=deciding.ballot_id,
    )


def not_ended(tx_id: str, last: NodeError) -> NodeError:
    cause = last.args[1] if last.reason == Reason.NOT_ENDED else last
    return NodeError(
        Reason.NOT_ENDED,
        f"the wait for {tx_id} has timed out ({cause}). The payment can still be made, so wait "
        "again and do not pay in another way",
        retryable=True,
    )


def _is_paid(payment: Payment) -> bool:
    return payment.status == "CONFIRMED"


def _is_requested(payment: Payment) -> bool:
    return payment.HasField("request") and not payment.request.closed


def _is_open(payment: Payment) -> bool:
    return _is_requested(payment) or payment.ballot_state not in _NOT_UNDER_WAY


def _undecided(tx_id: str) -> NodeError:
    message = f"{tx_id} is not decided yet, and can still be paid"
    return NodeError(Reason.NO_PROOF, message, retryable=True)
