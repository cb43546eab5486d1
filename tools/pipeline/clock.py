"""Controls the clock that the nodes and their client share through slow_clock.c."""

import mmap
import struct
import subprocess
import time
from pathlib import Path

SOURCE = Path(__file__).resolve().parent / "slow_clock.c"
NEVER = 2**63 - 1
# The change is announced so early that no process sees the clock step back.
NOTICE_NS = 200_000_000


class Clock:
    """Runs in real time until `slow_down`. It never speeds up again, because sleeping threads would wake late."""

    def __init__(self, directory: Path, slowdown: int) -> None:
        self.slowdown = slowdown
        # What a process needs to use this clock. A run in real time preloads nothing.
        self.env: dict[str, str] = {}
        self._slow_from = NEVER
        self._file = directory / "clock"
        self._file.write_bytes(struct.pack("3q", NEVER, slowdown, time.time_ns() - time.monotonic_ns()))
        if slowdown > 1:
            library = directory / "slow_clock.so"
            subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, SOURCE, "-ldl"], check=True, timeout=120)
            self.env = {"LD_PRELOAD": str(library), "SLOW_CLOCK": str(self._file)}

    def slow_down(self) -> None:
        with self._file.open("r+b") as file, mmap.mmap(file.fileno(), 0) as shared:
            self._slow_from = min(self._slow_from, time.monotonic_ns() + NOTICE_NS)
            # This stores the whole word at once, so that no process reads half of it.
            memoryview(shared).cast("q")[0] = self._slow_from
        time.sleep(NOTICE_NS / 1e9)

    def now(self) -> float:
        """The cluster's monotonic time in seconds."""
        real = time.monotonic_ns()
        slowed = max(real - self._slow_from, 0)
        return (real - slowed + slowed / self.slowdown) / 1e9
