"""Quorate connects wherever `curl` does, although an address or a name server is silent."""

import time
from collections.abc import Callable, Sequence
from functools import partial

from network.cluster import CONFIG, UNAVAILABLE, Cluster, Stage, ask
from network.gateway import Gateway
from network.hosts import SILENT_NAME_SERVER, Host, Network
from network.waiting import each, say, wait

Fault = Callable[[Stage, Network, Sequence[Host]], None]

GIVE_UP_SECONDS = 20


def filter_ipv6(stage: Stage, network: Network, hosts: Sequence[Host]) -> None:
    """Gives every name an IPv6 address, at which these hosts get no answer."""
    network.publish_names(ipv6=True)
    for host in hosts:
        stage.stack.enter_context(host.dropping("meta nfproto ipv6 meta l4proto tcp"))
    target = network.others(hosts[0])[0]
    addresses = hosts[0].must(f"getent ahosts {target.domain}")
    assert addresses.startswith(target.ip6), f"The silent address is not the first one: {addresses}"


def silence_name_server(_: Stage, network: Network, hosts: Sequence[Host]) -> None:
    """Lists a silent name server before the working one, so that each lookup takes 5 s."""
    for host in hosts:
        host.write("/etc/resolv.conf", f"nameserver {SILENT_NAME_SERVER}\nnameserver {network.hub.ip}\n")
    began = time.monotonic()
    hosts[0].must(f"getent ahosts {hosts[0].domain}")
    assert time.monotonic() - began > 4, "The lookup has not waited for the silent name server."


def peers(fault: Fault, stage: Stage) -> None:
    cluster = Cluster(stage)
    fault(stage, cluster.network, cluster.nodes)
    cluster.start()
    cluster.decide("The peers are connected")
    findings = ask(cluster.nodes[0], f"doctor --config {CONFIG}", codes=(0, 1))["findings"]
    assert not [finding for finding in findings if finding["level"] != "good" and ":9000" in str(finding)], findings


def stores(fault: Fault, stage: Stage) -> None:
    cluster = Cluster(stage, "etcd")
    fault(stage, cluster.network, cluster.nodes)
    cluster.start()
    ballot = cluster.decide("etcd is connected")
    wait("the row in PostgreSQL", lambda: cluster.postgres.rows("SELECT tx_id FROM decisions") == [ballot])
    for member in cluster.etcd.members:
        with cluster.network.cut_off(member):
            cluster.decide(f"{member.name} is silent too")
        cluster.etcd.wait_until_healthy()
    cluster.check_records()


def check_commands_give_up(office: Host, situation: str) -> None:
    def check(command: str) -> None:
        began = time.monotonic()
        ask(office, command, codes=(UNAVAILABLE,))
        seconds = time.monotonic() - began
        say(f"{situation}: `{command}` fails after {seconds:.1f} s.")
        assert seconds < GIVE_UP_SECONDS

    each(["pause", "status", "decline invoice", "vote lost --value 1"], check)


def clients(fault: Fault, stage: Stage) -> None:
    cluster = Cluster(stage)
    cluster.start()
    office = cluster.office
    alice = cluster.nodes[0]
    cluster.admit_office([alice])
    fault(stage, cluster.network, [office])
    each(["status", "inbox", "peers", "info"], partial(ask, office))
    assert not ask(alice, "status")["accounts"][0]["paused"]
    ask(office, "pause --reason drill")
    assert ask(alice, "status")["accounts"][0]["paused"]
    Gateway(cluster, alice)
    with cluster.network.cut([office], [alice]):
        check_commands_give_up(office, "The node is unreachable")
    with cluster.network.cut([office], [cluster.network.hub]):
        check_commands_give_up(office, "No name server answers")


def wrong_identity(stage: Stage) -> None:
    """An address that is tried after a silent one must still prove that it is the named host."""
    cluster = Cluster(stage, "etcd")
    cluster.start()
    office = cluster.office
    alice, bob = cluster.nodes[:2]
    cluster.admit_office([alice])
    filter_ipv6(stage, cluster.network, [office, alice])
    office.write("/etc/host.conf", "multi on\n")
    office.write("/etc/hosts", f"{alice.ip6} {alice.domain}\n{alice.ip} {alice.domain}\n")
    ask(office, "inbox")
    office.write("/etc/hosts", f"{alice.ip6} {alice.domain}\n{bob.ip} {alice.domain}\n")
    code, said = office.run("quorate inbox")
    assert code != 0 and "not valid for" in said, said

    # The stores' TLS certificates do not have the name `alias`.
    alice.write("/etc/host.conf", "multi on\n")
    aliases = {
        cluster.etcd.members[0]: "ETCD_ENDPOINTS=https://alias.example.org:2379",
        cluster.postgres.host: "POSTGRES_URL=postgresql://quorate@alias.example.org/quorate",
    }
    for server, setting in aliases.items():
        alice.write("/etc/hosts", f"127.0.0.1 localhost\n{server.ip6} alias.example.org\n{server.ip} alias.example.org\n")
        code, said = alice.run(f"{setting} quorate --json doctor --config {CONFIG}")
        assert code != 0 and "not valid for" in said, said


def smoke(stage: Stage) -> None:
    """The part that CI runs. It measures no time, and waits for no connection to time out."""
    cluster = Cluster(stage)
    alice, *_, dave = cluster.nodes
    filter_ipv6(stage, cluster.network, cluster.network.others())
    cluster.start()
    cluster.decide("IPv6 is filtered")
    cluster.admit_office([alice])
    with cluster.network.cut_off(dave):
        cluster.decide("dave is cut off too", cluster.without(dave))
        wait("a pause from another host", lambda: ask(cluster.office, "pause"))


SCENARIOS: dict[str, Callable[[Stage], None]] = {
    **{
        f"{name}-{scenario.__name__}": partial(scenario, fault)
        for name, fault in {"silent-dns": silence_name_server, "silent-ipv6": filter_ipv6}.items()
        for scenario in (stores, clients, peers)
    },
    "wrong-identity": wrong_identity,
    "smoke": smoke,
}
