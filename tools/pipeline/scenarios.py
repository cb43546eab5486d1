"""The scenarios and their targets. Each one starts its cluster, and yields its figures as they become known."""

import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from statistics import mean
from typing import Any

import cpu

from pipeline import stored, traffic
from pipeline.cluster import Cluster, Settings
from pipeline.figures import Figure

MOST_P99_MS = 2_000
# The ballots that are due so shortly before the end of the load may miss it by chance.
LAST_SECONDS = 0.1
OVERLOAD = 20
IN_FLIGHT = 256
# How long the nodes get to finish their work after a start or a load.
SETTLE_SECONDS = 2


def outcome(told: dict[str, Any], most_p99_ms: int | None = None) -> Iterator[Figure]:
    yield Figure("confirmed", "ballots confirmed", told["ballots"])
    yield Figure("failed", "ballots failed", told["failed"], required=0)
    for reason, count in told["errors"].items():
        yield Figure(f"failed.{reason}", f"  {reason}", count)
    yield Figure("retries", "votes repeated because a node was busy", told["retries"])
    yield Figure("p50_ms", "p50 latency, ms", told["latency_ms"]["p50"])
    yield Figure("p99_ms", "p99 latency, ms", told["latency_ms"]["p99"], required=most_p99_ms, bound="under")


def view(cluster: Cluster) -> float:
    return max(cluster.of_each_node("consensus_current_view"))


def written(cluster: Cluster, told: dict[str, Any], most_votes: float | None = None) -> Iterator[Figure]:
    batches = stored.batches(cluster.state / "node1", told["tx_id_prefix"])
    votes = sum(batch.votes for batch in batches) / (told["ballots"] + told["failed"])
    yield Figure("votes_per_ballot", "votes in the replicated log for a ballot", votes, required=most_votes)
    yield Figure("batches", "batches", len(batches))
    changes = sum(earlier.writer != later.writer for earlier, later in pairwise(batches))
    yield Figure("writer_changes", "changes of the writer", changes)


def memory(cluster: Cluster) -> Figure:
    most = max(cpu.memory(cluster.state, "VmHWM").values())
    return Figure("peak_memory_mb", "peak memory of the largest node, MB", most / 1e6)


class CpuMeter:
    """Counts real CPU time from its creation on."""

    def __init__(self, cluster: Cluster) -> None:
        self._state = cluster.state
        self._pids = {node.name: cluster.processes[node.name].pid for node in cluster.nodes}
        self._threads = {name: cpu.of_threads(pid) for name, pid in self._pids.items()}
        self._busiest = dict.fromkeys(self._pids, 0.0)
        self._parts = cpu.seconds(cluster.state)
        self._began = time.monotonic()

    def sample(self) -> None:
        """Adds the time of each node's thread that was busiest since the last sample.

        A node's main loop moves to another thread after each long step, so the total of any single
        thread would understate the work that cannot run in parallel.
        """
        for name, pid in self._pids.items():
            before = self._threads[name]
            self._threads[name] = cpu.of_threads(pid)
            grown = (used - before.get(thread, 0) for thread, used in self._threads[name].items())
            self._busiest[name] += max(grown, default=0)

    def figures(self, ballots: int) -> Iterator[Figure]:
        parts = cpu.ms_per_ballot(self._state, self._parts, ballots)
        cores = sum(parts.values()) * ballots / 1000 / (time.monotonic() - self._began)
        busiest = {name: seconds * 1000 / ballots for name, seconds in self._busiest.items()}
        yield Figure("thread_cpu_ms", "real CPU ms for a ballot: a node's busiest thread", max(busiest.values()))
        for name, ms in busiest.items():
            yield Figure(f"thread_cpu_ms.{name}", f"  {name}", ms)
        whole = mean(parts[name] for name in self._pids)
        yield Figure("node_cpu_ms", "real CPU ms for a ballot: the average node", whole)
        yield Figure("client_cpu_ms", "real CPU ms for a ballot: the client", parts["client"])
        yield Figure("delay_cpu_ms", "real CPU ms for a ballot: the delaying proxy", parts["delay"])
        yield Figure("cores_used", f"real cores used, of {len(os.sched_getaffinity(0))}", cores)


