"""`peers` and `doctor` say where a connection fails."""

import json
import time
from typing import Any

from network.cluster import CONFIG, Cluster, Stage, ask
from network.hosts import Host
from network.waiting import each, say, wait

TOO_LARGE = "meta length > 1400"


def view_of(node: Host, peer: Host) -> Any:
    (row,) = (row for row in ask(node, "peers")["peers"] if row["node_id"] == peer.name)
    return row


def problems(node: Host, command: str) -> str:
    findings = ask(node, command, codes=(0, 1))["findings"]
    return json.dumps([finding for finding in findings if finding["level"] != "good"])


def expect_failure(node: Host, peer: Host, step: str, *words: str) -> None:
    """Waits until `peers` names this step, and until it and both forms of `doctor` say these words."""

    def peers_explains() -> Any:
        row = view_of(node, peer)
        assert not row["connected"] and row.get("last_error_stage") == step, row
        assert all(word in row["last_error"] for word in words), row
        assert abs(time.time() - row["last_error_ms"] / 1000) < 60, row
        return row["last_error"]

    def doctor_explains(command: str) -> bool:
        said = problems(node, command)
        assert all(word in said for word in words), said
        return True

    say(wait(f"`peers` to name the {step}", peers_explains))
    each(["doctor", f"doctor --config {CONFIG}"], lambda command: wait(command, lambda: doctor_explains(command)))


def failing_steps(stage: Stage) -> None:
    """Repairs one step of the connection after the other."""
    cluster = Cluster(stage)
    network = cluster.network
    alice, *_, dave = cluster.nodes
    network.publish_names(ipv6=True)
    with network.cut([alice], [dave], "meta l4proto tcp"):
        with network.cut([alice], [network.hub]):
            each(cluster.without(dave), cluster.start_node)
            expect_failure(alice, dave, "lookup", f"lookup of {dave.domain}")
            assert f"getent ahosts {dave.domain}" in problems(alice, "doctor")
        expect_failure(alice, dave, "connect", "no answer", f"{dave.ip}:9000", f"[{dave.ip6}]:9000")
    expect_failure(alice, dave, "connect", "refused", f"{dave.ip}:9000")
    cluster.start_node(dave)
    cluster.wait_until_whole()
    assert not view_of(alice, dave).get("last_error")
    # The kernel still accepts connections for a frozen node.
    with dave.frozen("node"):
        wait("`peers` to name the stream", lambda: view_of(alice, dave).get("last_error_stage") == "stream")
        expect_failure(alice, dave, "handshake", f"handshake with {dave.domain}", "TCP connected")
        said = problems(alice, "doctor")
        assert f"1472 {dave.domain}" in said and "setup accept" not in said, said
        assert "the node is frozen" in problems(dave, f"doctor --config {CONFIG}")
    cluster.wait_until_whole()


def wrong_mtu(stage: Stage) -> None:
    """Small packets pass, so a stream fails only when it has much to carry."""
    cluster = Cluster(stage)
    cluster.start()
    alice, *_, dave = cluster.nodes
    others = cluster.without(dave)
    with cluster.network.cut_off(dave, TOO_LARGE):

        def pbft_reaches_nobody() -> bool:
            cluster.decide("dave has a wrong MTU", others)
            return bool(ask(dave, "info")["nodes"][0]["answer"]["pbft"]["reached"] == 1)

        wait("PBFT to lose its peers", pbft_reaches_nobody)
        rows = ask(dave, "peers")["peers"]
        assert not any(row["connected"] for row in rows), rows
        expect_failure(dave, alice, "handshake", f"handshake with {alice.domain}", "TCP connected")
        assert "MTU" in problems(dave, f"doctor --config {CONFIG}")
    cluster.decide("The MTU is repaired")
    cluster.check_records()


SCENARIOS = {"failing-steps": failing_steps, "wrong-mtu": wrong_mtu}
