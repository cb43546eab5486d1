"""Four independent trustees, of whom three decide, set up as in docs/operate/deploy.md.

A trustee's keys are in its host's own /etc/quorate, which the other hosts do not have.
"""

import json
import re
import shutil
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any, Literal

from network.hosts import Host, Network
from network.servers import CHAIN_ID, Authority, Etcd, Ethereum, Postgres
from network.waiting import each, say, wait

Store = Literal["pbft", "etcd"]

STORES: list[Store] = ["pbft", "etcd"]
TRUSTEES = ["alice", "bob", "carol", "dave"]
THRESHOLD = 3
ETCD_MEMBERS = ["etcd1", "etcd2", "etcd3"]
CONFIG = "/etc/quorate/config.toml"
# The exit code of a command whose node or store is unavailable.
UNAVAILABLE = 3


@dataclass
class Stage:
    """What the runner gives to a scenario. The hosts end when `stack` closes."""

    root: Path
    stack: ExitStack
    # These two are for random faults.
    seed: int
    seconds: int


def first_json(said: str) -> Any:
    """Skips the warnings before a command's JSON, and the error after it."""
    start = re.search(r"^{", said, re.MULTILINE)
    assert start, f"The command has printed no JSON: {said}"
    return json.JSONDecoder().raw_decode(said, start.start())[0]


def ask(host: Host, command: str, codes: Sequence[int] = (0,)) -> Any:
    """Returns the JSON of a `quorate` command, which must end with one of these exit codes."""
    code, said = host.run(f"quorate --json {command}")
    assert code in codes, f"{host.name}: `quorate {command}` ended with {code}:\n{said}"
    return first_json(said)


def metric(node: Host, name: str) -> float:
    """The sum of the series with this name, which is given without `quorate_` and may have labels."""
    code, said = node.run("curl -sSf -m 30 127.0.0.1:8080/metrics")
    values = re.findall(rf"^quorate_{re.escape(name)}(?:{{.*}})? (\S+)$", said, re.MULTILINE)
    assert code == 0 and values, f"{node.name} does not report {name}: {said[:200]}"
    return sum(map(float, values))


def is_ready(node: Host) -> bool:
    """Fails with the node's reasons unless it is ready."""
    code, said = node.run("curl -sS -m 30 --fail-with-body 127.0.0.1:8080/ready")
    assert code == 0, f"{node.name} is not ready: {said}"
    return True


def send(name: str, sender: Host, receivers: Sequence[Host]) -> None:
    assert "PRIVATE KEY" not in (sender.home / name).read_text(), f"{name} holds a secret"
    for receiver in receivers:
        if receiver is not sender:
            shutil.copy(sender.home / name, receiver.home)


