"""The tries that a real cluster of this release does not produce on demand."""

from collections import deque
from types import SimpleNamespace
from typing import Any

import pytest

from quorate import Ballot, Client, NodeError, Payment, PaymentOutcome, Prospect, Reason, Verdict
from quorate._names import is_ballot_of
from quorate._outcome import ending
from quorate.v1 import board_pb2 as board
from quorate.v1.proof_pb2 import AbortProof, Evidence, Proof
from quorate.v1.prospect_pb2 import PROSPECT_KIND_UNKNOWN, ProspectKind
from quorate.v1.request_pb2 import Request
from quorate.v1.request_service_pb2 import GetPaymentResponse
from quorate.v1.vote_service_pb2 import GetCertificateResponse, StatusResponse

SECOND = "request-try:2:inv"
ABORT = GetCertificateResponse(proof=Proof(abort=AbortProof()))


class ScriptedClient(Client):
    """Gets the responses in turn, and notes the method and the id of each call."""

    def __init__(self, *responses: object) -> None:
        self.responses = deque(responses)
        self.calls: list[str] = []
        self._timeout = 120
        node: Any = SimpleNamespace(votes=self, requests=self)
        self._nodes = deque([node])

    def __getattr__(self, method: str) -> Any:
        def call(request: Any, timeout: float) -> object:
            self.calls.append(f"{method} {request.tx_id}")
            if isinstance(response := self.responses.popleft(), NodeError):
                raise response
            return response

        return call


def test_only_the_canonical_id_of_a_later_try_counts() -> None:
    for number in (2, 10, 2**32 - 1):
        assert is_ballot_of(f"request-try:{number}:inv", "inv")
    for wrong in ("", "0", "1", "02", "+2", "2:2", 2**32):
        assert not is_ballot_of(f"request-try:{wrong}:inv", "inv")
    for other in (f"{SECOND}2", f"x{SECOND}", "request-try:2:x:inv", "replace:inv"):
        assert not is_ballot_of(other, "inv")
    assert is_ballot_of(SECOND, SECOND)
    assert not is_ballot_of("inv", SECOND)
    assert not is_ballot_of("request-try:3:inv", SECOND)


def test_an_older_node_is_followed_to_the_last_try() -> None:
    first, second = Ballot(tx_id="inv"), Ballot(tx_id=SECOND)
    is_open = GetPaymentResponse(payments=[Payment(request=Request())], ballots=[first])
    continued = GetPaymentResponse(ballots=[first, second])
    client = ScriptedClient(
        *(StatusResponse(ballot=first), ABORT, is_open),
        *(StatusResponse(ballot=first), ABORT, continued),
        *(StatusResponse(ballot=Ballot(continued_as=SECOND)), ABORT, continued),
        continued,
    )
    client.proof("inv")
    assert client.calls[6:] == ["Status inv", f"GetCertificate {SECOND}", "GetPayment inv"]
    with pytest.raises(NodeError, match="UNIMPLEMENTED"):
        client.outcome("inv")


def test_an_earlier_abort_is_not_the_proof_of_a_cancelled_request() -> None:
    client = ScriptedClient(StatusResponse(outcome=PaymentOutcome(status="CANCELLED", ended=True)))
    with pytest.raises(NodeError, match=r"UNKNOWN_TRANSACTION.*CANCELLED"):
        client.proof("inv")


def test_the_lies_of_every_try_are_kept() -> None:
    lie = GetCertificateResponse(evidence=[Evidence()])
    client = ScriptedClient(lie, ABORT, lie, NodeError(Reason.UNKNOWN_TRANSACTION, ""))
    assert len(client.evidence("inv")) == 2
    assert client.calls[-1] == "GetCertificate request-try:4:inv"
    assert len(ScriptedClient(lie).evidence(SECOND)) == 1
    assert len(ScriptedClient(lie).evidence("x" * 128)) == 1


def test_a_closed_request_is_not_the_end_of_its_ballot() -> None:
    own = Payment(digest=b"1", status="CANCELLED", request=Request(closed=True))
    undone = Payment(digest=b"1", request=own.request, ballot_state=board.BALLOT_STATE_SUBMITTED)
    with pytest.raises(NodeError, match="NOT_ENDED"):
        ending(own, GetPaymentResponse(payments=[undone]))
    failed = Payment(digest=b"1", status="FAILED", ballot_state=board.BALLOT_STATE_FAILED)
    outcome = PaymentOutcome(digest=b"1", status="FAILED", ended=True)
    found = GetPaymentResponse(payments=[own, failed], outcome=outcome)
    assert ending(own, found).payment == failed


def test_an_unknown_or_missing_prospect_is_not_final() -> None:
    own = Payment(digest=b"1", status="FAILED")
    later_kind = ProspectKind.ValueType(99)
    for prospect in (
        None,
        Prospect(),
        Prospect(kind=PROSPECT_KIND_UNKNOWN),
        Prospect(kind=later_kind),
    ):
        outcome = PaymentOutcome(digest=b"1", status="FAILED", ended=True, prospect=prospect)
        client = ScriptedClient(GetPaymentResponse(payments=[own], outcome=outcome))
        assert client.wait_for_outcome(own).verdict == Verdict.NOT_FINAL


def test_an_older_node_shows_a_paid_correction() -> None:
    own = Payment(digest=b"1", status="CANCELLED", request=Request(closed=True))
    correction = Payment(digest=b"2", status="OPEN", request=Request())
    paid = Payment(digest=b"2", status="CONFIRMED", ballot_state=board.BALLOT_STATE_CONFIRMED)
    for outcome in (None, PaymentOutcome(digest=b"2", status="CONFIRMED", ended=True)):
        client = ScriptedClient(
            GetPaymentResponse(payments=[correction, own]),
            GetPaymentResponse(payments=[own, paid], outcome=outcome),
        )
        assert client.wait_for_outcome(own).verdict == Verdict.OTHER_VALUE_PAID
