"""The scenario that sdk/README.md describes, on a real cluster."""

import asyncio
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import grpc
import pytest
from google.rpc.error_details_pb2 import BadRequest
from google.rpc.status_pb2 import Status

import quorate
from quorate import AsyncClient, Ballot, BoardEvent, Client, KeySigner, NodeError, Verifier
from quorate.callback import Answer, Callback
from quorate.testing import DevCluster, dev_cluster
from quorate.v1.board_pb2 import BALLOT_STATE_ABORTED_TIMEOUT, BALLOT_STATE_CONFIRMED
from quorate.v1.operator_service_pb2 import GiveUpForGoodRequest
from quorate.v1.operator_service_pb2_grpc import OperatorServiceStub
from quorate.v1.prospect_pb2 import PROSPECT_KIND_NOT_NOW, PROSPECT_KIND_OPEN, REFUND_SAFE
from quorate.v1.request_pb2 import ENDING_STEP_ENDED, REQUEST_CHANGE_LAPSED, REQUEST_CHANGE_RELEASED
from quorate.v1.vote_service_pb2 import SubmitRequest
from quorate.v1.vote_service_pb2_grpc import VoteServiceStub

SECRET = "whsec_" + "abcd" * 11


@pytest.fixture(scope="module")
def cluster() -> Iterator[DevCluster]:
    with dev_cluster("--nodes", "3", "--processes") as running:
        yield running


def connect(cluster: DevCluster, node: str) -> Client:
    return Client(cluster.config(node), timeout=120)


def confirms(event: BoardEvent, tx_id: str) -> bool:
    return event.tx_id == tx_id and event.state_changed.to == BALLOT_STATE_CONFIRMED


def check_not_ended(client: Client, payment: quorate.Payment) -> None:
    with pytest.raises(NodeError, match=r"NOT_ENDED.*can still be made"):
        client.wait_for_end(payment, timeout=0.3)
    with pytest.raises(NodeError, match=r"NO_PROOF|DEADLINE_EXCEEDED"):
        client.proof(payment.tx_id, timeout=0.3)


def test_a_payment_is_made_in_its_second_try(cluster: DevCluster) -> None:
    verifier, second = Verifier(cluster.cluster_id), "request-try:2:inv-30"
    with (
        ThreadPoolExecutor() as pool,
        connect(cluster, "node1") as one,
        connect(cluster, "node2") as two,
    ):
        [payment] = one.request([quorate.request_item("inv/30", 30)])
        one.approve(payment)
        ended, proof = pool.submit(one.wait_for_end, payment), pool.submit(two.proof, "inv/30")
        cluster.control("kill", "node1")
        changes = (it.request_changed.change for it in two.watch("inv-30"))
        two.approve(payment)
        assert REQUEST_CHANGE_RELEASED in changes
        two.withdraw(payment)
        assert REQUEST_CHANGE_LAPSED in changes
        check_not_ended(two, payment)
        two.approve(payment)
        cluster.control("start", "node1")

        assert (ended.result().status, ended.result().ballot_id) == ("CONFIRMED", second)
        assert one.outcome("inv-30").ballot_id == second
        assert one.status("inv-30").state == BALLOT_STATE_ABORTED_TIMEOUT
        assert isinstance(verifier.verify(one.ballot_proof("inv-30")), quorate.Abort)
        for certificate in (proof.result(), one.proof("inv-30"), one.proof(second)):
            assert verifier.verify_certificate(certificate, "inv-30").tx_id == second
        with pytest.raises(quorate.ProofError, match="not a certificate"):
            verifier.verify_certificate(proof.result(), "inv-3")
        assert one.evidence("inv-30") == []


