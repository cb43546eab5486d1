"""Runs a real cluster for tests."""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from quorate._config import Config
from quorate._errors import ConfigError

__all__ = ["DevCluster", "dev_cluster"]

_PATIENCE = 120


@dataclass(frozen=True)
class DevCluster:
    """A running `quorate dev`, whose nodes are named node1, node2 and so on."""

    cluster_id: str
    directory: Path
    contexts: Path

    def config(self, node: str) -> Config:
        """Returns the settings for a client of this node."""
        return Config.from_context(node, self.contexts)

    def vote_key(self, node: str) -> Path:
        """Returns the file with this trustee's vote key."""
        return self.directory / node / f"{node}-vote.key"

    def control(self, *args: str) -> None:
        """Runs a subcommand of `quorate dev`, as in `control("kill", "node1")`."""
        subprocess.run(
            _dev(self.directory, *args), check=True, stdout=subprocess.DEVNULL, timeout=_PATIENCE
        )


@contextmanager
def dev_cluster(*flags: str) -> Iterator[DevCluster]:
    """Starts `quorate dev` with these flags, on free ports and in a temporary directory.

    The binary is `$QUORATE_BIN`, or else `quorate` on the path. Your contexts file is not changed.
    """
    with tempfile.TemporaryDirectory(prefix="quorate-") as home:
        data, contexts, ready, log = (
            Path(home, it) for it in ("dev", "contexts.toml", "ready.json", "log")
        )
        command = _dev(data, "--base-port", "0", "--ready-file", str(ready), *flags)
        env = {**os.environ, "QUORATE_CONFIG": str(contexts)}
        try:
            with log.open("w") as output:
                process = subprocess.Popen(command, env=env, stdout=output, stderr=output)
        except OSError as error:
            raise ConfigError(f"cannot run {command[0]}: install it or set QUORATE_BIN") from error
        try:
            deadline = time.monotonic() + _PATIENCE
            while not ready.exists():
                if process.poll() is not None or time.monotonic() > deadline:
                    raise ConfigError(f"quorate dev did not start:\n{log.read_text()}")
                time.sleep(0.05)
            yield DevCluster(json.loads(ready.read_bytes())["cluster_id"], data, contexts)
        finally:
            process.terminate()
            try:
                process.wait(_PATIENCE)
            finally:
                process.kill()


def _dev(directory: Path, *args: str) -> list[str]:
    return [os.environ.get("QUORATE_BIN", "quorate"), "dev", *args, "--data-dir", str(directory)]
