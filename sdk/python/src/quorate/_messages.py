"""Builds the requests and reads the responses of both clients."""

from collections.abc import Iterable
from datetime import timedelta
from typing import Final, Literal

from quorate._errors import InputError, NodeError, Reason
from quorate.v1 import request_service_pb2 as requests
from quorate.v1 import vote_service_pb2 as votes
from quorate.v1.request_pb2 import RequestAct
from quorate.v1.statement_pb2 import Abstention, Choice, SignedStatement

Vote = int | bytes | Abstention | SignedStatement
"""A number, 1 to 1,024 bytes, `ABSTAIN`, or the result of `sign_vote`."""

Wait = Literal["recorded", "decided", "confirmed"]
"""The point at which `vote` returns. A ballot that aborts or fails ends the wait too."""

ABSTAIN: Final = Abstention()

_WAITS = {
    "recorded": votes.WAIT_FOR_RECORDED,
    "decided": votes.WAIT_FOR_DECIDED,
    "confirmed": votes.WAIT_FOR_CONFIRMED,
}


def request_item(
    tx_id: str, what: int | bytes | requests.PaymentOrder, memo: str = ""
) -> requests.RequestItem:
    """Describes an exact value, or a payment that the node encodes with its address book."""
    if isinstance(what, requests.PaymentOrder):
        return requests.RequestItem(tx_id=tx_id, order=what, memo=memo)
    return requests.RequestItem(tx_id=tx_id, value=choice(what), memo=memo)


def calls_item(
    tx_id: str, *calls: requests.CallOrder, gas: int = 0, memo: str = ""
) -> requests.RequestItem:
    """Describes one contract call or a batch of calls on Ethereum, which the node encodes.

    Without `gas`, the node estimates the gas of a batch.
    """
    order = requests.CallsOrder(calls=calls, gas=gas)
    return requests.RequestItem(tx_id=tx_id, calls=order, memo=memo)


def builder_file_item(
    tx_id: str, content: bytes, *, gas: int = 0, memo: str = ""
) -> requests.RequestItem:
    """Describes the batch in a file from Safe's Transaction Builder. `gas` is as for calls."""
    order = requests.CallsOrder(builder_file=content, gas=gas)
    return requests.RequestItem(tx_id=tx_id, calls=order, memo=memo)


def replacement_item(failed_tx_id: str, memo: str = "") -> requests.RequestItem:
    """Repeats a FAILED payment as `replace:ID`, on a chain without payment markers.

    Check the failure at an independent endpoint first. If it was faked, both payments are made.
    """
    return requests.RequestItem(replace=failed_tx_id, memo=memo)


def choice(vote: int | bytes | Abstention) -> Choice:
    if isinstance(vote, Abstention):
        return Choice(abstention=vote)
    if isinstance(vote, bytes) and 1 <= len(vote) <= 1024:
        return Choice(data=vote)
    if isinstance(vote, int) and not isinstance(vote, bool) and 0 <= vote < 2**64:
        return Choice(number=vote)
    raise InputError(
        f"a value is a number from 0 to 2^64 - 1 or 1 to 1,024 bytes, not {vote!r:.80}"
    )


def submit_request(tx_id: str, vote: Vote, wait: Wait) -> votes.SubmitRequest:
    if wait not in _WAITS:
        raise InputError(f"wait must be one of {', '.join(_WAITS)}, not {wait!r}")
    if isinstance(vote, SignedStatement):
        return votes.SubmitRequest(tx_id=tx_id, wait=_WAITS[wait], statement=vote)
    [(field, value)] = choice(vote).ListFields()
    return votes.SubmitRequest(tx_id=tx_id, wait=_WAITS[wait], **{field.name: value})


def create_request(
    items: Iterable[requests.RequestItem], lifetime: timedelta
) -> requests.CreateRequestsRequest:
    if (lifetime_ms := lifetime // timedelta(milliseconds=1)) <= 0:
        raise InputError(f"the lifetime must be positive, not {lifetime}")
    return requests.CreateRequestsRequest(items=items, lifetime_ms=lifetime_ms)


def answer_request(
    act: RequestAct.ValueType, payment: requests.Payment, reason: str
) -> requests.AnswerRequestsRequest:
    name = requests.RequestName(tx_id=payment.tx_id, digest=payment.digest)
    return requests.AnswerRequestsRequest(act=act, requests=[name], reason=reason)


def overrule_request(payment: requests.Payment) -> requests.OverruleStopsRequest:
    name = requests.RequestName(tx_id=payment.tx_id, digest=payment.digest)
    overrule = requests.Overrule(request=name, stop_ids=[stop.id for stop in payment.stops])
    return requests.OverruleStopsRequest(overrules=[overrule])


def cancel_request(payment: requests.Payment) -> requests.CancelRequestsRequest:
    name = requests.RequestName(tx_id=payment.tx_id, digest=payment.digest)
    return requests.CancelRequestsRequest(requests=[name])


def answer_result(
    response: requests.AnswerRequestsResponse
    | requests.OverruleStopsResponse
    | requests.CancelRequestsResponse,
) -> requests.AnswerResult:
    [result] = response.results
    if result.HasField("error"):
        outcome = result.outcome if result.HasField("outcome") else None
        raise NodeError(result.error.reason, result.error.message, outcome=outcome)
    return result


def proof(response: votes.GetCertificateResponse) -> bytes:
    if not response.HasField("proof"):
        raise NodeError(Reason.NO_PROOF, "the ballot has no proof yet", retryable=True)
    return response.proof.SerializeToString()