def test_a_paid_rival_is_not_ones_own_payment(cluster: DevCluster) -> None:
    with connect(cluster, "node1") as one, connect(cluster, "node2") as two:
        item = quorate.request_item("contested", 1)
        [own] = two.request([item])
        assert two.cancel(own).payment.status == "CANCELLED"
        assert two.wait_for_end(own).status == "CANCELLED"
        with pytest.raises(NodeError, match=r"UNKNOWN_TRANSACTION.*CANCELLED"):
            two.proof("contested")

        # A repeated request returns when that node has seen it, so neither decline comes too early.
        two.request([item])
        one.request([item])
        one.decline(own, "no")
        assert two.decline(own, "no").payment.status == "DECLINED"
        check_not_ended(two, own)

        [rival] = one.request([quorate.request_item("contested", 2)])
        one.approve(rival)
        two.approve(rival)
        assert two.wait_for_end(own).status == "SUPERSEDED"
        assert two.wait_for_end(rival).status == "CONFIRMED"
        assert two.outcome("contested").digest == rival.digest
        with pytest.raises(NodeError, match="TOO_LATE"):
            one.cancel(rival)
        with pytest.raises(NodeError, match="UNKNOWN_REQUEST"):
            two.wait_for_end(quorate.Payment(tx_id="contested", digest=bytes(32)))


def test_a_corrected_request_is_not_booked_as_cancelled(cluster: DevCluster) -> None:
    with connect(cluster, "node1") as one, connect(cluster, "node2") as two:
        [own] = two.request([quorate.request_item("po-7", 120_500)])
        cancelled = two.cancel(own)
        [corrected] = two.request([quorate.request_item("po-7", 12_050)])
        check_not_ended(two, own)
        one.approve(corrected)
        two.approve(corrected)
        assert two.wait_for_end(own).status == "SUPERSEDED"
        assert two.wait_for_outcome(corrected).verdict == quorate.Verdict.PAID
        assert cancelled.outcome.prospect.kind == PROSPECT_KIND_NOT_NOW

        async def under_asyncio() -> quorate.Ending:
            async with AsyncClient(cluster.config("node2"), timeout=120) as client:
                return await client.wait_for_outcome(own)

        for ending in (two.wait_for_outcome(own), asyncio.run(under_asyncio())):
            assert ending.payment.status == "CANCELLED"
            assert ending.verdict == quorate.Verdict.OTHER_VALUE_PAID
            assert ending.outcome.prospect.value.number == 12_050
            assert ending.paid
            assert ending.paid.digest == corrected.digest
        with pytest.raises(NodeError, match="TOO_LATE") as refusal:
            two.decline(corrected, "too late")
        assert refusal.value.outcome == two.outcome("po-7")


def test_too_many_watches_are_reported_and_a_decline_arrives(cluster: DevCluster) -> None:
    async def main() -> None:
        async with AsyncClient(cluster.config("node2"), timeout=120) as two:
            [payment] = await two.request([quorate.request_item("crowded", 1)])
            watches = [asyncio.ensure_future(anext(two.watch("silent"))) for _ in range(1_025)]
            with pytest.raises(NodeError, match="TOO_MANY_WATCHES"):
                await next(asyncio.as_completed(watches, timeout=120))
            assert (await two.decline(payment, "no")).payment.request.declines
            assert sum(watch.cancel() for watch in watches) == 1_024

    asyncio.run(main())


