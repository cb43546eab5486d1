"""Requests, approvals and stops on Ethereum during random faults. The payees' balances are the judge.

The balances also judge what each stop has answered, and what `status` has said during the faults.

NETWORK_SEED fixes the faults and what people do, but not their timing or which packets are lost.
NETWORK_SECONDS says how long the faults last.
"""

import random
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from enum import Enum
from functools import partial
from threading import Event

from network.answers import Answers
from network.cluster import (
    STORES,
    UNAVAILABLE,
    Cluster,
    Stage,
    Store,
    ask,
    first_json,
    is_ready,
)
from network.hosts import Host
from network.payments import SETTLE_SECONDS, Invoice, pay_last
from network.waiting import each, say, wait

SECONDS_PER_INVOICE = 5


class Story(Enum):
    """What people do after two trustees have approved a request."""

    APPROVED = "a third approves"
    OUTVOTED = "the first declines, and the other two approve"
    FORGOTTEN = "nobody else approves"
    DECLINED = "the first declines, and a third approves"
    WITHDRAWN = "the first withdraws, and a third approves"
    CANCELLED = "the first cancels, and a third approves"
    RACED = "the first declines while a third approves"
    ENDED = "three give it up for good, and a third approves"
    RACED_TO_END = "three give it up for good while a third approves"


MUST_BE_PAID = (Story.APPROVED, Story.OUTVOTED)
MAY_BE_PAID = (Story.RACED, Story.RACED_TO_END)
# A node that lags behind may not know the id yet.
GIVE_UP = "give-up --for-good --even-if-unknown"
STOPS = {Story.OUTVOTED: "decline", Story.DECLINED: "decline", Story.WITHDRAWN: "withdraw", Story.CANCELLED: "cancel"}


