"""A broken connection leaves nothing behind at either end, and a live but idle one stays.

Most partitions here last until the check has passed, because after a repair the other end's reset
would close a forgotten connection.
"""

import re
import time
from collections.abc import Callable

from network.cluster import Cluster, Stage
from network.gateway import Gateway
from network.hosts import Host
from network.servers import Postgres
from network.waiting import each, say, wait

CLEAN_UP_SECONDS = 60
IDLE_SECONDS = 90
WEBSOCKET = (
    "--http1.1 -H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13'"
    " -H 'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=='"
)


def expect_gone(leftovers: dict[str, Callable[[], object]]) -> None:
    """Waits for at most a minute until each function finds nothing."""
    began = time.monotonic()

    def is_gone(what: str) -> bool:
        found = leftovers[what]()
        assert not found, f"These remain: {found}"
        say(f"After {time.monotonic() - began:.0f} s, nothing remains of {what}.")
        return True

    each(list(leftovers), lambda what: wait(f"the end of {what}", lambda: is_gone(what), CLEAN_UP_SECONDS))


def between(host: Host, *others: Host) -> set[str]:
    """The connections between a host and the others that either end still holds."""
    return {end for other in others for end in host.connections(other) | other.connections(host)}


def sessions(postgres: Postgres, client: str = "") -> set[str]:
    """The process ids of the nodes' sessions, or of those from one address."""
    origin = f"AND client_addr = '{client}'" if client else ""
    return set(postgres.rows(f"SELECT pid FROM pg_stat_activity WHERE usename = 'quorate' {origin}"))


def check_recording(cluster: Cluster, situation: str) -> None:
    ballot = cluster.decide(situation)
    wait("the row in PostgreSQL", lambda: ballot in cluster.postgres.rows("SELECT tx_id FROM decisions"))
    cluster.wait_until_whole()


def check_idle_connections_stay(cluster: Cluster) -> None:
    server = cluster.postgres.host
    before = {node: node.connections(server) for node in cluster.nodes}
    time.sleep(IDLE_SECONDS)
    for node in cluster.nodes:
        assert before[node] & node.connections(server), f"{node.name} has lost its idle sessions."


def repeated_partitions(stage: Stage) -> None:
    cluster = Cluster(stage, "etcd")
    cluster.start()
    postgres = cluster.postgres

    def partition() -> None:
        before = sessions(postgres)
        assert before, "The nodes have no session."
        with cluster.network.one_way_cut(cluster.nodes, [postgres.host]):
            time.sleep(40)
        expect_gone({"the earlier sessions": lambda: before & sessions(postgres)})

    for number in range(1, 11):
        partition()
        check_recording(cluster, f"Partition {number} has ended")
    cluster.check_records()