def test_a_repeated_approval_leaves_a_later_decline_in_force(
    cluster: DevCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with connect(cluster, "node1") as busy, connect(cluster, "node1") as other:
        [payment] = busy.request([quorate.request_item("overtaken", 5)])

        def refuse_once(*_: object, **__: object) -> None:
            monkeypatch.undo()
            other.decline(other.payment("overtaken").payments[0], "second thoughts")
            raise NodeError("TOO_MANY_CALLS", "", retryable=True)

        monkeypatch.setattr(busy._nodes[0].requests, "AnswerRequests", refuse_once)
        with pytest.raises(NodeError, match="REVIEW_OUTDATED"):
            busy.approve(payment)
        assert list(busy.approve(payment).payment.approved_by) == ["node1"]


def test_only_give_ups_make_an_unpaid_id_final(cluster: DevCluster) -> None:
    with connect(cluster, "node2") as two:
        [own] = two.request([quorate.request_item("po-8", 8)])
        assert two.decline(own, "no").outcome.prospect.kind == PROSPECT_KIND_OPEN
        two.cancel(own)
        assert two.wait_for_outcome(own).verdict == quorate.Verdict.NOT_FINAL
        for node in ("node1", "node2"):
            files = cluster.directory / node
            config = replace(
                cluster.config(node), cert=files / "operator.crt", key=files / "operator.key"
            )
            with Client(config) as operator:
                stub = OperatorServiceStub(operator.channel)
                stub.GiveUpForGood(
                    GiveUpForGoodRequest(tx_id="po-8", even_if_unknown=True), timeout=120
                )
        assert any(it.ending_changed.step == ENDING_STEP_ENDED for it in two.watch(from_revision=1))
        ending = two.wait_for_outcome(own)
        assert (ending.verdict, ending.paid) == (quorate.Verdict.NEVER_PAID, None)
        assert ending.outcome.prospect.refund == REFUND_SAFE


def test_direct_votes_pay_a_cancelled_request(cluster: DevCluster) -> None:
    with connect(cluster, "node1") as one, connect(cluster, "node2") as two:
        [payment] = two.request([quorate.request_item("revived", 3)])
        two.cancel(payment)
        two.vote("revived", 3)
        check_not_ended(two, payment)
        one.vote("revived", 3)
        assert two.wait_for_end(payment).status == "CONFIRMED"


def test_a_node_is_killed(cluster: DevCluster) -> None:
    with (
        ThreadPoolExecutor() as pool,
        connect(cluster, "node1") as one,
        connect(cluster, "node2") as two,
    ):
        events = one.watch(from_revision=1)
        waiting = pool.submit(one.vote, "sync", 42, wait="confirmed")
        seen = [next(events)]
        while seen[-1].tx_id != "sync":
            seen.append(next(events))

        cluster.control("kill", "node1")
        many = pool.submit(one.vote_many, {"sync": 43} | {f"sync-{i}": i for i in range(1100)})
        signer = KeySigner(cluster.vote_key("node2"))
        two.vote("sync", two.sign_vote("sync", 42, signer, cluster_id=cluster.cluster_id))
        cluster.control("start", "node1")

        assert waiting.result().state == BALLOT_STATE_CONFIRMED
        check_many(many.result(), 1100)
        assert (
            Verifier(cluster.cluster_id).verify_certificate(one.proof("sync"), "sync").value == 42
        )
        while not confirms(seen[-1], "sync"):
            seen.append(next(events))
        assert seen == list(one.watch(from_revision=1, past_only=True))[: len(seen)]
        with pytest.raises(NodeError, match="SECOND_CHOICE"):
            two.sign_vote("sync", 43, signer, cluster_id=cluster.cluster_id)
        with pytest.raises(NodeError, match="WRONG_CLUSTER"):
            two.sign_vote("new", 42, signer, cluster_id="0" * 64)


def test_a_node_is_killed_under_asyncio(cluster: DevCluster) -> None:
    async def scenario(one: AsyncClient, two: AsyncClient) -> None:
        events = one.watch("aio")
        waiting = asyncio.create_task(one.vote("aio", b"42", wait="confirmed"))
        seen = [await anext(events)]

        await asyncio.to_thread(cluster.control, "kill", "node1")
        many = asyncio.create_task(one.vote_many({"aio": 43} | {f"aio-{i}": i for i in range(9)}))
        signer = KeySigner(cluster.vote_key("node2"))
        await two.vote(
            "aio", await two.sign_vote("aio", b"42", signer, cluster_id=cluster.cluster_id)
        )
        await asyncio.to_thread(cluster.control, "start", "node1")

        assert (await waiting).state == BALLOT_STATE_CONFIRMED
        check_many(await many, 9)
        assert (
            Verifier(cluster.cluster_id).verify_certificate(await one.proof("aio"), "aio").value
            == b"42"
        )
        while not confirms(seen[-1], "aio"):
            seen.append(await anext(events))
        assert seen == [it async for it in one.watch("aio", past_only=True)][: len(seen)]
        with pytest.raises(NodeError, match="SECOND_CHOICE"):
            await one.vote("aio", quorate.ABSTAIN)

    async def main() -> None:
        one, two = (AsyncClient(cluster.config(it), timeout=120) for it in ("node1", "node2"))
        async with one, two:
            await scenario(one, two)

    asyncio.run(main())


def check_many(results: dict[str, Ballot | NodeError], count: int) -> None:
    (_, refused), *cast = results.items()
    assert isinstance(refused, NodeError)
    assert refused.reason == quorate.Reason.SECOND_CHOICE
    assert [isinstance(it, Ballot) and it.tx_id == tx_id for tx_id, it in cast] == [True] * count


class Accounts(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        callback = Callback(SECRET)
        question = callback.read(
            dict(self.headers), self.rfile.read(int(self.headers["content-length"]))
        )
        reply = callback.reply(
            question, Answer("approve" if question.request.value == "7" else "hold")
        )
        self.send_response(200)
        for header in reply.headers.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(reply.body)


def test_a_repeated_job_does_not_overrule_a_colleague(cluster: DevCluster) -> None:
    own = cluster.directory / "node2"
    config = replace(cluster.config("node2"), cert=own / "operator.crt", key=own / "operator.key")
    with connect(cluster, "node2") as service, Client(config, timeout=120) as colleague:
        [payment] = service.request([quorate.request_item("payout", 901)])
        service.approve(payment)
        for _ in range(2):
            colleague.decline(payment, "fraud")
            for repeat in (service.approve, service.overrule):
                with pytest.raises(NodeError) as refusal:
                    repeat(payment)
                assert refusal.value.reason == "DECLINED"
            [payment] = service.payment("payout").payments
            assert [stop.reason for stop in payment.stops] == ["fraud"]
            assert service.overrule(payment).payment.approved_by == ["node2"]


def test_a_person_and_a_callback_approve_a_request(cluster: DevCluster) -> None:
    with (
        connect(cluster, "node2") as client,
        ThreadingHTTPServer(("127.0.0.1", 0), Accounts) as server,
    ):
        item = quorate.request_item("rent", 7, memo="March")
        [payment] = client.request([item])
        assert client.review([item]).reviews[0].payment.digest == payment.digest
        assert "rent" in [it.tx_id for it in client.inbox()]
        assert client.decline(payment, "late").payment.request.declines[0].reason == "late"
        assert not client.withdraw(payment).payment.request.declines
        with pytest.raises(NodeError):
            client.approve(quorate.Payment(tx_id="rent", digest=bytes(32)))
        client.approve(payment)

        Thread(target=server.serve_forever, daemon=True).start()
        data = cluster.directory / "node3/data"
        (data / "secret").touch(0o600)
        (data / "secret").write_text(SECRET)
        (data / "draft").write_text(f"""
            rule = [{{ name = "all", kind = "any", result = "allow" }}]
            [callback.accounts]
            url = "http://127.0.0.1:{server.server_port}"
            secret_path = "secret"
        """)
        (data / "draft").rename(data / "policy.toml")
        assert any(confirms(it, "rent") for it in client.watch("rent"))
        assert client.payment("rent").payments[0].approved_by == ["node2", "node3"]
        server.shutdown()


def test_a_certificate_is_replaced(cluster: DevCluster) -> None:
    config = cluster.config("node1")
    script = Path(__file__).parents[2] / "replace-certificate"

    async def scenario(watching: Client, two: Client) -> None:
        async with AsyncClient(config, timeout=120) as idle:
            await idle.vote("renewed", 1)
            events = watching.watch("renewed")
            next(events)
            await asyncio.to_thread(
                subprocess.check_call, [str(script), str(cluster.directory), config.endpoint]
            )
            two.vote("renewed", 1)
            assert any(confirms(it, "renewed") for it in events)
            assert (await idle.status("renewed")).state == BALLOT_STATE_CONFIRMED

    with connect(cluster, "node1") as watching, connect(cluster, "node2") as two:
        asyncio.run(scenario(watching, two))


def test_a_client_outlives_its_files_and_takes_a_new_ca(cluster: DevCluster) -> None:
    config, link = cluster.config("node1"), cluster.directory / "link"
    link.symlink_to("node1/node1-clients-ca.crt")
    with Client(replace(config, cacert=link), timeout=120) as client:
        link.unlink()
        with pytest.raises(NodeError, match="TLS_REFUSED"):
            client.rules()
        link.symlink_to(config.cacert)
        client.rules()


def test_mistakes_fail_without_retries(cluster: DevCluster) -> None:
    config = cluster.config("node1")
    with pytest.raises(quorate.ConfigError, match="not the key"):
        Client(replace(config, key=cluster.config("node2").key))
    with Client(replace(config, cacert=cluster.directory / "node1/node1-clients-ca.crt")) as client:
        with pytest.raises(NodeError, match="TLS_REFUSED"):
            client.rules()
        with pytest.raises(quorate.InputError):
            client.vote("negative", -1)


def test_a_call_for_another_cluster_is_refused(cluster: DevCluster) -> None:
    assert cluster.config("node1").cluster_id == cluster.cluster_id
    config = replace(cluster.config("node1"), cluster_id="0" * 64)
    with Client(config) as client:
        with pytest.raises(NodeError, match="WRONG_CLUSTER"):
            client.vote("astray", 1)
        with pytest.raises(NodeError, match="WRONG_CLUSTER"):
            next(client.watch(from_revision=1))
        with pytest.raises(grpc.RpcError, match="is for the cluster"):
            VoteServiceStub(client.channel).Submit(SubmitRequest(tx_id="astray"), timeout=120)

    async def main() -> None:
        async with AsyncClient(config) as client:
            with pytest.raises(NodeError, match="WRONG_CLUSTER"):
                await client.vote("astray", 1)
            with pytest.raises(NodeError, match="WRONG_CLUSTER"):
                await anext(client.watch(from_revision=1))

    asyncio.run(main())


def test_a_vote_must_be_signed_by_the_nodes_own_trustee(cluster: DevCluster) -> None:
    signer = KeySigner(cluster.vote_key("node2"))
    with connect(cluster, "node1") as one, connect(cluster, "node2") as two:
        for named, reason in ((one, "BAD_SIGNATURE"), (two, "OTHER_TRUSTEE")):
            vote = named.sign_vote("forged", 1, signer, cluster_id=cluster.cluster_id)
            with pytest.raises(NodeError, match=reason):
                one.vote("forged", vote)
        with pytest.raises(NodeError, match="UNKNOWN_TRANSACTION"):
            one.status("forged")
        with pytest.raises(NodeError, match=r"FIELD_INVALID.*tx_id"):
            one.vote("not a tx id!", 1)


def test_a_bare_stub_gets_the_nodes_error_details(cluster: DevCluster) -> None:
    with connect(cluster, "node1") as client, pytest.raises(grpc.RpcError) as refusal:
        VoteServiceStub(client.channel).Submit(SubmitRequest(tx_id="no id!", number=1), timeout=120)
    [status] = [it.value for it in refusal.value.trailing_metadata() if "details" in it.key]
    bad_request = BadRequest()
    assert any(it.Unpack(bad_request) for it in Status.FromString(status).details)
    assert [it.field for it in bad_request.field_violations] == ["tx_id"]


def test_a_ballot_times_out() -> None:
    with (
        dev_cluster("--nodes", "2", "--vote-timeout", "3") as short,
        connect(short, "node1") as one,
        connect(short, "node2") as two,
    ):
        assert one.vote("slow", 1, wait="confirmed").state == BALLOT_STATE_ABORTED_TIMEOUT
        assert isinstance(Verifier(short.cluster_id).verify(one.proof("slow")), quorate.Abort)
        with pytest.raises(NodeError, match="BALLOT_CLOSED"):
            two.vote("slow", 1)


def test_a_dissenter_is_convicted(cluster: DevCluster) -> None:
    for node, value in (("node3", 2), ("node1", 1), ("node2", 1)):
        with connect(cluster, node) as client:
            client.vote("split", value)
    cluster.control("kill", "node3")
    config, verifier = cluster.config("node1"), Verifier(cluster.cluster_id)
    dead_first = f"{cluster.config('node3').endpoint}, {config.endpoint}"
    with Client(replace(config, endpoint=dead_first), timeout=120) as client:
        assert isinstance(verifier.verify(client.proof("split")), quorate.Abort)
        [fact] = map(verifier.verify, client.evidence("split"))
    assert isinstance(fact, quorate.Misbehaviour)
    assert fact.node_id == "node3"
