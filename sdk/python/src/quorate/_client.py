"""The synchronous client. `make sdk-generate` writes this file from `_async_client.py`."""

import math
import time
from collections import deque
from collections.abc import Callable, Generator, Iterable, Mapping
from contextlib import suppress
from datetime import timedelta
from threading import Lock
from typing import Self

import grpc

from quorate import _channel, _messages, _names, _outcome
from quorate._config import Config
from quorate._errors import ConfigError, NodeError, Reason
from quorate._messages import Vote, Wait
from quorate._resume import Backoff, Batches, Cursor, waited_since
from quorate._signer import Signer, sign_vote
from quorate._status import from_rpc_error
from quorate.v1 import request_service_pb2 as requests
from quorate.v1 import vote_service_pb2 as votes
from quorate.v1.board_pb2 import BoardEvent
from quorate.v1.proof_pb2 import Proof
from quorate.v1.request_pb2 import RequestAct
from quorate.v1.request_service_pb2_grpc import RequestServiceStub
from quorate.v1.statement_pb2 import Abstention, SignedStatement
from quorate.v1.vote_service_pb2_grpc import VoteServiceStub


class _Node:
    """The connection to one address of the node."""

    def __init__(self, config: Config, endpoint: str, tls: _channel.Tls) -> None:
        self.tls = tls
        credentials = _channel.credentials(config, tls)
        self.channel = grpc.secure_channel(endpoint, credentials, _channel.OPTIONS)
        self.votes = VoteServiceStub(self.channel)
        self.requests = RequestServiceStub(self.channel)