class Cluster:
    """The servers run once this is made, and the nodes after `start`. etcd comes with PostgreSQL."""

    def __init__(self, stage: Stage, store: Store = "pbft", *, pays: bool = False, terms: str = "") -> None:
        names = [*TRUSTEES, "office"]
        if store == "etcd":
            names += [*ETCD_MEMBERS, "db"]
        if pays:
            names.append("chain")
        self.store = store
        self.network = Network(names, stage.root, stage.stack)
        hosts = self.network.hosts
        self.nodes = [hosts[name] for name in TRUSTEES]
        self.office = hosts["office"]
        self.authority = Authority(self.network.hub)
        self._ballots = count(1)
        if pays:
            self.chain = Ethereum(hosts["chain"])
            self.chain.start()
        self._set_up(pays, terms)
        if store == "etcd":
            self.etcd = Etcd([hosts[name] for name in ETCD_MEMBERS], self.authority)
            self.postgres = Postgres(hosts["db"], self.authority)
            each([self.etcd.start, self.postgres.start], lambda start: start())
            each(self.nodes, self._use_servers)

    def _set_up(self, pays: bool, terms: str) -> None:
        founder = self.nodes[0]
        endpoint = f"--rpc-url {self.chain.url}" if pays else ""
        account = f"ethereum:{CHAIN_ID}" if pays else "votes=none"
        invite = f"quorate setup invite --cluster club --trustees {','.join(TRUSTEES)} --threshold {THRESHOLD}"
        founder.must(f"{invite} --on {account} {endpoint} {terms}")
        send("club.invitation", founder, self.nodes)
        each(self.nodes, lambda node: node.must("mkdir -m 700 /etc/quorate /var/lib/quorate"))
        join = "quorate setup join club.invitation --name $NAME --address $NAME.example.org:9000"
        each(self.nodes, lambda node: node.must(f"{join} --listen-addr '[::]:9000' {endpoint}"))
        for node in self.nodes:
            send(f"{node.name}.enrolment", node, [founder])
        fingerprint = ask(founder, "setup finish *.enrolment")["fingerprint"]
        send("club.cluster", founder, self.nodes)
        said = each(self.nodes, lambda node: node.must(f"quorate setup accept club.cluster --fingerprint {fingerprint}"))
        if pays:
            for address in set(re.findall(r"(?:your gas wallet|send money to),? (0x\w+)", "".join(said))):
                self.chain.fund(address)
            founder.must(f"quorate safe create --config {CONFIG}")

    def _use_servers(self, node: Host) -> None:
        storage = f"""coordinator = "etcd"
etcd_endpoints = {json.dumps(self.etcd.endpoints)}
etcd_ca_path = "{self.authority.certificate}"
postgres_url = "{self.postgres.url}"
postgres_ca_path = "{self.authority.certificate}"
"""
        node.write(CONFIG, node.must(f"cat {CONFIG}").replace('coordinator = "pbft"\n', storage))

    def start_node(self, node: Host) -> None:
        # A node that was just killed may still hold its lock.
        node.launch("node", f"flock -w 60 /var/lib/quorate/lock true; exec quorate run --config {CONFIG}")

    def start(self) -> None:
        each(self.nodes, self.start_node)
        self.wait_until_whole()
        say(f"Four nodes are ready on {self.store}.")

    def wait_until_whole(self) -> None:
        """Waits until every node is ready, and connected to all its peers."""

        def is_whole(node: Host) -> bool:
            if (code := node.services["node"].poll()) is not None:
                raise RuntimeError(f"The node of {node.name} has ended with {code}: {node.output('node')[-600:]}")
            connected = metric(node, "peer_connected")
            assert connected == len(self.nodes) - 1, f"{node.name} is connected to {connected:.0f} peers."
            return is_ready(node)

        wait("all nodes", lambda: all(map(is_whole, self.nodes)))

    def without(self, *nodes: Host) -> list[Host]:
        return [node for node in self.nodes if node not in nodes]

    def decide(self, situation: str, voters: Sequence[Host] = ()) -> str:
        """Lets each voter vote on its own host, until all have seen the ballot confirmed. Returns its id."""
        ballot = f"ballot-{next(self._ballots)}"
        vote = f"vote {ballot} --value 42 --require-confirmed"
        began = time.monotonic()
        each(voters or self.nodes, lambda node: wait(f"a ballot ({situation})", lambda: ask(node, vote)))
        say(f"{situation}: a ballot is confirmed in {time.monotonic() - began:.1f} s.")
        return ballot

    def check_records(self) -> None:
        """Checks that nobody was accused, and that each audit record agrees with the replicated log."""

        def check(node: Host) -> None:
            wait(f"the audit record of {node.name}", lambda: metric(node, "audit_projection_lag") == 0)
            found = ask(node, "violations")
            assert not (found["violations"] or found["accusations"] or found["bans"]), f"{node.name}: {found}"
            ask(node, f"audit verify --config {CONFIG}")

        self.wait_until_whole()
        each(self.nodes, check)

    def admit_office(self, nodes: Sequence[Host]) -> None:
        """Gives the office these trustees' TLS client certificates, in contexts with their names."""
        contexts = f'current = "{nodes[0].name}"\n'
        for node in nodes:
            folder = self.office.home / node.name
            node.must(f"mkdir {folder}; cp -r /etc/quorate/{{ca.crt,clients}} {folder}")
            context = node.must("cat .config/quorate/contexts.toml").partition("]\n")[2]
            context = re.sub(r"endpoint = .*", f'endpoint = "{node.domain}:9000"', context)
            contexts += f"[contexts.{node.name}]\n{context.replace('/etc/quorate', str(folder))}"
        self.office.must("mkdir -p .config/quorate")
        self.office.write(".config/quorate/contexts.toml", contexts)