class People:
    def __init__(self, cluster: Cluster, seed: int, seconds: int, is_disturbed: dict[Host, Event]) -> None:
        self.cluster = cluster
        self.seed = seed
        self.is_disturbed = is_disturbed
        self.answers = Answers()
        self.unpublished_stops: list[Invoice] = []
        mix = [Story.APPROVED, Story.APPROVED, *Story]
        stories = [mix[number % len(mix)] for number in range(max(len(mix), seconds // SECONDS_PER_INVOICE))]
        random.Random(seed).shuffle(stories)
        self.stories = {Invoice(f"{story.name.lower()}-{number}"): story for number, story in enumerate(stories)}

    def stop(self, node: Host, command: str, invoice: Invoice) -> None:
        """Repeats a stop until the node says that it obeys."""

        def obeys() -> bool:
            code, said = self.answers.run(node, command, invoice.name)
            if code != 0:
                assert code == UNAVAILABLE and first_json(said).get("stop_unpublished"), said
                self.unpublished_stops.append(invoice)
            return True

        wait(f"`{command} {invoice.name}` at {node.name}", obeys, SETTLE_SECONDS)

    def race(self, invoice: Invoice, approver: Host, command: str, nodes: list[Host], delay: float) -> None:
        """Each node tries the stop once. The stops or the approval may come too late."""

        def try_stop(node: Host) -> None:
            time.sleep(delay)
            self.answers.run(node, command, invoice.name)

        acts: list[Callable[[], object]] = [partial(try_stop, node) for node in nodes]
        if command == GIVE_UP:
            acts.append(partial(approver.run, f"quorate approve {invoice.name} --yes"))
        else:
            acts.append(partial(invoice.approve, approver))
        each(acts, lambda act: act())

    def ask_status(self, invoice: Invoice) -> None:
        """Asks every node, also one that is cut off or starting."""
        each(self.cluster.nodes, lambda node: self.answers.run(node, "status", invoice.name))

    def play(self, invoice: Invoice) -> None:
        story = self.stories[invoice]
        chance = random.Random(f"{self.seed} {invoice.name}")
        first, second, third, fourth = chance.sample(self.cluster.nodes, 4)
        invoice.request(first)
        invoice.approve(first, second)
        # Approvals succeed only between faults, so the next step would otherwise seldom meet one.
        self.is_disturbed[first].wait(chance.uniform(0, 90))
        if story in STOPS:
            self.stop(first, STOPS[story], invoice)
            self.ask_status(invoice)
        elif story is Story.ENDED:
            each([first, second, fourth], lambda node: self.stop(node, GIVE_UP, invoice))
        if story is Story.RACED:
            self.race(invoice, third, "decline", [first], chance.random())
        elif story is Story.RACED_TO_END:
            self.race(invoice, third, GIVE_UP, [first, second, fourth], chance.random())
        elif story in (Story.CANCELLED, Story.ENDED):
            # This is refused if the stops have been published.
            third.run(f"quorate approve {invoice.name} --yes")
        elif story is not Story.FORGOTTEN:
            invoice.approve(third)
        if story is Story.OUTVOTED:
            invoice.approve(fourth)
        self.ask_status(invoice)

    def judge(self) -> None:
        cluster = self.cluster
        for invoice, story in self.stories.items():
            if story in MUST_BE_PAID:
                invoice.wait_until_paid(cluster.nodes[0])
        pay_last(cluster)
        results: Counter[str] = Counter()
        wrong_answers: list[str] = []
        for invoice, story in self.stories.items():
            wait(f"the nodes to agree with the chain on {invoice.name}", partial(self._nodes_agree, invoice))
            times = invoice.times_paid(cluster)
            allowed = (0, 1) if story in MAY_BE_PAID else (int(story in MUST_BE_PAID),)
            assert times in allowed, f"{invoice.name} ({story.value}) was paid {times:g} times."
            results[f"{story.name.lower()} and {'paid once' if times else 'not paid'}"] += 1
            wrong_answers += self.answers.errors(invoice.name, times > 0)
        say(f"Invoices: {', '.join(f'{count} {result}' for result, count in sorted(results.items()))}.")
        say(f"{len(self.unpublished_stops)} stops were made at a node that could not publish them.")
        kinds = Counter(answer.kind for answer in self.answers.all)
        say(f"Answers: {', '.join(f'{count} {kind}' for kind, count in sorted(kinds.items()))}.")
        assert not wrong_answers, "\n".join(["These answers were wrong:", *wrong_answers])

    def _nodes_agree(self, invoice: Invoice) -> bool:
        times = invoice.times_paid(self.cluster)
        outcomes = each(self.cluster.nodes, lambda node: ask(node, f"status {invoice.name}")["outcome"])
        statuses = [outcome["status"] for outcome in outcomes]
        assert "SUBMITTED" not in statuses, statuses
        assert all((status == "CONFIRMED") == (times > 0) for status in statuses), f"{times:g} payments: {statuses}"
        # A node that always said UNKNOWN would otherwise never be wrong.
        kinds = {outcome.get("prospect", {}).get("kind") for outcome in outcomes}
        unpaid = {"NEVER"} if self.stories[invoice] is Story.ENDED else {"OPEN", "NOT_NOW", "NEVER"}
        assert len(kinds) == 1 and kinds <= ({"PAID"} if times else unpaid), f"{times:g} payments: {kinds}"
        return True


class Faults:
    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster = cluster
        self.chance = random.Random(f"{seed} faults")
        self.hosts = cluster.network.others(cluster.office)
        self.is_disturbed = {host: Event() for host in self.hosts}

    def play(self, seconds: int) -> None:
        """Two faults at once may stop the cluster, which must then go on by itself."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            victims = [self.chance.choice(self.cluster.nodes)]
            if self.chance.random() < 0.6:
                victims.append(self.chance.choice([host for host in self.hosts if host not in victims]))
            # A node notices a cut after 15 s, so some faults end before that and some after.
            duration = self.chance.randint(3, 25)
            with ExitStack() as faults:
                for victim in victims:
                    name, fault = self.chance.choice(list(self._faults_of(victim).items()))
                    say(f"For {duration} s, {victim.name} {name}.")
                    faults.enter_context(fault)
                    self.is_disturbed[victim].set()
                    faults.callback(self.is_disturbed[victim].clear)
                time.sleep(duration)
            time.sleep(self.chance.randint(1, 8))
            self.restart_failed_starts()

    def _faults_of(self, host: Host) -> dict[str, AbstractContextManager[None]]:
        network = self.cluster.network
        others = network.others(host)
        partner = self.chance.choice(self.cluster.without(host))
        faults = {
            "is cut off": network.cut_off(host),
            f"and {partner.name} are cut off together": network.cut([host, partner], network.others(host, partner)),
            "cannot send": network.one_way_cut([host], others),
            "cannot receive": network.one_way_cut(others, [host]),
            "loses 30 % of its packets": network.loss(host, 30),
        }
        for service in {"node", "etcd"} & host.services.keys():
            faults["is frozen"] = host.frozen(service)
            faults["is down after a kill"] = self._killed(host, service)
        return faults

    @contextmanager
    def _killed(self, host: Host, service: str) -> Iterator[None]:
        host.kill(service)
        yield
        if service == "node":
            self.cluster.start_node(host)
        else:
            self.cluster.etcd.start_member(host)

    def restart_failed_starts(self) -> None:
        """A node exits if a server is unreachable while it starts, and systemd then starts it again."""
        for node in self.cluster.nodes:
            if (code := node.services["node"].poll()) is not None:
                last_words = node.output("node").splitlines()[-1]
                if code != UNAVAILABLE and "the store is unavailable" not in last_words:
                    raise RuntimeError(f"The node of {node.name} has ended with {code}: {last_words}")
                say(f"{node.name} starts again after: {last_words}")
                node.kill("node")
                self.cluster.start_node(node)


def chaos(store: Store, stage: Stage) -> None:
    say(f"NETWORK_SEED={stage.seed} NETWORK_SECONDS={stage.seconds}")
    cluster = Cluster(stage, store, pays=True)
    cluster.start()
    faults = Faults(cluster, stage.seed)
    people = People(cluster, stage.seed, stage.seconds, faults.is_disturbed)
    # A failure does not wait for the other threads. They end with the process.
    pool = ThreadPoolExecutor(len(people.stories) + 1)
    tasks = [pool.submit(faults.play, stage.seconds)]
    for invoice in people.stories:
        tasks.append(pool.submit(people.play, invoice))
        time.sleep(SECONDS_PER_INVOICE)
        for task in tasks:
            if task.done():
                task.result()
    tasks[0].result()

    def have_started() -> bool:
        faults.restart_failed_starts()
        return all(map(is_ready, cluster.nodes))

    wait("the nodes after the last fault", have_started)
    for task in tasks:
        task.result()
    people.judge()
    cluster.check_records()


SCENARIOS = {f"chaos-{store}": partial(chaos, store) for store in STORES}