class Client:
    """A client of one trustee's node.

    Every method repeats its call after a temporary failure, and raises `NodeError` when the node
    refuses the call or `timeout` seconds have passed. The default config is `Config.from_env()`.
    """

    def __init__(self, config: Config | None = None, *, timeout: float = 30.0) -> None:
        self._config = config or Config.from_env()
        self._timeout = timeout
        self._lock = Lock()
        # A replaced channel may still carry calls, so it stays open until `close`.
        self._opened: list[_Node] = []
        self._open(_channel.read_tls(self._config))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connection, and cancels the calls that are in progress."""
        with self._lock:
            opened, self._opened = self._opened, []
        for node in opened:
            node.channel.close()

    @property
    def channel(self) -> grpc.Channel:
        """The channel, for the stubs in `quorate.v1` that have no method here.

        A channel keeps its TLS certificate, so ask for it again after a renewal.
        """
        self._reload()
        return self._nodes[0].channel

    def vote(
        self, tx_id: str, vote: Vote, *, wait: Wait = "recorded", timeout: float | None = None
    ) -> votes.Ballot:
        """Casts a vote. Check the ballot's state, because an aborted ballot is not an error."""
        request = _messages.submit_request(tx_id, vote, wait)
        response = self._retry(lambda node, t: node.votes.Submit(request, timeout=t), timeout)
        return response.ballot

    def vote_many(self, by_tx_id: Mapping[str, Vote]) -> dict[str, votes.Ballot | NodeError]:
        """Streams votes, and returns the result of each. The timeout applies to each 1,000."""
        batches = Batches(by_tx_id)

        def send(node: _Node, timeout: float) -> None:
            for response in node.votes.SubmitStream(iter(batches.pending()), timeout=timeout):
                batches.record(response)
            batches.ended()

        try:
            while batches.advance():
                self._retry(send)
        except NodeError as error:
            batches.give_up(error)
        return batches.results()

    def sign_vote(
        self, tx_id: str, vote: int | bytes | Abstention, signer: Signer, *, cluster_id: str
    ) -> SignedStatement:
        """Signs a vote locally. Pass the result to `vote` or `vote_many` without delay.

        Never sign two choices for one `tx_id`, because the two signatures get the trustee banned.
        This method can refuse a second choice only if the ballot already shows the first.
        """
        choice, rules = _messages.choice(vote), self.rules()
        try:
            ballot = self.status(tx_id)
        except NodeError as error:
            if error.reason != Reason.UNKNOWN_TRANSACTION:
                raise
            ballot = votes.Ballot()
        return sign_vote(signer, cluster_id, rules, ballot, tx_id, choice)

    def status(self, tx_id: str) -> votes.Ballot:
        """Returns one ballot, which for a request is only its first try. See `outcome`."""
        request = votes.StatusRequest(tx_id=tx_id)
        response = self._retry(lambda node, t: node.votes.Status(request, timeout=t))
        return response.ballot

    def rules(self) -> votes.GetRulesResponse:
        """Returns the rules in force, as the node reports them."""
        request = votes.GetRulesRequest()
        return self._retry(lambda node, t: node.votes.GetRules(request, timeout=t))

    def proof(self, tx_id: str, *, timeout: float | None = None) -> bytes:
        """Waits for the certificate or abort proof of the deciding try, which `Verifier` checks.

        It waits while a request is open, and raises `UNKNOWN_TRANSACTION` if the request has ended
        without a ballot. The id of a later try gives the proof of that try.
        """
        if _names.is_later_try(tx_id):
            return self.ballot_proof(tx_id, timeout=timeout)

        def fetch(node: _Node, timeout: float) -> bytes:
            try:
                status = node.votes.Status(votes.StatusRequest(tx_id=tx_id), timeout=timeout)
            except grpc.RpcError as error:
                raise _outcome.status_error(tx_id, from_rpc_error(error)) from None
            request = votes.GetCertificateRequest(tx_id=_outcome.deciding_ballot(status))
            response = node.votes.GetCertificate(request, timeout=timeout)
            if response.proof.HasField("abort") and not status.HasField("outcome"):
                question = requests.GetPaymentRequest(tx_id=tx_id)
                found = node.requests.GetPayment(question, timeout=timeout)
                _outcome.check_last_try(request.tx_id, found)
            return _messages.proof(response)

        return self._retry(fetch, timeout)

    def ballot_proof(self, ballot_id: str, *, timeout: float | None = None) -> bytes:
        """Waits for the proof of exactly one ballot. A request's own id names its first try."""
        request = votes.GetCertificateRequest(tx_id=ballot_id)

        def fetch(node: _Node, timeout: float) -> bytes:
            return _messages.proof(node.votes.GetCertificate(request, timeout=timeout))

        return self._retry(fetch, timeout)

    def evidence(self, tx_id: str) -> list[bytes]:
        """Returns one proof for each lie that was found in a ballot or in its later tries."""
        proofs = self._evidence(tx_id)
        try:
            for ballot_id in _names.later_tries(tx_id):
                proofs += self._evidence(ballot_id)
        except NodeError as error:
            if error.reason != Reason.UNKNOWN_TRANSACTION:
                raise
        return proofs

    def _evidence(self, ballot_id: str) -> list[bytes]:
        request = votes.GetCertificateRequest(tx_id=ballot_id)
        response = self._retry(lambda node, t: node.votes.GetCertificate(request, timeout=t))
        return [Proof(evidence=it).SerializeToString() for it in response.evidence]

    def watch(
        self, tx_id: str = "", *, from_revision: int = 0, past_only: bool = False
    ) -> Generator[BoardEvent]:
        """Yields each event of the replicated log once, and reconnects without a time limit.

        Without `from_revision`, it starts at the first event of `tx_id`. Without either, it starts
        when the iteration begins.
        """
        cursor = Cursor(
            votes.WatchRequest(tx_id=tx_id, from_revision=from_revision, past_only=past_only)
        )
        backoff = Backoff(math.inf)
        while True:
            node = self._nodes[0]
            stream = node.votes.Watch(cursor.request)
            try:
                cursor.opened(stream.initial_metadata())
                for response in stream:
                    if cursor.is_new(response):
                        backoff.reset()
                        yield response.event
                cursor.ended()
                return
            except (grpc.RpcError, NodeError) as error:
                self._recover(node, error, backoff)
            finally:
                stream.cancel()

    def review(self, items: Iterable[requests.RequestItem]) -> requests.ReviewResponse:
        """Says what the items would do, with their digests and warnings. Nothing is signed."""
        request = requests.ReviewRequest(items=items)
        return self._retry(lambda node, t: node.requests.Review(request, timeout=t))

    def request(
        self, items: Iterable[requests.RequestItem], *, lifetime: timedelta = timedelta(days=7)
    ) -> list[requests.Payment]:
        """Asks the trustees to approve up to 1,000 items. A request is not an approval."""
        request = _messages.create_request(items, lifetime)
        response = self._retry(lambda node, t: node.requests.CreateRequests(request, timeout=t))
        return list(response.payments)

    def inbox(self) -> list[requests.Payment]:
        """Returns everything that waits for this trustee."""
        request = requests.ListPaymentsRequest(scope=requests.PAYMENT_SCOPE_INBOX, page_size=1000)
        payments: list[requests.Payment] = []
        while True:
            page = self._retry(lambda node, t: node.requests.ListPayments(request, timeout=t))
            payments.extend(page.payments)
            if not page.next_page_token:
                return payments
            request.page_token = page.next_page_token

    def payment(self, tx_id: str) -> requests.GetPaymentResponse:
        """Returns the requests and the ballots of a transaction id."""
        request = requests.GetPaymentRequest(tx_id=tx_id)
        return self._retry(lambda node, t: node.requests.GetPayment(request, timeout=t))

    def outcome(self, tx_id: str) -> votes.PaymentOutcome:
        """Says what has become of an id, and in its prospect what will. See `Verdict.of`."""
        return _outcome.outcome(self.payment(tx_id))

    def wait_for_outcome(
        self, payment: requests.Payment, *, timeout: float | None = None
    ) -> _outcome.Ending:
        """Waits until nothing is open under the payment's id, and returns both ends.

        Book only what the `verdict` says, because anybody can request a cancelled or expired id
        again. A timeout raises `NOT_ENDED`, and the payment can then still be made.
        """
        request = requests.GetPaymentRequest(tx_id=payment.tx_id)

        def look(node: _Node, timeout: float) -> _outcome.Ending:
            found = node.requests.GetPayment(request, timeout=timeout)
            return _outcome.ending(payment, found)

        try:
            return self._retry(look, timeout)
        except NodeError as error:
            raise (_outcome.not_ended(payment.tx_id, error) if error.retryable else error) from None

    def wait_for_end(
        self, payment: requests.Payment, *, timeout: float | None = None
    ) -> requests.Payment:
        """Waits as `wait_for_outcome` does, and returns only the caller's payment.

        Its status is `CONFIRMED` if it is paid, and `SUPERSEDED` if the id is paid with another
        value. No other status says that the id stays unpaid.
        """
        return _outcome.ended_payment(self.wait_for_outcome(payment, timeout=timeout))

    def cancel(self, payment: requests.Payment) -> requests.AnswerResult:
        """Ends the caller's own request before its nonce. `outcome` has the id's prospect."""
        request = _messages.cancel_request(payment)
        response = self._retry(lambda node, t: node.requests.CancelRequests(request, timeout=t))
        return _messages.answer_result(response)

    def approve(self, payment: requests.Payment) -> requests.AnswerResult:
        """Approves exactly this value. `held` says what the trustee's policy still waits for."""
        return self._answer(RequestAct.REQUEST_ACT_APPROVE, payment)

    def overrule(self, payment: requests.Payment) -> requests.AnswerResult:
        """Approves in spite of `payment.stops`, which a person must have seen.

        Any other stop of a colleague stays in force, and raises `DECLINED`.
        """
        request = _messages.overrule_request(payment)
        began = time.monotonic()
        response = self._retry(
            lambda node, t: node.requests.OverruleStops(
                request, timeout=t, metadata=waited_since(began)
            )
        )
        return _messages.answer_result(response)

    def decline(self, payment: requests.Payment, reason: str) -> requests.AnswerResult:
        """Declines a request. The other trustees see the reason.

        They may still pay it, so read the prospect in the result's `outcome`.
        """
        return self._answer(RequestAct.REQUEST_ACT_DECLINE, payment, reason)

    def withdraw(self, payment: requests.Payment) -> requests.AnswerResult:
        """Takes back this trustee's approval, or the caller's own decline."""
        return self._answer(RequestAct.REQUEST_ACT_WITHDRAW, payment)

    def _answer(
        self, act: RequestAct.ValueType, payment: requests.Payment, reason: str = ""
    ) -> requests.AnswerResult:
        request = _messages.answer_request(act, payment, reason)
        began = time.monotonic()
        response = self._retry(
            lambda node, t: node.requests.AnswerRequests(
                request, timeout=t, metadata=waited_since(began)
            )
        )
        return _messages.answer_result(response)

    def _retry[T](self, attempt: Callable[[_Node, float], T], timeout: float | None = None) -> T:
        backoff = Backoff(self._timeout if timeout is None else timeout)
        while True:
            node = self._nodes[0]
            try:
                return attempt(node, backoff.attempt_timeout())
            except (grpc.RpcError, NodeError) as error:
                self._recover(node, error, backoff)

    def _recover(self, failed: _Node, cause: grpc.RpcError | NodeError, backoff: Backoff) -> None:
        error = cause if isinstance(cause, NodeError) else from_rpc_error(cause)
        if error.reason in (Reason.TLS_REFUSED, Reason.NODE_UNREACHABLE):
            self._reload()
            error.retryable |= failed.tls != self._nodes[0].tls
        pause = backoff.pause_after(error)
        if self._nodes[0] is failed:
            self._nodes.rotate(-1)
        time.sleep(pause)

    def _reload(self) -> None:
        """Opens new channels if the TLS files have changed and are usable."""
        with self._lock, suppress(ConfigError):
            if self._opened and (tls := _channel.read_tls(self._config)) != self._nodes[0].tls:
                self._open(tls)

    def _open(self, tls: _channel.Tls) -> None:
        self._nodes: deque[_Node] = deque(
            _Node(self._config, it, tls) for it in _channel.endpoints(self._config)
        )
        self._opened.extend(self._nodes)
