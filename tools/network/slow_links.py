"""Compares the bytes that a node receives on slow links with those on a fast link."""

import os
import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Literal

from network.cluster import Cluster, Stage, Store, is_ready, metric
from network.hosts import Host
from network.waiting import each, say, wait

Source = Literal["pbft", "history", "etcd"]
Load = Callable[[Cluster], None]

MOST_RATIO = 1.5
SMALL_BALLOTS = 1000
LARGE_BALLOTS = 300


@dataclass
class Link:
    name: str
    rate: str = ""
    delay_ms: int = 0


FAST = Link("a fast link")
SLOWEST = Link("512 kbit/s with 100 ms each way", "512kbit", 100)
SLOW = [Link("2 Mbit/s", "2mbit"), Link("512 kbit/s", "512kbit"), Link("2 Mbit/s with 100 ms each way", "2mbit", 100), SLOWEST]


@contextmanager
def behind(cluster: Cluster, host: Host, link: Link) -> Iterator[None]:
    with ExitStack() as limits:
        if link.rate:
            limits.enter_context(cluster.network.rate_limit(host, link.rate))
        if link.delay_ms:
            limits.enter_context(cluster.network.delay(host, link.delay_ms))
        yield


def small_values(cluster: Cluster) -> None:
    cluster.office.must(f"quorate benchmark --ballots {SMALL_BALLOTS} --node alice,bob,carol --timeout 120")


def large_values(cluster: Cluster) -> None:
    vote_for_large_values(cluster, cluster.nodes[:3])


def vote_for_large_values(cluster: Cluster, voters: list[Host]) -> None:
    """Votes for random values of the largest size. curl sends them all at once, which makes large segments."""
    office = cluster.office
    ballots = [os.urandom(8).hex() for _ in range(LARGE_BALLOTS)]
    for ballot in ballots:
        # A SubmitRequest with tx_id, 1,024 bytes of data and WAIT_FOR_CONFIRMED, in a gRPC frame.
        request = b"\x0a\x10" + ballot.encode() + b"\x1a\x80\x08" + os.urandom(1024) + b"\x30\x03"
        (office.home / ballot).write_bytes(len(request).to_bytes(5, "big") + request)
    contexts = office.must("cat .config/quorate/contexts.toml")

    def vote(node: Host) -> None:
        context = contexts.partition(f"[contexts.{node.name}]")[2].partition("[contexts.")[0]
        files = "\n".join(re.findall(r"^(?:cert|key) = .*", context, re.MULTILINE))
        call = f"""url = https://{node.domain}:9000/quorate.v1.VoteService/Submit
cacert = {node.name}/ca.crt
{files}
header = "content-type: application/grpc"
output = /dev/null
write-out = "%{{size_download}} "
"""
        (office.home / f"{node.name}.curl").write_text("next\n".join(f"{call}data-binary = @{ballot}\n" for ballot in ballots))
        send = f"curl --no-progress-meter --parallel --parallel-max 100 --config {node.name}.curl"
        # A busy node refuses a vote with an empty answer, and repeating the others changes nothing.
        wait(f"the votes of {node.name}", lambda: "0" not in office.must(send).split())

    each(voters, vote)


def start(stage: Stage, source: Source) -> Cluster:
    # No ballot reaches its deadline meanwhile, so the log stays the same for every link.
    cluster = Cluster(stage, "pbft" if source == "pbft" else "etcd", terms="--vote-timeout-ms 3600000")
    cluster.start()
    cluster.admit_office(cluster.nodes)
    return cluster


def stop(node: Host) -> None:
    node.kill("node")
    node.must("flock -w 60 /var/lib/quorate/lock true")


def leave_dave_behind(cluster: Cluster, source: Source, load: Load) -> None:
    dave = cluster.nodes[3]
    stop(dave)
    dave.must("cp -a /var/lib/quorate /var/lib/behind")
    load(cluster)
    if source == "history":
        # The nodes do the same to segments that are a day old.
        keys = [key for key in cluster.etcd.stored_keys() if "/segments/" in key]
        cluster.etcd.members[0].must(f"etcdctl --endpoints 127.0.0.1:2378 del {keys[0]} {keys[-1]}")


def wait_for_dave(cluster: Cluster) -> None:
    revision = metric(cluster.nodes[0], "board_revision")
    wait("dave to catch up", lambda: metric(cluster.nodes[3], "board_revision") >= revision, seconds=300)