def distant(cluster: Cluster, settings: Settings) -> Iterator[Figure]:
    yield Figure("slowdown", "slowdown of the clock", settings.slowdown, required=16)
    cluster.start()
    cluster.idle(SETTLE_SECONDS)
    cluster.load("the warm-up", 60, "--ballots", 3, "--in-flight", 1)
    cluster.slow_down()
    first_view = view(cluster)
    sent = traffic.sent(cluster.nodes)
    meter = CpuMeter(cluster)
    flags = ("--rate", settings.rate, "--seconds", settings.seconds)
    told = cluster.load("the load", settings.seconds, *flags, meanwhile=meter.sample)
    used = list(meter.figures(told["ballots"]))
    sent_kb = traffic.sent_since(cluster.nodes, sent) / told["ballots"] / 1000
    # The client's own rate includes the wait for the last ballots, so it is below the offered rate
    # even if the cluster has kept up.
    overall = told["ballots_per_second"]
    due = int(settings.rate * (settings.seconds - LAST_SECONDS))
    has_kept_up = told["ballots"] >= due and told["latency_ms"]["p99"] < MOST_P99_MS
    carried = settings.rate if has_kept_up else overall
    yield Figure("carried_rate", "ballots a second carried", carried, required=500, aim=1_000, bound="at least")
    yield Figure("overall_rate", "  including the wait for the last ballots", overall)
    yield from outcome(told, MOST_P99_MS)
    yield from used
    yield Figure("sent_kb", "kB sent to peers for a ballot and node", sent_kb)
    yield memory(cluster)
    yield Figure("view_changes", "changes of the view", view(cluster) - first_view)
    yield from written(cluster, told)


def burst(cluster: Cluster, settings: Settings) -> Iterator[Figure]:
    cluster.start()
    cluster.idle(SETTLE_SECONDS)
    cluster.slow_down()
    sample = min(settings.ballots, 2 * IN_FLIGHT)
    capacity = cluster.load("the peak", sample, "--ballots", sample, "--in-flight", IN_FLIGHT)["ballots_per_second"]
    rate = settings.rate or round(OVERLOAD * capacity, 1)
    yield Figure("capacity", "capacity, ballots a second", capacity)
    yield Figure("offered_rate", "offered in the burst, ballots a second", rate)
    light = ("--rate", round(min(10, capacity / 5), 2), "--seconds", 4)
    before = cluster.load("the light load before", 4, *light)
    first_view = view(cluster)
    seconds = settings.ballots / min(rate, capacity)
    told = cluster.load("the burst", seconds, "--rate", rate, "--ballots", settings.ballots)
    yield Figure("overall_rate", "confirmed in the burst, ballots a second", told["ballots_per_second"])
    yield from outcome(told)
    after = cluster.load("the light load afterwards", 4, *light)
    yield Figure("p50_before_ms", "p50 latency of a light load before, ms", before["latency_ms"]["p50"])
    yield Figure("p50_after_ms", "p50 latency of a light load afterwards, ms", after["latency_ms"]["p50"])
    yield Figure("failed_after", "ballots failed afterwards", after["failed"], required=0)
    yield memory(cluster)
    yield Figure("view_changes", "changes of the view", view(cluster) - first_view)
    yield from written(cluster, told, most_votes=round(1.05 * settings.nodes, 2))