def cut_off_writer(stage: Stage) -> None:
    cluster = Cluster(stage, "etcd")
    cluster.start()
    postgres = cluster.postgres
    check_recording(cluster, "All links work")
    check_idle_connections_stay(cluster)

    # A locked table holds the writer in mid-statement, where it has its own locks.
    blocker = "BEGIN; LOCK TABLE decisions IN SHARE MODE; SELECT pg_sleep(600)"
    postgres.host.launch("blocker", f"psql -h 127.0.0.1 -U postgres quorate -c '{blocker}'")
    (blocking,) = wait("the lock", lambda: postgres.rows("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
    ballot = cluster.decide("A table is locked")
    locks = "SELECT host(client_addr) FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE granted"
    waiting = f"{locks} AND locktype = 'advisory' AND wait_event = 'relation' AND now() - query_start < '3 s'"
    addresses = wait("a writer in mid-statement", lambda: postgres.rows(waiting))
    (writer,) = (node for node in cluster.nodes if node.ip in addresses)
    with cluster.network.cut_off(writer):
        postgres.rows(f"SELECT pg_terminate_backend({blocking})")
        expect_gone(
            {
                "the writer's locks": lambda: writer.ip in postgres.rows(locks),
                "its sessions": lambda: sessions(postgres, writer.ip) | between(writer, postgres.host),
                "its connections to etcd": lambda: between(writer, *cluster.etcd.members),
                "its connections to peers": lambda: between(writer, *cluster.without(writer)),
            }
        )
        wait("another writer", lambda: ballot in postgres.rows("SELECT tx_id FROM decisions"))
    cluster.check_records()


def full_server(stage: Stage) -> None:
    cluster = Cluster(stage, "etcd")
    cluster.start()
    postgres = cluster.postgres
    ready = "curl -sS 127.0.0.1:8080/ready"

    def explains(node: Host) -> bool:
        said = node.must(ready)
        assert "too many connections" in said and "did not answer" not in said, said
        return True

    postgres.rows("ALTER USER quorate CONNECTION LIMIT 0")
    postgres.rows("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'quorate'")
    cluster.decide("PostgreSQL has no free connection")
    wait("/ready to repeat PostgreSQL's error", lambda: all(map(explains, cluster.nodes)))
    # After a few failures, a node tries the server less often. It must still give the reason.
    for _ in range(10):
        time.sleep(3)
        each(cluster.nodes, explains)
    postgres.rows("ALTER USER quorate CONNECTION LIMIT -1")
    check_recording(cluster, "PostgreSQL has free connections again")


def pgbouncer(stage: Stage) -> None:
    cluster = Cluster(stage, "etcd")
    server = cluster.postgres.host
    url = cluster.postgres.start_pgbouncer()
    for node in cluster.nodes:
        node.env["POSTGRES_URL"] = url
    cluster.start()
    check_recording(cluster, "The nodes use PgBouncer")
    assert sessions(cluster.postgres, "127.0.0.1"), "The nodes do not use PgBouncer."
    check_idle_connections_stay(cluster)
    with cluster.network.cut_off(server):
        expect_gone({"the connections to PgBouncer": lambda: between(server, *cluster.nodes)})
    check_recording(cluster, "The partition has ended")
    cluster.check_records()


def streams(stage: Stage) -> None:
    cluster = Cluster(stage)
    cluster.start()
    network = cluster.network
    office = cluster.office
    alice, *_, dave = cluster.nodes
    cluster.admit_office([alice])
    gateway = Gateway(cluster, alice)

    def listen(host: Host, name: str, flags: str = "", status: str = "200") -> None:
        host.launch(name, f"exec {gateway.curl('/v1/events')} --no-keepalive --verbose {flags}")
        wait(f"the stream {name}", lambda: re.search(rf"< HTTP/\S+ {status}", host.output(name)))

    listen(network.hub, "live")
    idle_until = time.monotonic() + IDLE_SECONDS
    listen(dave, "events")
    listen(dave, "events-http1", "--http1.1")
    listen(dave, "websocket", WEBSOCKET, "101")
    assert len(office.connections(dave)) == 3
    with network.cut_off(dave):
        expect_gone(
            {
                "the gateway's streams to a lost caller": lambda: office.connections(dave),
                "the connections between peers": lambda: between(dave, *cluster.without(dave)),
            }
        )
    time.sleep(max(0, idle_until - time.monotonic()))
    ballot = cluster.decide("A live stream has been idle")
    wait("the event on the live stream", lambda: ballot in network.hub.output("live"))

    assert between(office, alice)
    with network.cut([office], [alice]):
        expect_gone(
            {
                "the connections between the gateway and its node": lambda: between(office, alice),
                "the stream that depended on them": lambda: network.hub.services["live"].poll() is None,
            }
        )
    wait("the gateway to reach its node again", lambda: gateway.get("/v1/rules"))


SCENARIOS = {
    "leftover-sessions": repeated_partitions,
    "leftover-locks": cut_off_writer,
    "leftover-pgbouncer": pgbouncer,
    "leftover-streams": streams,
    "full-postgres": full_server,
}
