"""Bounded waits, and work that runs side by side."""

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

# This is far more than any step needs, because the scenarios share a machine that may be busy.
PATIENCE = 180
BEGAN = time.monotonic()


def say(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:5.0f} s  {text}\n", end="", flush=True)


def wait[Result](what: str, look: Callable[[], Result | None], seconds: float = PATIENCE) -> Result:
    """Returns the first true result of `look`. A failed assertion in it counts as "not yet"."""
    deadline = time.monotonic() + seconds
    pause = 0.1
    while True:
        is_last_look = time.monotonic() >= deadline
        reason = ""
        try:
            if result := look():
                return result
        except AssertionError as error:
            reason = str(error)
        assert not is_last_look, f"The wait for {what} timed out after {seconds:.0f} s. {reason}"
        time.sleep(max(0, min(pause, deadline - time.monotonic())))
        pause = min(pause * 1.5, 2)


def each[Item, Result](items: Sequence[Item], work: Callable[[Item], Result]) -> list[Result]:
    with ThreadPoolExecutor(max(1, len(items))) as pool:
        return list(pool.map(work, items))
