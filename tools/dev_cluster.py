"""Runs `quorate dev` in a temporary directory, for the benchmarks."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# How long a cluster may take to start, in seconds.
PATIENCE = 300


@dataclass
class Cluster:
    """A running cluster, whose nodes are all in the process `pid`."""

    quorate: Path
    directory: Path
    env: dict[str, str]
    pid: int

    def ask(self, *words: object) -> Any:
        """Runs a command against the cluster, and returns its JSON output."""
        command = [str(word) for word in (self.quorate, "--json", *words)]
        return json.loads(subprocess.run(command, env=self.env, check=True, stdout=subprocess.PIPE, timeout=7200).stdout)


@contextlib.contextmanager
def running(quorate: Path, *flags: object) -> Iterator[Cluster]:
    """Starts a cluster with these flags, and stops it afterwards."""
    with tempfile.TemporaryDirectory() as directory:
        state = Path(directory)
        env = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_") or "TOOLS" in name}
        env.update(QUORATE_DEV_DIR=str(state / "dev"), QUORATE_CONFIG=str(state / "contexts.toml"))
        ready = state / "ready.json"
        start = [str(word) for word in (quorate.resolve(), "dev", *flags, "--base-port", 0, "--ready-file", ready)]
        with (state / "log").open("w") as log, subprocess.Popen(start, env=env, stdout=log, stderr=log) as dev:
            try:
                until = time.monotonic() + PATIENCE
                while not ready.exists():
                    if dev.poll() is not None or time.monotonic() > until:
                        sys.exit(f"The cluster did not start:\n{(state / 'log').read_text()}")
                    time.sleep(0.1)
                yield Cluster(quorate.resolve(), state, env, dev.pid)
            except subprocess.SubprocessError as error:
                sys.exit(str(error))
            finally:
                dev.terminate()