def catch_up(cluster: Cluster) -> None:
    """Starts dave from the same old files each time. That is safe only because dave never votes on a ballot."""
    dave = cluster.nodes[3]
    dave.must("rm -r /var/lib/quorate/*; cp -a /var/lib/behind/. /var/lib/quorate")
    cluster.start_node(dave)
    wait_for_dave(cluster)
    stop(dave)


def follow(cluster: Cluster, load: Load) -> None:
    began = time.monotonic()
    load(cluster)
    say(f"The other trustees have decided their ballots in {time.monotonic() - began:.0f} s.")
    wait_for_dave(cluster)
    wait("dave to be ready", lambda: is_ready(cluster.nodes[3]))


def compare(cluster: Cluster, links: list[Link], work: Callable[[], None]) -> None:
    dave = cluster.nodes[3]
    received = []
    for link in [FAST, *links]:
        with behind(cluster, dave, link):
            before = cluster.network.traffic(dave).received
            began = time.monotonic()
            work()
            received.append(cluster.network.traffic(dave).received - before)
        say(f"{link.name}: {received[-1] / 1e6:.2f} MB in {time.monotonic() - began:.0f} s, {received[-1] / received[0]:.2f} times.")
    assert max(received) <= MOST_RATIO * received[0], f"A slow link took more than {MOST_RATIO} times the bytes."


def catching_up(source: Source, load: Load, stage: Stage) -> None:
    cluster = start(stage, source)
    leave_dave_behind(cluster, source, load)
    compare(cluster, SLOW, partial(catch_up, cluster))
    if source == "history":
        assert cluster.nodes[3].output("node").count("log.fetched") >= len(SLOW), "dave did not fetch from its peers."
    if load is large_values:
        trickling_sources(cluster, cluster.etcd.members if source == "etcd" else cluster.nodes[:3])


def trickling_sources(cluster: Cluster, sources: list[Host]) -> None:
    """Each source in turn begins at full speed, and then sends so little that dave's wait would time out."""
    for source in sources:
        with cluster.network.one_way_cut([source], [cluster.nodes[3]], "limit rate over 2 kbytes/second burst 100 kbytes"):
            began = time.monotonic()
            catch_up(cluster)
            say(f"{source.name} only trickles: dave catches up in {time.monotonic() - began:.0f} s.")


def following(source: Source, stage: Stage) -> None:
    """dave keeps running, while the others write faster than its link can carry."""
    cluster = start(stage, source)
    compare(cluster, [SLOW[0], SLOWEST], partial(follow, cluster, large_values))


def slow_writer(store: Store, stage: Stage) -> None:
    """The slow trustee has written the log so far. The others must not wait until its link has carried their votes."""
    cluster = start(stage, store)
    alice = cluster.nodes[0]
    alice.must("quorate vote first --value 1")
    with behind(cluster, alice, SLOWEST):
        began = time.monotonic()
        vote_for_large_values(cluster, cluster.without(alice))
        applied = [metric(node, "board_revision") for node in cluster.nodes]
        say(f"The others have decided their ballots in {time.monotonic() - began:.0f} s. Revisions: {applied}.")
        assert applied[0] < max(applied), "The others have waited for alice."
        wait("alice to catch up", lambda: metric(alice, "board_revision") >= max(applied), seconds=300)
    began = time.monotonic()
    vote_for_large_values(cluster, cluster.without(alice))
    say(f"Without a slow link, they need {time.monotonic() - began:.0f} s.")
    cluster.wait_until_whole()


SCENARIOS: dict[str, Callable[[Stage], None]] = {
    "slow-pbft-small": partial(catching_up, "pbft", small_values),
    "slow-pbft-large": partial(catching_up, "pbft", large_values),
    "slow-pbft-live": partial(following, "pbft"),
    "slow-pbft-writer": partial(slow_writer, "pbft"),
    "slow-etcd-writer": partial(slow_writer, "etcd"),
    "slow-history-small": partial(catching_up, "history", small_values),
    "slow-history-large": partial(catching_up, "history", large_values),
    "slow-etcd-small": partial(catching_up, "etcd", small_values),
    "slow-etcd-large": partial(catching_up, "etcd", large_values),
    "slow-etcd-watch": partial(following, "etcd"),
}
