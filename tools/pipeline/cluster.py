"""Runs node processes on loopback, and puts load on them. Seconds are those of the cluster's clock."""

import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import node_metrics
from load.drive import TIMEOUT_SECONDS, say

from pipeline import files
from pipeline.clock import Clock
from pipeline.files import Node

DELAY = Path(__file__).resolve().parent.parent / "delay"
START_SECONDS = 180
# These three are real seconds.
POLL_SECONDS = 0.5
PROGRESS_SECONDS = 15
SCRAPE_SECONDS = 60


@dataclass
class Settings:
    nodes: int
    slowdown: int = 1
    # A scenario leaves at 0 what it does not use, or what it works out itself.
    rate: float = 0
    seconds: int = 0
    ballots: int = 0
    delay_ms: int = 0
    on_one_core: bool = False
    has_ledger: bool = True


class Cluster:
    def __init__(self, binary: Path, state: Path, settings: Settings) -> None:
        self.binary = binary
        self.state = state
        self.settings = settings
        self.clock = Clock(state, settings.slowdown)
        self.nodes = files.plan(settings.nodes, settings.delay_ms > 0)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        # The caller's own settings and contexts must not reach this cluster.
        self._env = {"PATH": os.environ["PATH"], "HOME": str(state), "QUORATE_CONFIG": str(state / "contexts.toml")}
        files.write(binary, state, self._env, self.nodes, settings.has_ledger)
        (state / "run").mkdir()

    def close(self) -> None:
        """Ends all processes. A second Ctrl-C waits until that is done."""
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        for process in self.processes.values():
            process.kill()
        for process in self.processes.values():
            process.wait()
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _launch(self, name: str, env: dict[str, str], *words: object) -> None:
        with (self.state / f"{name}.log").open("w") as log:
            self.processes[name] = subprocess.Popen(
                [str(word) for word in words], env=self._env | env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        # cpu.py finds the processes there.
        (self.state / "run" / name).write_text(str(self.processes[name].pid))

    def _last_output(self, name: str) -> str:
        return (self.state / f"{name}.log").read_text(errors="replace")[-500:].strip()

    def wait(self, what: str, seconds: float, is_done: Callable[[], bool], detail: Callable[[], str] = str) -> None:
        """Shows progress while it waits. It fails after `seconds`, or as soon as a process has ended."""
        began = self.clock.now()
        last_line = time.monotonic()
        while not is_done():
            for name, process in self.processes.items():
                if process.poll() is not None:
                    raise RuntimeError(f"{name} ended with status {process.returncode}: {self._last_output(name)}")
            waited = self.clock.now() - began
            if waited > seconds:
                raise RuntimeError(f"The wait for {what} timed out after {seconds:.0f} s. {detail()}")
            if time.monotonic() - last_line >= PROGRESS_SECONDS:
                last_line = time.monotonic()
                say(f"  Waiting for {what}, so far for {waited:.0f} s of the cluster's clock. {detail()}")
            time.sleep(POLL_SECONDS)

    def idle(self, seconds: float) -> None:
        end = self.clock.now() + seconds
        self.wait(f"{seconds:g} s without load", seconds + SCRAPE_SECONDS, lambda: self.clock.now() >= end)

    def slow_down(self) -> None:
        self.clock.slow_down()
        if "delay" in self.processes:
            self.processes["delay"].send_signal(signal.SIGUSR1)

    def _start_delay(self) -> None:
        def is_listening() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.nodes[-1].dialled_port)) == 0

        routes = [f"{node.dialled_port}:{node.port}" for node in self.nodes]
        flags = ("--slowdown", self.clock.slowdown, self.settings.delay_ms)
        self._launch("delay", {}, sys.executable, DELAY, *flags, *routes)
        self.wait("tools/delay", START_SECONDS, is_listening)

    def start(self) -> float:
        """Starts all nodes at once. Returns the seconds until each was in service and connected to all its peers."""
        if self.settings.delay_ms:
            self._start_delay()
        say(f"  Starting {len(self.nodes)} nodes.")
        began = self.clock.now()
        pinned = ("taskset", "--cpu-list", max(os.sched_getaffinity(0))) if self.settings.on_one_core else ()
        for node in self.nodes:
            config = self.state / f"{node.name}.toml"
            self._launch(node.name, self.clock.env, *pinned, self.binary, "run", "--config", config)
        starting = list(self.nodes)
        lack = ""

        def have_started() -> bool:
            # Only one node is asked repeatedly, because its answers take CPU time from the start.
            nonlocal lack
            while starting and not (lack := self._lack_of(starting[0])):
                starting.pop(0)
            return not starting

        self.wait("the start", START_SECONDS, have_started, lambda: lack)
        return self.clock.now() - began

    def _lack_of(self, node: Node) -> str:
        """Why a node does not count as started. It is empty if the node has started."""
        try:
            metrics = self.metrics(node)
        except OSError:
            return f"{node.name} does not answer."
        if metrics["peer_connected"] < len(self.nodes) - 1:
            return f"{node.name} is connected to {metrics['peer_connected']:.0f} peers."
        return "" if metrics["in_service"] else f"{node.name} is not in service."

    def metrics(self, node: Node) -> dict[str, float]:
        return node_metrics.read(f"127.0.0.1:{node.health_port}", SCRAPE_SECONDS)

    def of_each_node(self, metric: str) -> list[float]:
        return [self.metrics(node)[metric] for node in self.nodes]

    def load(
        self, what: str, seconds: float, *flags: object, meanwhile: Callable[[], None] = lambda: None
    ) -> dict[str, Any]:
        """Returns the report of `quorate benchmark`, which may take `seconds` to start its ballots."""
        say(f"  Running {what}: quorate benchmark {' '.join(map(str, flags))}")
        command = [str(word) for word in (self.binary, "--json", "benchmark", "--timeout", TIMEOUT_SECONDS, *flags)]
        report = self.state / "client.json"
        with report.open("w") as out, (self.state / "client.log").open("w") as log:
            client = subprocess.Popen(command, env=self._env | self.clock.env, stdout=out, stderr=log)

        def has_ended() -> bool:
            meanwhile()
            return client.poll() is not None

        try:
            self.wait(what, seconds + TIMEOUT_SECONDS + 30, has_ended)
        finally:
            client.kill()
            client.wait()
        told: dict[str, Any] = json.loads(report.read_text() or "{}")
        if not told.get("ballots"):
            raise RuntimeError(f"No ballot of {what} succeeded: {told.get('errors') or self._last_output('client')}")
        return told
