"""The oracle and the payout service in examples/, on one cluster of five trustees with t = 4."""

import asyncio
import json
import os
import runpy
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from subprocess import PIPE
from unittest.mock import Mock

import pytest

from quorate import Client, Payment, PaymentOrder, request_item
from quorate.testing import DevCluster, dev_cluster
from quorate.v1.operator_service_pb2 import GiveUpForGoodRequest
from quorate.v1.operator_service_pb2_grpc import OperatorServiceStub
from quorate.v1.request_pb2 import ENDING_STEP_ENDED
from quorate.v1.request_service_pb2 import GetAddressBookRequest, GetPaymentResponse
from quorate.v1.request_service_pb2_grpc import RequestServiceStub

SDK = Path(__file__).parents[1]
ORACLE = SDK.parents[1] / "examples/oracle/oracle.py"
PAYOUTS = SDK.parents[1] / "examples/payouts/payouts.py"
NODES = ["node1", "node2", "node3", "node4", "node5"]


@dataclass
class Result:
    code: int
    output: str


@dataclass
class Launcher:
    """Runs programs as node1's client, through launcher.py."""

    process: subprocess.Popen[str]

    def run(self, *command: str | Path, kill_after: str = "") -> Result:
        assert self.process.stdout
        print(json.dumps([kill_after, *map(str, command)]), file=self.process.stdin, flush=True)
        output = ""
        for line in self.process.stdout:
            if line.startswith("exit "):
                return Result(int(line.removeprefix("exit ")), output)
            output += line
        raise AssertionError("the launcher has ended")


@pytest.fixture(scope="module")
def cluster() -> Iterator[DevCluster]:
    with dev_cluster("--nodes", "5", "--threshold", "4", "--payments") as running:
        yield running


@pytest.fixture(scope="module")
def clients(cluster: DevCluster) -> Iterator[list[Client]]:
    with ExitStack() as stack:
        yield [stack.enter_context(Client(cluster.config(it), timeout=120)) for it in NODES]


@pytest.fixture(scope="module")
def launcher(cluster: DevCluster) -> Iterator[Launcher]:
    env = os.environ | {
        "QUORATE_CONFIG": str(cluster.contexts),
        "QUORATE_CONTEXT": "node1",
        "PYTHONPATH": str(SDK / "src"),
    }
    command = [sys.executable, str(SDK / "tests/launcher.py")]
    with subprocess.Popen(command, env=env, stdin=PIPE, stdout=PIPE, text=True) as process:
        yield Launcher(process)


def check_round(client: Client, number: int, output: str, nodes: list[str]) -> None:
    """Each trustee must have printed the one published price, which is an honest one."""
    found = client.payment(f"eth-usd-{number}")
    [price] = [it.value.number for it in found.payments if it.status == "CONFIRMED"]
    assert abs(price - (300_000 + 100 * number)) <= 15
    lines = [it for it in output.splitlines() if f" eth-usd-{number} " in it]
    assert sorted(lines) == [f"{node}: eth-usd-{number} is {price}" for node in nodes]
    assert not any(it.banned for it in found.ballots[-1].trustees)
    assert not any(it.violations for it in found.ballots)


def test_the_oracle_publishes_every_round(launcher: Launcher, clients: list[Client]) -> None:
    result = launcher.run(ORACLE, "--rounds", "5", *NODES)
    assert result.code == 0
    for number in range(1, 6):
        check_round(clients[0], number, result.output, NODES)


@pytest.mark.parametrize(
    ("number", "first_price", "turn"),
    [
        pytest.param(10, 310_000, 1, id="far off"),
        pytest.param(15, None, 1, id="absent"),
        pytest.param(20, 302_000, 0, id="one of five at once"),
    ],
)
def test_the_oracle_does_not_depend_on_its_proposer(
    cluster: DevCluster,
    clients: list[Client],
    capsys: pytest.CaptureFixture[str],
    number: int,
    first_price: int | None,
    turn: float,
) -> None:
    """node1 has the first turn in these rounds."""
    oracle, rounds = runpy.run_path(str(ORACLE)), range(number, number + 1)
    sources = dict.fromkeys(NODES[1:], oracle["observe"])
    if first_price:
        sources["node1"] = lambda _: first_price

    async def trustee(node: str) -> None:
        await oracle["run_trustee"](cluster.config(node), NODES, rounds, turn, sources[node])

    async def main() -> None:
        await asyncio.gather(*map(trustee, sources))

    asyncio.run(main())
    check_round(clients[0], number, capsys.readouterr().out, sorted(sources))


def test_the_oracle_says_when_too_few_trustees_agree(
    cluster: DevCluster, clients: list[Client], capsys: pytest.CaptureFixture[str]
) -> None:
    clients[0].request([request_item("eth-usd-25", 302_500)])
    run = runpy.run_path(str(ORACLE))["run_trustee"]
    run.__globals__["LIFETIME"] = timedelta(milliseconds=1)
    asyncio.run(run(cluster.config("node1"), NODES, range(25, 26), 0, lambda _: 302_500))
    assert "eth-usd-25 has no price so far, because too few" in capsys.readouterr().out


