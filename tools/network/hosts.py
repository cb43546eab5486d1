"""Hosts with their own addresses, and the faults of the network between them.

Every command runs inside a host's namespaces, which have no route to anywhere else. The hub holds
the bridge and the only name server. A packet is dropped where it arrives, because a sender's own
firewall would report the drop to the program.
"""

import json
import os
import shlex
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import machines

from network.waiting import each, wait

SILENT_NAME_SERVER = "192.0.2.253"


class Host(machines.Isolated):
    def __init__(self, name: str, root: Path, stack: ExitStack) -> None:
        super().__init__(name, root, stack)
        # The programs under test come before any that the system has installed.
        self.env["PATH"] = os.environ["PATH"]
        self.domain = f"{name}.example.org"
        self.services: dict[str, subprocess.Popen[str]] = {}
        self._tables = count()

    @property
    def ip6(self) -> str:
        return f"2001:db8::{self.ip.rpartition('.')[2]}"

    def write(self, path: str, text: str) -> None:
        self.must(f"umask 077; printf %s {shlex.quote(text)} >{path}")

    def launch(self, service: str, command: str) -> None:
        """Starts a command in the background. Its output is appended to SERVICE.log in the host's home."""
        assert service not in self.services, f"{service} already runs on {self.name}"
        (self.home / f"{service}.pid").write_text("")
        # A shell stays in between, because nsenter stops itself when its own child is frozen.
        command = f"(echo $BASHPID >{service}.pid; {command}\n); exit"
        with (self.home / f"{service}.log").open("a") as log:
            self.services[service] = self.spawn(command, log.fileno())

    def output(self, service: str) -> str:
        return (self.home / f"{service}.log").read_text(errors="replace")

    def kill(self, service: str) -> None:
        machines.kill_group(self.services.pop(service))

    @contextmanager
    def frozen(self, service: str) -> Iterator[None]:
        """Freezes a service that was launched with `exec`, unless it has ended."""
        pid = wait(f"{service} to start", (self.home / f"{service}.pid").read_text)
        self.run(f"kill -STOP {pid}")
        try:
            yield
        finally:
            self.run(f"kill -CONT {pid}")

    @contextmanager
    def dropping(self, *matches: str) -> Iterator[None]:
        """Drops the packets from other hosts that fit one of these nftables expressions."""
        table = f"inet fault{next(self._tables)}"
        rules = "".join(f"iifname eth0 {match} drop; " for match in matches)
        self.must(f"nft 'table {table} {{ chain input {{ type filter hook input priority 0; {rules}}}; }}'")
        try:
            yield
        finally:
            self.must(f"nft delete table {table}")

    def connections(self, other: Host) -> set[str]:
        """The TCP connections with another host that a program here holds open, as pairs of addresses."""
        lines = self.must(f"ss -Htnp exclude syn-sent 'dst {other.ip} or dst [{other.ip6}]'").splitlines()
        return {" ".join(line.split()[3:5]) for line in lines if "users:" in line}


@dataclass
class Traffic:
    """The bytes that have crossed a host's link, with all headers and retransmissions."""

    received: int
    sent: int


