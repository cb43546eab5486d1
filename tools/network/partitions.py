"""Ballots are confirmed while hosts and links fail, and soon after a partition has ended."""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager

from network.cluster import Cluster, Stage, ask, metric
from network.hosts import Host
from network.waiting import each, wait

NEW_CONNECTIONS = "tcp flags & (syn | ack) == syn"


def primary(cluster: Cluster) -> Host:
    """Waits until all nodes work in the same view of PBFT, and returns its primary."""

    def agreed_primary() -> Host:
        # A node that has asked for a new view alone is joined only while there is work.
        cluster.decide("All links work")
        states = [ask(node, "info")["nodes"][0]["answer"]["pbft"] for node in cluster.nodes]
        assert all(state["active"] and state["view"] == states[0]["view"] for state in states), states
        return cluster.network.hosts[states[0]["primary"]]

    return wait("one view", agreed_primary)


def wait_until_missed(node: Host, peer: Host) -> None:
    series = f'peer_connected{{node_id="{peer.name}"}}'
    wait(f"{node.name} to miss {peer.name}", lambda: metric(node, series) == 0)


def primaries(stage: Stage) -> None:
    cluster = Cluster(stage)
    cluster.start()
    replaced: set[Host] = set()
    # A view change on a busy machine can skip a member, which then has its turn in a later round.
    for _ in range(4 * len(cluster.nodes)):
        leader = primary(cluster)
        with cluster.network.cut_off(leader):
            cluster.decide(f"The primary {leader.name} is cut off", cluster.without(leader))
        replaced.add(leader)
        if not cluster.without(*replaced):
            break
    assert not cluster.without(*replaced), f"Only {len(replaced)} nodes have been the primary."
    cluster.check_records()


def two_against_two(stage: Stage) -> None:
    cluster = Cluster(stage, terms="--vote-timeout-ms 900000")
    cluster.start()
    vote = "vote divided --value 7 --require-confirmed"
    with cluster.network.cut(cluster.nodes[:2], cluster.nodes[2:]):
        repair_at = time.monotonic() + 180
        while time.monotonic() < repair_at:
            each(cluster.nodes, lambda node: ask(node, f"{vote} --timeout 5", codes=(3, 5)))
            time.sleep(10)
    repaired_at = time.monotonic()
    cluster.decide("Two against two has ended after three minutes")
    assert time.monotonic() - repaired_at < 60, "The time that the nodes need to recover has grown with the partition."
    each(cluster.nodes, lambda node: wait("the ballot from the partition", lambda: ask(node, vote)))
    cluster.check_records()


def cut_links(stage: Stage) -> None:
    cluster = Cluster(stage)
    network = cluster.network
    alice, bob, carol, dave = cluster.nodes
    # Of two nodes, the one with the first name usually dials, so others would dial Dave.
    with dave.dropping(NEW_CONNECTIONS):
        each(cluster.nodes, cluster.start_node)
        cluster.decide("dave can only dial out")
    cluster.wait_until_whole()
    with network.cut([alice], [bob]):
        cluster.decide("One link is cut")
        wait_until_missed(alice, bob)
        cluster.decide("The nodes have noticed that cut")
        with network.cut([carol], [dave]):
            wait_until_missed(carol, dave)
            cluster.decide("Two links are cut")
    cluster.check_records()


def swapped_addresses(stage: Stage) -> None:
    cluster = Cluster(stage)
    cluster.start()
    cluster.decide("Before the swap")
    first, second = cluster.nodes[1:3]
    first.ip, second.ip = second.ip, first.ip
    for node in (first, second):
        node.must("ip address flush dev eth0 scope global")
    for node in (first, second):
        node.must(f"ip address add {node.ip}/24 dev eth0; ip address add {node.ip6}/64 dev eth0 nodad")
    cluster.network.publish_names()
    cluster.decide("Two nodes have swapped their addresses")
    cluster.check_records()


def etcd_members(stage: Stage) -> None:
    cluster = Cluster(stage, "etcd")
    cluster.start()
    network = cluster.network
    members = cluster.etcd.members
    faults: dict[str, Callable[[Host], AbstractContextManager[None]]] = {
        "silent": network.cut_off,
        "frozen": lambda member: member.frozen("etcd"),
        "cut off from its peers": lambda member: network.cut([member], members),
    }
    # Every member has its turn, so each fault meets the leader and the members that the nodes use.
    for name, fault in faults.items():
        for member in members:
            with fault(member):
                cluster.decide(f"{member.name} is {name}")
            cluster.etcd.wait_until_healthy()
    cluster.check_records()


def emptied_stores(stage: Stage) -> None:
    cluster = Cluster(stage, "etcd")
    cluster.start()
    query = "SELECT tx_id FROM decisions ORDER BY tx_id"
    before = cluster.decide("Before the loss")
    wait("the audit record", lambda: cluster.postgres.rows(query) == [before])
    segments = {key for key in cluster.etcd.stored_keys() if "/segments/" in key}
    assert segments, "etcd holds no segment."
    cluster.etcd.destroy()
    cluster.postgres.destroy()
    cluster.etcd.start()
    cluster.postgres.start()
    after = cluster.decide("etcd and PostgreSQL have lost all their data")
    wait("the nodes to refill etcd", lambda: segments <= set(cluster.etcd.stored_keys()))
    wait("the nodes to refill PostgreSQL", lambda: cluster.postgres.rows(query) == [before, after])
    cluster.check_records()


SCENARIOS = {
    "two-against-two": two_against_two,
    "etcd-members": etcd_members,
    "primaries": primaries,
    "cut-links": cut_links,
    "swapped-addresses": swapped_addresses,
    "emptied-stores": emptied_stores,
}
