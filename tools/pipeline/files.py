"""Writes the keys and the configuration of a cluster that uses PBFT from its first segment."""

import json
import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import ports

free_port: Callable[[], int] = ports.free_port

GENERATE_CERTS = Path(__file__).resolve().parents[2] / "certs/generate-certs.sh"


@dataclass
class Node:
    name: str
    port: int
    # The port that peers dial. It belongs to tools/delay if the nodes are distant.
    dialled_port: int
    health_port: int


def plan(count: int, is_distant: bool) -> list[Node]:
    nodes = []
    for number in range(1, count + 1):
        port = free_port()
        nodes.append(Node(f"node{number}", port, free_port() if is_distant else port, free_port()))
    return nodes


def write(binary: Path, state: Path, env: dict[str, str], nodes: list[Node], has_ledger: bool) -> None:
    """Nodes that pay on the embedded ledger share one audit record. Otherwise each node has its own."""
    keys = state / "keys"
    chain = [] if has_ledger else ["--chain", "none"]
    generate = [str(GENERATE_CERTS), "--dir", str(keys), "--nodes", str(len(nodes)), *chain]
    made = subprocess.run(generate, env={**env, "QUORATE": str(binary)}, capture_output=True, check=False, timeout=600)
    if made.returncode:
        raise RuntimeError(f"{binary} could not make the cluster's keys. {made.stderr.decode().strip()}")
    rules = subprocess.check_output([binary, "--json", "rules", "show", keys / "genesis.rules"], env=env, timeout=60)
    ledger = ""
    if has_ledger:
        (state / "shared").mkdir(0o700)
        (keys / "chain.key").touch(0o600)
        (keys / "chain.key").write_text(os.urandom(32).hex())
        ledger = f'embedded_dir = "{state}/shared"\n[chain]\nkey_path = "{keys}/chain.key"\n'
    cluster_id = json.loads(rules)["cluster_id"]
    for node in nodes:
        (state / f"{node.name}.toml").write_text(configuration(state, cluster_id, node, nodes) + ledger)
    (state / "contexts.toml").write_text('current = "node1"\n' + "".join(context(keys, node) for node in nodes))


def configuration(state: Path, cluster_id: str, node: Node, nodes: list[Node]) -> str:
    peers = [f"{peer.name}@127.0.0.1:{peer.dialled_port}" for peer in nodes if peer is not node]
    own = state / "keys" / node.name
    return f"""[node]
node_id = "{node.name}"
listen_addr = "127.0.0.1:{node.port}"
advertise_addr = "127.0.0.1:{node.dialled_port}"
health_addr = "127.0.0.1:{node.health_port}"
data_dir = "{state / node.name}"
[keys]
vote_key_path = "{own}-vote.key"
node_key_path = "{own}-node.key"
[mtls]
ca_cert_path = "{state}/keys/ca.crt"
clients_ca_path = "{own}-clients-ca.crt"
node_cert_path = "{own}.crt"
node_key_path = "{own}.key"
[network]
bootstrap_peers = {json.dumps(peers)}
[consensus]
cluster_id = "{cluster_id}"
rules_path = "{state}/keys/genesis.rules"
[storage]
coordinator = "pbft"
"""


def context(keys: Path, node: Node) -> str:
    return f"""[contexts.{node.name}]
endpoint = "127.0.0.1:{node.port}"
cacert = "{keys}/ca.crt"
cert = "{keys}/{node.name}-client.crt"
key = "{keys}/{node.name}-client.key"
"""