def start(cluster: Cluster, settings: Settings) -> Iterator[Figure]:
    cluster.slow_down()
    yield Figure("start_seconds", "seconds until all nodes are connected and in service", cluster.start())
    cluster.idle(SETTLE_SECONDS)
    # A node counts the handshakes that it serves, including those that fail.
    handshakes = cluster.of_each_node("handshakes_total")
    yield Figure("handshakes", "handshakes that the average node served", mean(handshakes), required=60, aim=40)
    yield Figure("most_handshakes", "  the most at one node", max(handshakes))
    sent = traffic.sent(cluster.nodes)
    began = cluster.clock.now()
    cluster.idle(settings.seconds)
    rate = traffic.sent_since(cluster.nodes, sent) / (cluster.clock.now() - began) / (settings.nodes - 1)
    yield Figure("idle_bytes", "idle bytes a second for each peer", rate, required=600, aim=300)
    further = mean(cluster.of_each_node("handshakes_total")) - mean(handshakes)
    yield Figure("idle_handshakes", "further handshakes of the average node while idle", further)
    connections = len(traffic.sent(cluster.nodes)) / settings.nodes
    yield Figure("connections", "connections of the average node", connections)
    yield Figure("connections_per_peer", "  for each peer", connections / (settings.nodes - 1))


def hundred(cluster: Cluster, settings: Settings) -> Iterator[Figure]:
    yield Figure("slowdown", "slowdown of the clock", settings.slowdown, aim=1)
    cluster.slow_down()
    yield Figure("start_seconds", "seconds until all nodes are connected and in service", cluster.start())
    yield Figure("handshakes", "handshakes that the average node served", mean(cluster.of_each_node("handshakes_total")))
    yield from outcome(cluster.load("the ballots", settings.ballots, "--ballots", settings.ballots))
    yield memory(cluster)
    yield Figure("view_changes", "changes of the view", view(cluster))


def disk(cluster: Cluster, settings: Settings) -> Iterator[Figure]:
    def is_recorded() -> bool:
        each = [cluster.metrics(node) for node in cluster.nodes]
        return min(node["audit_revision"] for node in each) >= max(node["board_revision"] for node in each)

    cluster.start()
    # Empty tables take space too, which does not grow with the ballots.
    empty = {node.name: stored.sizes(cluster.state / node.name) for node in cluster.nodes}
    cluster.slow_down()
    told = cluster.load("the load", settings.ballots, "--ballots", settings.ballots, "--in-flight", IN_FLIGHT)
    yield from outcome(told)
    cluster.idle(SETTLE_SECONDS)
    cluster.wait("the audit records", 120, is_recorded)
    grown = {name: stored.sizes(cluster.state / name) - before for name, before in empty.items()}
    largest = max(grown.values(), key=Counter.total)
    scale = 1000 * told["ballots"]
    yield Figure("stored_kb", "kB stored for a ballot by the largest node", largest.total() / scale, required=11.5, aim=10)
    for table, size in largest.most_common():
        yield Figure(f"table_kb.{table}", f"  {table}", size / scale)
    for name, tables in grown.items():
        yield Figure(f"stored_kb.{name}", f"kB stored for a ballot by {name}", tables.total() / scale)


@dataclass
class Scenario:
    run: Callable[[Cluster, Settings], Iterator[Figure]]
    settings: Settings
    # The flags that apply, besides --nodes and --slowdown.
    flags: tuple[str, ...]
    # A template that is filled with the settings.
    title: str


SCENARIOS = {
    "distant": Scenario(
        distant,
        Settings(nodes=10, slowdown=16, rate=500, seconds=30, delay_ms=50),
        ("rate", "seconds"),
        "{nodes} nodes, {delay_ms} ms apart, are offered {rate:,g} ballots a second for {seconds} s",
    ),
    "burst": Scenario(
        burst,
        Settings(nodes=10, ballots=1_200, on_one_core=True),
        ("rate", "ballots"),
        "{nodes} nodes on one core get a burst of {ballots:,} ballots",
    ),
    "start": Scenario(
        start,
        Settings(nodes=20, seconds=10, on_one_core=True),
        ("seconds",),
        "{nodes} nodes start on one core, and are then idle for {seconds} s",
    ),
    "hundred": Scenario(
        hundred,
        Settings(nodes=100, slowdown=16, ballots=10),
        ("ballots",),
        "{nodes} nodes start and decide {ballots:,} ballots",
    ),
    "disk": Scenario(
        disk,
        Settings(nodes=5, ballots=1_200, has_ledger=False),
        ("ballots",),
        "{nodes} nodes without a chain, each with its own audit record, store {ballots:,} ballots",
    ),
}