class Network:
    def __init__(self, names: Sequence[str], root: Path, stack: ExitStack) -> None:
        self.hub = Host("hub", root, stack)
        self.hosts = {name: Host(name, root, stack) for name in names}
        everybody = [self.hub, *self.hosts.values()]
        machines.connect(list(everybody))
        # A bridge otherwise takes the lowest address of its ports, which a delay changes.
        self.hub.must("ip link set eth0 address 02:00:00:00:00:01")
        each(everybody, self._configure)
        self.hub.must(f"ip address add {SILENT_NAME_SERVER}/24 dev eth0")
        stack.enter_context(self.hub.dropping(f"ip daddr {SILENT_NAME_SERVER}"))
        self.publish_names()

    def _configure(self, host: Host) -> None:
        # With segmentation offload, the rules and counters would see many packets as one.
        routes = host.must(
            f"""ip link set eth0 gso_max_segs 1
            rm -f /etc/resolv.conf /etc/gai.conf /etc/nsswitch.conf
            echo nameserver {self.hub.ip} >/etc/resolv.conf
            echo hosts: files dns >/etc/nsswitch.conf
            echo 127.0.0.1 localhost >/etc/hosts
            ip address add {host.ip6}/64 dev eth0 nodad
            ip -4 route; ip -6 route"""
        )
        reachable = {route.split()[0] for route in routes.splitlines()}
        assert reachable <= {"192.0.2.0/24", "2001:db8::/64", "fe80::/64"}, f"{host.name} has a route out: {routes}"

    def publish_names(self, *, ipv6: bool = False) -> None:
        """Starts the name server anew, with the hosts' current addresses. It forwards no query."""
        if "dns" in self.hub.services:
            self.hub.kill("dns")
            wait("the name server to end", lambda: not self.hub.must("ss -Hlntu sport = 53"))
        records = " ".join(
            f"--host-record={host.domain},{host.ip}" + (f",{host.ip6}" if ipv6 else "") for host in self.hosts.values()
        )
        self.hub.launch("dns", f"exec dnsmasq --no-daemon -C /dev/null --no-resolv --no-hosts --local=/#/ {records}")
        wait("the name server", lambda: self.hub.must("ss -Hlnu sport = 53"))

    def others(self, *hosts: Host) -> list[Host]:
        """All other hosts except the hub, so that names can be looked up during a fault."""
        return [host for host in self.hosts.values() if host not in hosts]

    @contextmanager
    def one_way_cut(self, senders: Sequence[Host], receivers: Sequence[Host], only: str = "") -> Iterator[None]:
        """Drops the senders' packets, or those that fit the nftables expression `only`."""
        ipv4 = ", ".join(host.ip for host in senders)
        ipv6 = ", ".join(host.ip6 for host in senders)
        with ExitStack() as rules:
            for host in receivers:
                rules.enter_context(host.dropping(f"ip saddr {{ {ipv4} }} {only}", f"ip6 saddr {{ {ipv6} }} {only}"))
            yield

    @contextmanager
    def cut(self, side: Sequence[Host], other_side: Sequence[Host], only: str = "") -> Iterator[None]:
        with self.one_way_cut(side, other_side, only), self.one_way_cut(other_side, side, only):
            yield

    def cut_off(self, host: Host, only: str = "") -> AbstractContextManager[None]:
        return self.cut([host], self.others(host), only)

    def loss(self, host: Host, percent: int) -> AbstractContextManager[None]:
        return self.cut_off(host, f"numgen random mod 100 < {percent}")

    @contextmanager
    def rate_limit(self, host: Host, rate: str) -> Iterator[None]:
        """Limits each direction of the host's link to a rate such as `2mbit` or `512kbit`."""
        with ExitStack() as limits:
            for owner, link in ((self.hub, host.name), (host, "eth0")):
                owner.must(f"tc qdisc add dev {link} root tbf rate {rate} burst 32k latency 200ms")
                limits.callback(owner.must, f"tc qdisc delete dev {link} root")
            yield

    @contextmanager
    def delay(self, host: Host, milliseconds: int) -> Iterator[None]:
        """Delays each direction of the host's link. This uses VDE, because some kernels lack netem."""
        hub = self.hub
        near, far, bridge = (f"{host.name}-{part}" for part in ("near", "far", "br"))
        hub.must(
            f"""ip link add {bridge} up type bridge
            ip tuntap add {near} mode tap; ip link set {near} master {bridge} up
            ip tuntap add {far} mode tap; ip link set {far} master eth0 up"""
        )
        hub.launch(
            bridge,
            f"""socket=$(mktemp -d /run/vde.XXXXXX)
            sleep infinity | vde_switch --hub --tap {near} --sock $socket &
            until [ -S $socket/ctl ]; do sleep 0.1; done
            sleep infinity | wirefilter -v $socket:tap://{far} -d {milliseconds}""",
        )
        wait("the delay", lambda: all("forwarding" in hub.must(f"bridge link show dev {tap}") for tap in (near, far)))
        hub.must(f"ip link set {host.name} master {bridge}")
        try:
            yield
        finally:
            hub.kill(bridge)
            hub.must(f"ip link set {host.name} master eth0")
            for link in (near, far, bridge):
                hub.must(f"ip link delete {link}")

    def traffic(self, host: Host) -> Traffic:
        counters = json.loads(host.must("ip -json -stats link show eth0"))[0]["stats64"]
        return Traffic(received=counters["rx"]["bytes"], sent=counters["tx"]["bytes"])
