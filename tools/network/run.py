"""Runs the scenarios of `make network-test` side by side, each on its own hosts. It needs root.

    PYTHONPATH=tools:tools/deploy python3 -m network.run QUORATE TOOLS [WORD...]

The words select the scenarios whose names contain one of them. NETWORK_JOBS says how many run at
once. The log output of a scenario that has failed is kept.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import machines

from network import partitions
from network.cluster import Stage

# The longest scenarios come first, so that the short ones run beside them.
SCENARIOS: dict[str, Callable[[Stage], None]] = {
    **partitions.SCENARIOS,
}
LIMIT_SECONDS = 1800


def play(name: str, root: Path) -> None:
    with ExitStack() as stack:
        SCENARIOS[name](Stage(root, stack))


def passes(name: str, work: Path) -> bool:
    """Runs a scenario in its own process. However that process ends, the scenario's hosts end with it."""
    root = work / name
    root.mkdir()
    began = time.monotonic()
    limit = ["timeout", "--foreground", "--verbose", str(LIMIT_SECONDS)]
    command = [*limit, sys.executable, "-B", "-m", "network.run", "--play", name, str(root)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        for line in process.stdout or []:
            print(f"{name:24}{line}", end="", flush=True)
    has_passed = process.returncode == 0
    verdict = "passed" if has_passed else f"FAILED, see {root}/*/*.log"
    print(f"{name:24}{time.monotonic() - began:5.0f} s  {verdict}\n", end="", flush=True)
    if has_passed:
        shutil.rmtree(root)
    return has_passed


def main(quorate: str, tools: str, *words: str) -> None:
    for word in words:
        if not any(word in name for name in SCENARIOS):
            sys.exit(f"No scenario has `{word}` in its name. The scenarios are: {', '.join(SCENARIOS)}.")
    names = [name for name in SCENARIOS if not words or any(word in name for word in words)]
    jobs = os.environ.get("NETWORK_JOBS") or "8"
    if not jobs.isdecimal() or int(jobs) == 0:
        sys.exit(f"NETWORK_JOBS is `{jobs}`, but must be a number from 1.")
    if not machines.can_isolate():
        print("The network test is skipped, because it needs root and the right to create namespaces.")
        return
    work = Path(tempfile.mkdtemp(prefix="quorate-network-", dir="/tmp"))
    # A build that runs meanwhile must not change the program of a node that restarts.
    program = Path(shutil.copy(quorate, work / "quorate"))
    postgres = subprocess.check_output(Path(__file__).parents[1] / "find-postgres", text=True).strip()
    tools = os.path.abspath(tools)
    os.environ["QUORATE_TOOLS_DIR"] = tools
    os.environ["PATH"] = f"{work}:{tools}/bin:{postgres}:{os.environ['PATH']}:/usr/sbin"
    pool = ThreadPoolExecutor(int(jobs))
    try:
        results = list(pool.map(lambda name: passes(name, work), names))
    finally:
        pool.shutdown(cancel_futures=True)
        program.unlink()
    failed = [name for name, has_passed in zip(names, results, strict=True) if not has_passed]
    print(f"network: {len(names) - len(failed)} passed, {len(failed)} failed")
    if failed:
        sys.exit(f"To repeat what failed: make network-test SCENARIO='{' '.join(failed)}'")
    work.rmdir()


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    if sys.argv[1] == "--play":
        play(sys.argv[2], Path(sys.argv[3]))
    else:
        main(*sys.argv[1:])