def test_the_oracle_reports_a_price_that_its_node_has_missed(
    capsys: pytest.CaptureFixture[str],
) -> None:
    nodes, rounds = NODES[:3], range(4, 5)
    oracle, impatient = runpy.run_path(str(ORACLE)), runpy.run_path(str(ORACLE))["run_trustee"]
    # The round of node1 is over long before its node is back.
    impatient.__globals__["LIFETIME"] = timedelta(milliseconds=1)

    async def main(small: DevCluster) -> None:
        is_down = asyncio.Event()

        def observe_and_fail(number: int) -> int:
            small.control("kill", "node1")
            is_down.set()
            return 300_000 + 100 * number

        def trustee(node: str) -> Awaitable[None]:
            run: Callable[..., Awaitable[None]] = oracle["run_trustee"]
            return run(small.config(node), nodes, rounds, 5, oracle["observe"])

        async def others() -> None:
            await is_down.wait()
            await asyncio.gather(*map(trustee, nodes[1:]))
            await asyncio.to_thread(small.control, "start", "node1")

        own = impatient(small.config("node1"), nodes, rounds, 0.001, observe_and_fail)
        await asyncio.wait_for(asyncio.gather(own, others()), 240)

    with dev_cluster("--nodes", "3", "--processes") as small:
        asyncio.run(main(small))
        with Client(small.config("node2"), timeout=120) as client:
            check_round(client, 4, capsys.readouterr().out, nodes)


def operator(cluster: DevCluster, node: str) -> Client:
    files = cluster.directory / node
    config = replace(cluster.config(node), cert=files / "operator.crt", key=files / "operator.key")
    return Client(config, timeout=120)


def recorded(books: Path) -> dict[str, str | None]:
    with closing(sqlite3.connect(books)) as database:
        return dict(database.execute("SELECT id, status FROM payouts"))


def dollars(client: Client) -> Decimal:
    request = GetAddressBookRequest(balances=True)
    book = RequestServiceStub(client.channel).GetAddressBook(request, timeout=120)
    return next(Decimal(it.balance) for it in book.assets if it.symbol == "USD")


def test_the_payout_service_survives_being_killed(
    cluster: DevCluster, launcher: Launcher, clients: list[Client], tmp_path: Path
) -> None:
    own, others = clients[0], clients[1:4]
    file, books = tmp_path / "payouts.csv", tmp_path / "books.db"
    arguments: list[str | Path] = [PAYOUTS, "--books", books, file]
    amounts = {"paid": 101, "also-paid": 202, "cancelled": 404, "contested": 808, "declined": 1616}
    rows = [f"{name},acme,{amount},USD" for name, amount in amounts.items()]
    file.write_text("\n".join(["id,payee,amount,asset", *rows]))
    before = dollars(own)

    def kill_after(method: str) -> None:
        assert launcher.run(*arguments, kill_after=method).code == -signal.SIGKILL

    def only(name: str) -> Payment:
        [payment] = own.payment(name).payments
        return payment

    for method in ("review", "request", "approve"):
        kill_after(method)
    assert launcher.run(*arguments, "--wait", "0.1").code == 3

    with operator(cluster, "node1") as person:
        person.cancel(only("cancelled"))
        person.decline(only("declined"), "fraud")
    order = PaymentOrder(payee="globex", amount="3232", asset="USD")
    [rival] = others[0].request([request_item("contested", order)])
    for client in clients[1:]:
        client.approve(rival)
    # With the approval of node1, these three would also pay the declined payout.
    for client in others:
        for name in ("paid", "also-paid", "declined"):
            client.approve(only(name))
    for payment in (rival, only("paid"), only("also-paid")):
        assert own.wait_for_end(payment).status == "CONFIRMED"

    kill_after("wait_for_outcome")
    assert recorded(books) == dict.fromkeys(amounts)
    # The declined payout uses up the whole wait, so only a slow machine gets a long one.
    for wait in ("0.5", "2", "30"):
        result = launcher.run(*arguments, "--wait", wait)
        if result.output.count("not finished") == 2:
            break
    assert result.code == 3
    assert recorded(books) == {
        "paid": "CONFIRMED",
        "also-paid": "CONFIRMED",
        "cancelled": None,
        "contested": "SUPERSEDED",
        "declined": None,
    }
    assert only("cancelled").status == "CANCELLED"
    assert [it.reason for it in only("declined").stops] == ["fraud"]
    assert only("declined").approved_by == NODES[1:4]
    assert before - dollars(own) == 101 + 202 + 3232

    for reused in ("paid,globex,101,USD", "new,acme,1,USD\nnew,acme,1,USD"):
        file.write_text(f"id,payee,amount,asset\n{reused}")
        assert launcher.run(*arguments).code == 1
    assert "new" not in recorded(books)


