"""Samples the signs of strain that can explain slow ballots, from the nodes' metrics and from the kernel."""

import contextlib
import time
from dataclasses import dataclass
from pathlib import Path

import cpu
import node_metrics

# Asking every node of a large cluster would itself be a load.
MOST_NODES = 10
SCRAPE_SECONDS = 1
BUSY = "% of the cores busy"
STALL = "s of the longest stall in the last two minutes"

GAUGES = {
    "longest_stall_seconds": STALL,
    "audit_projection_lag": "revisions that the audit record lacks",
    "consensus_lag": "segments that PBFT has not delivered",
}
COUNTERS = {
    "board_revision": "revisions a second",
    "consensus_view_changes_total": "view changes a second",
    "stream_reconnects_total": "reconnections a second",
    "gossip_messages_dropped_total": "dropped frames a second",
    "rate_limited_total": "refusals by a limit a second",
}
DURATIONS = {
    "journal_commit_duration_seconds": "ms for a commit to the journal",
    "etcd_operation_duration_seconds": "ms for a call to the store of the replicated log",
    "audit_operation_duration_seconds": "ms for a call to the audit store",
    "chain_operation_duration_seconds": "ms for a call to the chain",
}


@dataclass
class Sign:
    value: float
    # The node with the highest value, if the sign is one of nodes.
    node: str | None = None


@dataclass
class Reading:
    at: float
    values: dict[str, float]


def of_node(before: Reading, now: Reading) -> dict[str, float]:
    def growth(name: str) -> float:
        return now.values[name] - before.values[name]

    found = {label: now.values[name] for name, label in GAUGES.items()}
    found |= {label: growth(name) / (now.at - before.at) for name, label in COUNTERS.items()}
    for name, label in DURATIONS.items():
        if calls := growth(f"{name}_count"):
            found[label] = 1000 * growth(f"{name}_sum") / calls
    for series, depth in now.values.items():
        if series.startswith("queue_depth{"):
            found[f"items in the queue {series.partition('=')[2].rstrip('}')}"] = depth
    return found


def machine_seconds(state: Path) -> dict[str, float]:
    """How the cores have spent their time so far. See proc_stat(5)."""
    times = [int(ticks) / cpu.TICKS_PER_SECOND for ticks in Path("/proc/stat").read_text().split()[1:9]]
    _, _, _, idle, disk, _, _, stolen = times
    busy = sum(times) - idle - disk - stolen
    parts = {name: used for name, used in cpu.seconds(state).items() if name != "client"}
    found = {
        "all": sum(times),
        BUSY: busy,
        "% of the cores waiting for the disk": disk,
        "% of the cores taken by the hypervisor": stolen,
        "% of the cores used by the client and other programs": busy - sum(parts.values()),
    }
    for prefix, label in {"node": "the nodes", "etcd": "etcd", "postgres": "PostgreSQL"}.items():
        found[f"% of the cores used by {label}"] = sum(used for name, used in parts.items() if name.startswith(prefix))
    return found


class Strain:
    def __init__(self, state: Path, health_addresses: dict[str, str]) -> None:
        self._state = state
        self._addresses = dict(list(health_addresses.items())[:MOST_NODES])
        self._machine = machine_seconds(state)
        self._readings: dict[str, Reading] = {}

    def take(self) -> dict[str, Sign]:
        """The signs since the previous call. The first call has nothing to compare with, and returns none."""
        is_first = not self._readings
        signs = self._of_machine() | self._of_nodes()
        return {} if is_first else signs

    def _of_machine(self) -> dict[str, Sign]:
        now = machine_seconds(self._state)
        spent = {label: seconds - self._machine.get(label, 0) for label, seconds in now.items()}
        self._machine = now
        whole = spent.pop("all") or 1
        return {label: Sign(round(100 * max(seconds, 0) / whole)) for label, seconds in spent.items()}

    def _of_nodes(self) -> dict[str, Sign]:
        readings = {}
        for node, address in self._addresses.items():
            with contextlib.suppress(OSError):
                readings[node] = Reading(time.monotonic(), node_metrics.read(address, SCRAPE_SECONDS))
        signs = {f"nodes without metrics within {SCRAPE_SECONDS} s": Sign(len(self._addresses) - len(readings))}
        for node in sorted(readings.keys() & self._readings.keys()):
            for label, value in of_node(self._readings[node], readings[node]).items():
                if label not in signs or value > signs[label].value:
                    signs[label] = Sign(round(value, 2), node)
        self._readings |= readings
        return signs
