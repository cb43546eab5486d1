"""Reads how much CPU time and memory the processes of a cluster of tools/cluster have used. Linux only."""

import contextlib
import os
import time
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
NICE = 10


def of_process(pid: int) -> float:
    """The CPU seconds that one process has used so far."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    return sum(map(int, fields[11:13])) / TICKS_PER_SECOND


def of_threads(pid: int) -> dict[int, float]:
    """The CPU seconds that each running thread of a process has used so far, by the thread's id."""
    found = {}
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):
            # This file counts nanoseconds. The ticks in `stat` are too coarse for short intervals.
            found[int(thread.name)] = int((thread / "schedstat").read_text().split()[0]) / 1e9
    return found


def seconds(state: Path) -> dict[str, float]:
    """The CPU seconds of each part so far. PostgreSQL's figure includes its child processes."""
    parts = {int(file.read_text().split()[0]): file.name for file in sorted((state / "run").iterdir())}
    used = dict.fromkeys(parts.values(), 0.0)
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            # The fields after the process's name, which may contain spaces. See proc_pid_stat(5).
            fields = stat.read_text().rpartition(") ")[2].split()
        except OSError:
            continue
        part = parts.get(int(stat.parent.name)) or parts.get(int(fields[1]))
        if part:
            used[part] += sum(map(int, fields[11:15])) / TICKS_PER_SECOND
    own = os.times()
    return {**used, "client": own.children_user + own.children_system}


def ms_per_ballot(state: Path, before: dict[str, float], ballots: int) -> dict[str, float]:
    """What each part has used since `before`, in milliseconds for each ballot."""
    return {part: (used - before[part]) * 1000 / ballots for part, used in seconds(state).items()}


def memory(state: Path, field: str = "VmRSS") -> dict[str, int]:
    """The resident bytes of each node that is running. With "VmHWM", the most that it has had so far."""
    found = {}
    for file in (state / "run").glob("node*"):
        try:
            status = Path(f"/proc/{file.read_text().split()[0]}/status").read_text()
        except OSError:
            continue
        # A process that has ended, but has not been reaped, lacks the field.
        if rest := status.partition(f"{field}:")[2]:
            found[file.name] = int(rest.split()[0]) * 1024
    return found


def peak_mib(state: Path) -> int:
    """The most resident memory that any running node has had so far."""
    return max(memory(state, "VmHWM").values()) >> 20


def favour_servers(state: Path) -> None:
    """Lowers the nodes' priority. With an equal share of busy cores, the etcd of fifty nodes loses its leader."""
    for file in (state / "run").glob("node*"):
        process = Path("/proc", file.read_text().split()[0])
        for thread in (process / "task").iterdir():
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.setpriority(os.PRIO_PROCESS, int(thread.name), NICE)
        # Most kernels first share the time among sessions, and allow ten such changes a second.
        with contextlib.suppress(OSError):
            (process / "autogroup").write_text(str(NICE))
        time.sleep(0.11)
