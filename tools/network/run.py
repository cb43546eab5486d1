"""Runs the scenarios of `make network-test` side by side, each on its own hosts. It needs root.

    PYTHONPATH=tools:tools/deploy python3 -m network.run QUORATE TOOLS [WORD...]

The words select the scenarios whose names contain one of them. NETWORK_JOBS says how many run at
once. The log output of a scenario that has failed is kept.
"""

import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import machines

from network import chaos, diagnosis, leftovers, partitions, payments, reach, slow_links
from network.cluster import Stage

# The longest scenarios come first, so that the short ones run beside them.
SCENARIOS: dict[str, Callable[[Stage], None]] = {
    **chaos.SCENARIOS,
    **slow_links.SCENARIOS,
    **leftovers.SCENARIOS,
    **partitions.SCENARIOS,
    **diagnosis.SCENARIOS,
    **payments.SCENARIOS,
    **reach.SCENARIOS,
}
# A scenario fails after this time, to which that of the random faults is added.
LIMIT_SECONDS = 1200
SMOKE_LIMIT_SECONDS = 60


def setting(name: str, default: int) -> int:
    """Reads a variable, and passes its value on to the scenarios' processes."""
    text = os.environ[name] = os.environ.get(name) or str(default)
    if not text.isdecimal() or int(text) == 0:
        sys.exit(f"{name} is `{text}`, but must be a whole number from 1.")
    return int(text)


JOBS = setting("NETWORK_JOBS", 8)
SEED = setting("NETWORK_SEED", random.randrange(1, 10**9))
SECONDS = setting("NETWORK_SECONDS", 600)


def play(name: str, root: Path) -> None:
    with ExitStack() as stack:
        try:
            SCENARIOS[name](Stage(root, stack, SEED, SECONDS))
        except BaseException:  # noqa: BLE001
            # A normal exit would wait for the scenario's other threads.
            traceback.print_exc()
            os._exit(1)


def passes(name: str, work: Path) -> bool:
    """Runs a scenario in its own process. However that process ends, the scenario's hosts end with it."""
    root = work / name
    root.mkdir()
    began = time.monotonic()
    seconds = SMOKE_LIMIT_SECONDS if name == "smoke" else LIMIT_SECONDS + SECONDS
    limit = ["timeout", "--foreground", "--verbose", str(seconds)]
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

    def interrupt(*_: object) -> None:
        # Ctrl-C also reaches the scenarios. A repeated KeyboardInterrupt could leave the pool locked.
        program.unlink(missing_ok=True)
        os._exit(130)

    signal.signal(signal.SIGINT, interrupt)
    with ThreadPoolExecutor(JOBS) as pool:
        results = list(pool.map(lambda name: passes(name, work), names))
    program.unlink()
    failed = [name for name, has_passed in zip(names, results, strict=True) if not has_passed]
    print(f"network: {len(names) - len(failed)} passed, {len(failed)} failed")
    if failed:
        sys.exit(f"To repeat what failed: make network-test NETWORK_SEED={SEED} SCENARIO='{' '.join(failed)}'")
    work.rmdir()


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    if sys.argv[1] == "--play":
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        play(sys.argv[2], Path(sys.argv[3]))
    else:
        main(*sys.argv[1:])
