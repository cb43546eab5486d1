"""Puts the load and the lies on a cluster, and writes all raw output to files as it comes."""

import contextlib
import json
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any

from measured import Cluster

from load.liars import as_dev_directory
from load.samples import Sample, take
from load.strain import Strain

# A slow ballot should count as latency and not as a failure. The vote timeout is 300 s.
TIMEOUT_SECONDS = 240
PROGRESS_SECONDS = 30
LEAST_FREE_GB = 2
# The nodes work on each ballot again at its deadline. That has begun after the vote timeout and the
# allowed clock skew.
DEADLINE_SECONDS = 330
# For how long the peak is measured from then on.
SUSTAINED_SECONDS = 120


def say(words: str) -> None:
    print(words, file=sys.stderr, flush=True)


@dataclass
class Driver:
    cluster: Cluster
    raw: Path
    honest: list[str]
    # The lie of each trustee that lies.
    liars: dict[str, str]

    @contextlib.contextmanager
    def command(self, name: str, *words: object) -> Iterator[subprocess.Popen[bytes]]:
        line = [str(word) for word in (self.cluster.client, "--json", *words)]
        with (self.raw / f"{name}.json").open("w") as out, (self.raw / f"{name}.log").open("w") as log:
            process = subprocess.Popen(line, env=self.cluster.env, stdout=out, stderr=log, start_new_session=True)
        try:
            yield process
        finally:
            process.kill()
            process.wait()

    def benchmark(self, name: str, *flags: object) -> contextlib.AbstractContextManager[subprocess.Popen[bytes]]:
        return self.command(name, "benchmark", "--node", ",".join(self.honest), "--timeout", TIMEOUT_SECONDS, *flags)

    def result(self, name: str) -> dict[str, Any]:
        told: dict[str, Any] = json.loads((self.raw / f"{name}.json").read_text() or "{}")
        if not told.get("ballots"):
            why = told.get("errors") or (self.raw / f"{name}.log").read_text()[-500:]
            raise RuntimeError(f"No ballot of the {name} succeeded: {why}")
        return told

    def warm_up(self) -> None:
        with self.benchmark("warm-up", "--ballots", 4, "--in-flight", 2) as client:
            client.wait()

    def peak(self, seconds: int) -> float:
        """Divides all ballots by the whole time. Ballots end in waves, so a count within a window would be
        unreliable, and the cores are also busy during the first and the last wave."""
        in_flight = min(256, 1600 // (len(self.honest) + len(self.liars)))
        with self.benchmark("peak", "--seconds", seconds, "--in-flight", in_flight) as client:
            client.wait()
        return float(self.result("peak")["ballots_per_second"])

    def sustained_peak(self) -> float:
        """Keeps the cluster at its peak, and counts only the ballots that compete with the work at deadlines."""
        end = DEADLINE_SECONDS + SUSTAINED_SECONDS
        say(f"That takes {end} s, because the peak must include the work at the ballots' deadlines.")
        self.peak(end)
        ballots = seconds = 0
        for interval, following in pairwise(self.result("peak")["timeline"]):
            if interval["from_second"] >= DEADLINE_SECONDS and following["from_second"] <= end:
                ballots += interval["ballots"]
                seconds += following["from_second"] - interval["from_second"]
        if not ballots:
            raise RuntimeError(f"No ballot of the peak succeeded after second {DEADLINE_SECONDS}.")
        return ballots / seconds

    def load(self, rate: float, seconds: int) -> list[Sample]:
        state = self.cluster.state
        directory = as_dev_directory(self.cluster, self.honest, list(self.liars))
        strain = Strain(state, {node: self.cluster.setting(node, "health_addr") for node in self.honest})
        samples: list[Sample] = []
        lying: list[subprocess.Popen[bytes]] = []
        with contextlib.ExitStack() as stack, (self.raw / "samples.jsonl").open("w") as file:
            client = stack.enter_context(self.benchmark("load", "--rate", rate, "--seconds", seconds))
            began, next_line = time.monotonic(), PROGRESS_SECONDS
            try:
                while client.poll() is None:
                    now = take(state, time.monotonic() - began, strain)
                    samples.append(now)
                    print(json.dumps(asdict(now)), file=file, flush=True)
                    free = shutil.disk_usage(state).free / 1e9
                    if free < LEAST_FREE_GB:
                        say(f"The load ends early, because only {free:.1f} GB of the disk are free.")
                        break
                    if now.second >= next_line and now.paid is not None:
                        next_line += PROGRESS_SECONDS
                        say(
                            f"{now.second:.0f} of {seconds} s: {now.paid - (samples[0].paid or 0)} ballots, "
                            f"{len(now.memory_mb)} nodes with up to {max(now.memory_mb.values(), default=0):.0f} MB "
                            f"of memory and {now.disk_mb['largest node']:.0f} MB on disk, {free:.1f} GB free"
                        )
                    due = int(now.second / seconds * (len(self.liars) + 1))
                    for node, lie in list(self.liars.items())[len(lying) : due]:
                        say(f"{now.second:.0f} of {seconds} s: {node} lies ({lie})")
                        flags = ("--test-type", lie, "--node", node, "--data-dir", directory)
                        lying.append(stack.enter_context(self.command(lie, "test-byzantine", *flags)))
                    time.sleep(min(5, seconds / 20))
                for liar in lying:
                    liar.wait()
            except KeyboardInterrupt:
                say("The load ends early, and its results will be checked. Press Ctrl-C again to stop now.")
            finally:
                # The client finishes the ballots that have started, and then reports.
                client.send_signal(signal.SIGINT)
                client.wait()
        return samples
