"""Finds the times at which the p99 latency missed its aim, and what was unusual then."""

from dataclasses import dataclass, field
from itertools import groupby, pairwise
from statistics import median
from typing import Any

from load.samples import Sample
from load.strain import BUSY, STALL, Sign

# A sign is unusual if it is so many times its median outside the spikes.
UNUSUAL = 2
# These can matter without doubling: the cores are often half busy, and a stall shows long after its spike.
ALWAYS_SHOWN = (BUSY, STALL)


@dataclass
class Spike:
    # When the slow ballots ended, counted from the start of the load.
    from_second: int
    to_second: int
    p99_ms: float
    signs: list[str] = field(default_factory=list)

    def overlaps(self, start: float, end: float) -> bool:
        """The cause may be as early as the start of the slow ballots."""
        return end >= self.from_second - self.p99_ms / 1000 and start < self.to_second


def describe(during: list[dict[str, Sign]], calm: list[dict[str, Sign]]) -> list[str]:
    lines = []
    for label in dict.fromkeys(label for signs in during for label in signs):
        highest = max((signs[label] for signs in during if label in signs), key=lambda sign: sign.value)
        others = [signs[label].value for signs in calm if label in signs]
        usual = median(others or [0])
        if label in ALWAYS_SHOWN or highest.value > UNUSUAL * usual:
            place = f" at {highest.node}" if highest.node else ""
            comparison = f" (usually {usual:,g})" if others else ""
            lines.append(f"up to {highest.value:,g} {label}{place}{comparison}")
    return lines


def find(timeline: list[dict[str, Any]], samples: list[Sample], aim_ms: float) -> list[Spike]:
    """Slow intervals form one spike, unless a fast interval is between them."""
    width = timeline[1]["from_second"] if len(timeline) > 1 else 1
    measured = [interval for interval in timeline if interval["ballots"]]
    spikes = []
    for is_slow, group in groupby(measured, key=lambda interval: interval["p99_ms"] > aim_ms):
        if is_slow:
            slow = list(group)
            p99_ms = max(interval["p99_ms"] for interval in slow)
            spikes.append(Spike(slow[0]["from_second"], slow[-1]["from_second"] + width, p99_ms))
    # A sample's signs cover the time since the previous sample.
    spans = list(pairwise(samples))
    calm = [end.strain for start, end in spans if not any(spike.overlaps(start.second, end.second) for spike in spikes)]
    for spike in spikes:
        spike.signs = describe([end.strain for start, end in spans if spike.overlaps(start.second, end.second)], calm)
    return spikes
