"""Payments on Ethereum. Each has its own payee, whose balance says how often it was paid."""

import random
import time
from dataclasses import dataclass
from functools import partial
from typing import Any

from network.cluster import STORES, UNAVAILABLE, Cluster, Stage, Store, ask, metric
from network.gateway import Gateway
from network.hosts import Host
from network.waiting import say, wait

# The starting policy allows thousands of such payments to unknown payees.
WEI = 10**12
AMOUNT = "0.000001 ETH"
# A ballot that has missed its votes is tried again only after the vote timeout of five minutes.
SETTLE_SECONDS = 480


def insist(node: Host, command: str) -> Any:
    """Repeats a command until it succeeds, as a person does whose node was unavailable."""
    return wait(f"`{command}`", lambda: ask(node, command), SETTLE_SECONDS)


@dataclass(frozen=True)
class Invoice:
    name: str

    @property
    def payee(self) -> str:
        # An address without letters has no checksum.
        return f"0x{random.Random(self.name).randrange(10**39, 10**40)}"

    def request(self, node: Host) -> None:
        insist(node, f"request {self.name} --pay {self.payee} --amount '{AMOUNT}' --yes")

    def approve(self, *nodes: Host) -> None:
        for node in nodes:
            insist(node, f"approve {self.name} --yes")

    def status(self, node: Host) -> str:
        return str(ask(node, f"status {self.name}")["outcome"]["status"])

    def wait_until_paid(self, node: Host) -> None:
        def is_confirmed() -> bool:
            assert self.status(node) == "CONFIRMED", node.run(f"quorate status {self.name}")[1]
            return True

        wait(f"{node.name} to see {self.name} paid", is_confirmed, SETTLE_SECONDS)

    def times_paid(self, cluster: Cluster) -> float:
        return cluster.chain.balance(self.payee) / WEI


def pay_last(cluster: Cluster) -> None:
    """Makes a payment with each trustee's vote, which would come after any payment that is still due."""
    cluster.wait_until_whole()
    for absent in cluster.nodes[:2]:
        invoice = Invoice(f"without-{absent.name}")
        invoice.request(absent)
        invoice.approve(*cluster.without(absent))
        for node in cluster.nodes:
            invoice.wait_until_paid(node)
        assert invoice.times_paid(cluster) == 1


def stops_while_cut_off(store: Store, stage: Stage) -> None:
    cluster = Cluster(stage, store, pays=True)
    cluster.start()
    alice, bob, carol, dave = cluster.nodes
    cluster.admit_office([alice])
    gateway = Gateway(cluster, alice)
    stops = {Invoice("declined"): "decline", Invoice("withdrawn"): "withdraw", Invoice("outvoted"): "decline"}
    for invoice in stops:
        invoice.request(bob)
        invoice.approve(alice, bob)
    with cluster.network.cut([alice], cluster.network.others(alice, cluster.office)):
        wait("alice to notice the cut", lambda: metric(alice, "peer_connected") == 0)
        for invoice, stop in stops.items():
            began = time.monotonic()
            answer = ask(alice, f"{stop} {invoice.name}", codes=(UNAVAILABLE,))
            seconds = time.monotonic() - began
            say(f"`{stop}` answers after {seconds:.1f} s.")
            assert answer["stop_unpublished"] and seconds < 15, answer
            for said in (alice.must(f"quorate status {invoice.name}"), gateway.get(f"/payment?tx_id={invoice.name}")):
                assert all(words in said for words in ("node obeys", "have not heard", "3 of them can still pay")), said
            # The others now count three approvals, so only Alice's own node keeps the payment back.
            invoice.approve(carol)
        Invoice("outvoted").approve(dave)
        Invoice("outvoted").wait_until_paid(dave)
        wait("alice to doubt her inbox", lambda: "takes no votes now" in alice.must("quorate inbox"))
        assert "takes no votes now" in alice.must("quorate status outvoted")
        wait("alice to promise no standstill", lambda: "others can still pay" in alice.run("quorate doctor")[1])
    wait("the stop to be published", lambda: not ask(alice, "status declined")["requests"][0]["stop_unpublished"])

    paused = Invoice("paused")
    paused.request(bob)
    paused.approve(alice, bob)
    with cluster.network.cut_off(alice):
        ask(alice, "pause")
        paused.approve(carol)
        wait("`pause` to warn of the cut", lambda: "may not have heard" in alice.must("quorate pause"))
        code, said = cluster.office.run(f"quorate inbox --node {alice.name}")
        assert code == UNAVAILABLE and "firewalls" in said, said
    during_pause = Invoice("during-pause")
    during_pause.request(bob)
    during_pause.approve(bob, carol, dave)
    during_pause.wait_until_paid(alice)
    assert paused.times_paid(cluster) == 0
    wait("that warning to end", lambda: "may not have heard" not in alice.must("quorate pause"))
    ask(alice, "resume")
    pay_last(cluster)
    paid = {invoice.name: invoice.times_paid(cluster) for invoice in stops}
    assert paid == {"declined": 0, "withdrawn": 0, "outvoted": 1}, paid
    cluster.check_records()


SCENARIOS = {f"stops-{store}": partial(stops_while_cut_off, store) for store in STORES}
