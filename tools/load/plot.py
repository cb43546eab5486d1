"""Draws latency, memory and disk usage over time as one SVG image."""

import math
from collections.abc import Iterator, Sequence
from statistics import median
from typing import Any

from load.samples import Sample

Lines = dict[str, Sequence[tuple[float, float | None]]]
COLOURS = ("#0072b2", "#d55e00", "#009e73")
LEFT, WIDTH, HEIGHT, PANEL = 60, 640, 110, 170
MOST_POINTS = 180


def step_for(most: float, ticks: int) -> float:
    """The smallest round step that reaches `most` within so many ticks."""
    power = 10.0 ** math.floor(math.log10(most / ticks))
    return next(power * it for it in (1, 2, 5, 10, 20) if power * it * ticks >= most)


def text(x: float, y: float, words: str, anchor: str = "start", colour: str = "#333") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{colour}">{words}</text>'


def panel(top: int, title: str, lines: Lines, seconds: float) -> Iterator[str]:
    most = max(value or 1 for line in lines.values() for _, value in line)
    step, bottom = step_for(most, 5), top + HEIGHT
    ticks = math.ceil(most / step)
    yield text(LEFT, top - 10, title)
    for tick in range(ticks + 1):
        y = bottom - HEIGHT * tick / ticks
        yield f'<path d="M{LEFT} {y:.0f}h{WIDTH}" stroke="#ddd"/>' + text(LEFT - 6, y + 4, f"{tick * step:,g}", "end")
    unit, length = ("h", 3600) if seconds > 10_800 else ("min", 60) if seconds > 270 else ("s", 1)
    every = step_for(seconds / length, 8)
    for tick in range(int(seconds / length / every) + 1):
        yield text(LEFT + WIDTH * tick * every * length / seconds, bottom + 17, f"{tick * every:g} {unit}", "middle")
    for index, (name, line) in enumerate(lines.items()):
        path, is_joined, group = "", False, math.ceil(len(line) / MOST_POINTS)
        for at in range(0, len(line), group):
            # Thinning keeps the peaks. An interval without ballots leaves a gap.
            second, value = max(line[at : at + group], key=lambda it: it[1] or 0)
            if value is not None:
                point = f"{LEFT + WIDTH * second / seconds:.0f} {bottom - HEIGHT * value / ticks / step:.1f}"
                path += f"L{point}" if is_joined else f"M{point}h1"
            is_joined = value is not None
        yield f'<path d="{path}" fill="none" stroke="{COLOURS[index]}" stroke-width="1.5" stroke-linecap="round"/>'
        yield text(LEFT + WIDTH - 100 * (len(lines) - 1 - index), top - 10, name, "end", COLOURS[index])


def svg(title: str, timeline: list[dict[str, Any]], samples: list[Sample]) -> str:
    memory = [(it.second, list(it.memory_mb.values()) or [0.0]) for it in samples]
    panels: dict[str, Lines] = {
        "Latency (ms)": {rank: [(it["from_second"], it[f"{rank}_ms"]) for it in timeline] for rank in ("p99", "p50")},
        "Resident memory (MB)": {
            "largest node": [(second, max(sizes)) for second, sizes in memory],
            "median node": [(second, median(sizes)) for second, sizes in memory],
        },
        "Disk (MB)": {part: [(it.second, it.disk_mb[part]) for it in samples] for part in samples[0].disk_mb},
    }
    size = f'width="{LEFT + WIDTH + 30}" height="{30 + PANEL * len(panels)}"'
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12">',
        f'<rect {size} fill="#fff"/><g font-weight="bold">{text(LEFT, 22, title)}</g>',
    ]
    for index, (name, lines) in enumerate(panels.items()):
        parts += panel(60 + PANEL * index, name, lines, max(samples[-1].second, timeline[-1]["from_second"], 1))
    return "\n".join([*parts, "</svg>\n"])
