"""The oracle and the payout service in examples/, on one cluster of five trustees with t = 4."""

import asyncio
import json
import os
import runpy
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from decimal import Decimal
from pathlib import Path
from subprocess import PIPE
from unittest.mock import Mock

import pytest

from quorate import Client, Payment, PaymentOrder, request_item
from quorate.testing import DevCluster, dev_cluster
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

    def recorded() -> dict[str, str | None]:
        with closing(sqlite3.connect(books)) as database:
            return dict(database.execute("SELECT id, status FROM payouts"))

    for method in ("review", "request", "approve"):
        kill_after(method)
    assert launcher.run(*arguments, "--wait", "0.1").code == 3

    folder = cluster.directory / "node1"
    config = replace(
        cluster.config("node1"), cert=folder / "operator.crt", key=folder / "operator.key"
    )
    with Client(config, timeout=120) as person:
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

    kill_after("wait_for_end")
    assert recorded() == dict.fromkeys(amounts)
    # The declined payout uses up the whole wait, so only a slow machine gets a long one.
    for wait in ("0.5", "2", "30"):
        result = launcher.run(*arguments, "--wait", wait)
        if result.output.count("not finished") == 1:
            break
    assert result.code == 3
    assert recorded() == {
        "paid": "CONFIRMED",
        "also-paid": "CONFIRMED",
        "cancelled": "CANCELLED",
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
    assert "new" not in recorded()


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
