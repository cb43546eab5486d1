"""Reads what has become of a payment. There is no I/O here, so both clients share it."""

from quorate._errors import NodeError, Reason
from quorate.v1 import board_pb2 as board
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


def ended_payment(own: Payment, found: GetPaymentResponse) -> Payment:
    """Returns how the payment with this digest has ended, or raises.

    A value that was requested again, or got direct votes, has several entries with one digest.
    """
    same = [it for it in found.payments if it.digest == own.digest]
    if not same:
        raise NodeError("UNKNOWN_REQUEST", f"{own.tx_id} has no request with this digest")
    for it in same:
        if it.ballot_state == board.BALLOT_STATE_CONFIRMED:
            return it
    for it in same:
        if _is_open(it):
            raise NodeError(Reason.NOT_ENDED, f"it is {it.status}", retryable=True)
    deciding = (found.outcome.digest, found.outcome.status)
    return next((it for it in same if (it.digest, it.status) == deciding), same[0])


def not_ended(tx_id: str, last: NodeError) -> NodeError:
    cause = last.args[1] if last.reason == Reason.NOT_ENDED else last
    return NodeError(
        Reason.NOT_ENDED,
        f"the wait for {tx_id} has timed out ({cause}). The payment can still be made, so wait "
        "again and do not pay in another way",
        retryable=True,
    )


def _is_open(payment: Payment) -> bool:
    is_requested = payment.HasField("request") and not payment.request.closed
    return is_requested or payment.ballot_state not in _NOT_UNDER_WAY


def _undecided(tx_id: str) -> NodeError:
    message = f"{tx_id} is not decided yet, and can still be paid"
    return NodeError(Reason.NO_PROOF, message, retryable=True)
