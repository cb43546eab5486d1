"""Starts a cluster of tools/cluster for a benchmark, puts load on it, and removes it again. Linux only."""

import contextlib
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import cpu

CLUSTER = Path(__file__).resolve().parent / "cluster"
ETCD = "127.0.0.1:2379,127.0.0.1:2389,127.0.0.1:2399"
COUNTER_SECONDS = 10


@dataclass
class Cluster:
    state: Path
    env: dict[str, str]
    # The build that generates the load. It is the same for all clusters that are compared.
    client: Path

    def run(self, *words: object, stdin: str | None = None) -> str:
        command = [str(word) for word in words]
        return subprocess.check_output(command, env=self.env, input=stdin, text=True, timeout=900)

    def setting(self, node: str, key: str) -> str:
        """A text value from a node's configuration file."""
        return (self.state / f"keys/{node}.toml").read_text().partition(f'\n{key} = "')[2].partition('"')[0]

    def move_to_pbft(self, build: Path) -> None:
        """The nodes refuse the move until their streams are up, which takes a while over long links."""
        deadline = time.monotonic() + 60
        while True:
            try:
                self.run(build, "cluster", "move", "--to", "pbft", "--all")
                return
            except subprocess.CalledProcessError as error:
                if "PEER_AWAY" not in error.stdout or time.monotonic() > deadline:
                    raise
                time.sleep(1)

    def naive_counter(self, in_flight: int) -> float:
        """The ballots a second of a counter that signs nothing, on this cluster's etcd and PostgreSQL."""
        password = (self.state / "postgres-quorate_owner").read_text()
        port = self.env["QUORATE_CLUSTER_POSTGRES_PORT"]
        self.env["POSTGRES_URL"] = f"postgresql://quorate_owner:{password}@127.0.0.1:{port}/quorate"
        rates = json.loads(self.run(self.client.parent / "examples/baselines", ETCD, in_flight, COUNTER_SECONDS))
        return float(rates["textbook"])

    def load(self, *flags: object) -> dict[str, Any]:
        """Runs `quorate benchmark`. It adds the CPU milliseconds that each part has used for a ballot."""
        before = cpu.seconds(self.state)
        told: dict[str, Any] = json.loads(self.run(self.client, "--json", "benchmark", *flags))
        used = cpu.ms_per_ballot(self.state, before, told["ballots"])
        parts = ("node", "etcd", "postgres", "client")
        told["cpu_ms"] = {part: sum(ms for name, ms in used.items() if name.startswith(part)) for part in parts}
        told["cpu_ms"]["node"] /= told["nodes"]
        return told


def configured(state: Path, build: Path, client: Path, **settings: object) -> Cluster:
    """`settings` are variables of tools/cluster, such as SIZE for QUORATE_CLUSTER_SIZE."""
    env = {name: value for name, value in os.environ.items() if name not in ("QUORATE_ENDPOINT", "QUORATE_CONTEXT")}
    # The default port is an ephemeral one, which a connection of the previous round may still hold.
    settings = {"POSTGRES_PORT": 15432, **settings}
    env.update({f"QUORATE_CLUSTER_{name}": str(value) for name, value in settings.items()})
    env.update(QUORATE=str(build), QUORATE_CLUSTER_DIR=str(state), QUORATE_CONFIG=str(state / "contexts.toml"))
    return Cluster(state, env, client)


@contextlib.contextmanager
def running(build: Path, client: Path, pbft: bool, **settings: object) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as directory:
        cluster = configured(Path(directory, "cluster"), build, client, **settings)
        try:
            cluster.run(CLUSTER, "up")
            if pbft:
                cluster.move_to_pbft(build)
            yield cluster
        finally:
            cluster.run(CLUSTER, "wipe")