def test_the_payout_service_says_that_a_correction_was_paid(
    cluster: DevCluster, launcher: Launcher, clients: list[Client], tmp_path: Path
) -> None:
    own = clients[0]
    file, books, released = tmp_path / "po.csv", tmp_path / "books.db", tmp_path / "released.db"
    file.write_text("id,payee,amount,asset\npo-7,acme,1205,USD")

    def run(database: Path, wait: str) -> Result:
        return launcher.run(PAYOUTS, "--books", database, "--wait", wait, file)

    assert run(books, "0.1").code == 3
    [wrong] = own.payment("po-7").payments
    with operator(cluster, "node1") as person:
        person.cancel(wrong)
        assert run(books, "30") == Result(3, "po-7 is not finished\n")
        assert recorded(books) == {"po-7": None}
        order = PaymentOrder(payee="acme", amount="120.50", asset="USD")
        [corrected] = person.request([request_item("po-7", order)])
    for client in clients[1:]:
        client.approve(corrected)
    assert own.wait_for_end(corrected).status == "CONFIRMED"

    # These are the books of release 0.3.0 after the same steps.
    with closing(sqlite3.connect(released, isolation_level=None)) as database:
        database.execute(
            "CREATE TABLE payouts (id TEXT PRIMARY KEY, terms TEXT, payment BLOB, status TEXT)"
        )
        row = ["po-7", "1205 USD to acme", wrong.SerializeToString(), "CANCELLED"]
        database.execute("INSERT INTO payouts VALUES (?, ?, ?, ?)", row)
    for path in (books, books, released, tmp_path / "new.db"):
        result = run(path, "30")
        assert result.code == 0
        assert result.output.startswith("po-7 SUPERSEDED (The id was paid with another value: ")
        assert "120.5" in result.output
        assert recorded(path) == {"po-7": "SUPERSEDED"}


def test_the_payout_service_follows_a_cancelled_id_to_its_end(
    cluster: DevCluster, launcher: Launcher, clients: list[Client], tmp_path: Path
) -> None:
    own = clients[0]
    file, books = tmp_path / "po.csv", tmp_path / "books.db"
    file.write_text("id,payee,amount,asset\npo-8,acme,88,USD")
    arguments: list[str | Path] = [PAYOUTS, "--books", books, file]
    assert launcher.run(*arguments, "--wait", "0.1").code == 3
    [payment] = own.payment("po-8").payments
    own.cancel(payment)
    assert any(it.request_changed.request.closed for it in clients[1].watch("po-8"))

    # Another trustee revives the payout, and the service must not approve it again.
    clients[1].request([request_item("po-8", payment.value.data)])
    assert any(it.request_changed.request.requested_by == "node2" for it in own.watch("po-8"))
    assert launcher.run(*arguments, "--wait", "0.1").code == 3
    assert not own.payment("po-8").payments[0].approved_by

    for node in NODES[1:]:
        with operator(cluster, node) as person:
            stub = OperatorServiceStub(person.channel)
            stub.GiveUpForGood(
                GiveUpForGoodRequest(tx_id="po-8", even_if_unknown=True), timeout=120
            )
    assert any(it.ending_changed.step == ENDING_STEP_ENDED for it in own.watch(from_revision=1))
    result = launcher.run(*arguments, "--wait", "30")
    assert (result.code, recorded(books)) == (0, {"po-8": "FAILED"})
    assert "will never be paid" in result.output


def test_the_payout_service_refuses_two_spellings_of_one_id() -> None:
    """The node reads a slash as a hyphen, so it would pay only one of the two payouts."""
    service = runpy.run_path(str(PAYOUTS))
    with closing(sqlite3.connect(":memory:")) as books:
        books.execute(service["SCHEMA"])
        books.execute("INSERT INTO payouts (id, terms) VALUES ('old/1', '1 USD to acme')")

        def check(*names: str) -> None:
            rows = [{"id": name, "payee": "acme", "amount": "1", "asset": "USD"} for name in names]
            service["check_ids"](books, rows)

        check("old/1", "new/1", "new-2")
        for names in (["new/1", "new-1"], ["old-1"]):
            with pytest.raises(SystemExit, match="Nothing was requested"):
                check(*names)


@pytest.mark.parametrize(
    ("status", "calls"),
    [("ABORTED_TIMEOUT", 1), ("COLLECTING", 1), ("SUBMITTED", 0), ("CONFIRMED", 0)],
)
def test_the_payout_service_takes_no_direct_vote_for_a_request(status: str, calls: int) -> None:
    """A ballot of direct votes has the payout's digest, but nobody can approve it."""
    payment = Payment(tx_id="po-1", digest=bytes(32), status=status)
    payment.value.data = b"a payout"
    client = Mock()
    client.payment.return_value = GetPaymentResponse(payments=[payment])
    runpy.run_path(str(PAYOUTS))["submit"](client, payment)
    assert (client.request.call_count, client.approve.call_count) == (calls, calls)
