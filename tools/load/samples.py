"""Samples the progress, the memory and the disk usage of a cluster. A megabyte is a million bytes."""

import contextlib
import os
import sqlite3
from dataclasses import dataclass
from pathlib import Path

import cpu

from load.strain import Sign, Strain


@dataclass
class Sample:
    second: float
    # The ledger's transactions since the cluster started, or None if the ledger was locked.
    paid: int | None
    memory_mb: dict[str, float]
    disk_mb: dict[str, float]
    strain: dict[str, Sign]


def ledger(state: Path) -> contextlib.closing[sqlite3.Connection]:
    return contextlib.closing(sqlite3.connect(f"{(state / 'shared/ledger.db').as_uri()}?mode=ro", uri=True))


def size_mb(directory: Path) -> float:
    blocks = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                blocks += os.lstat(f"{parent}/{name}").st_blocks
    return round(blocks * 512 / 1e6, 1)


def take(state: Path, second: float, strain: Strain) -> Sample:
    paid = None
    with contextlib.suppress(sqlite3.OperationalError), ledger(state) as database:
        paid = database.execute("SELECT coalesce(max(rowid), 0) FROM transactions").fetchone()[0]
    moved = state / "postgres-dir"
    disk = {
        "largest node": max(map(size_mb, state.glob("node*/data"))),
        "etcd member": size_mb(state / "etcd1/data"),
        "PostgreSQL": size_mb(Path(moved.read_text().strip()) if moved.exists() else state / "postgres"),
    }
    memory = {node: round(size / 1e6, 1) for node, size in cpu.memory(state).items()}
    return Sample(round(second, 1), paid, memory, disk, strain.take())
