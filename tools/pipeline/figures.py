"""Compares figures with their targets."""

import operator
from dataclasses import asdict, dataclass
from typing import Any, Literal

COMPARISONS = {"at most": operator.le, "under": operator.lt, "at least": operator.ge}


@dataclass
class Figure:
    # The figure's key in the JSON output.
    name: str
    label: str
    value: float
    required: float | None = None
    aim: float | None = None
    bound: Literal["at most", "under", "at least"] = "at most"

    def meets(self, target: float | None) -> bool | None:
        return None if target is None else bool(COMPARISONS[self.bound](self.value, target))

    def as_json(self) -> dict[str, Any]:
        return {**asdict(self), "meets_required": self.meets(self.required), "meets_aim": self.meets(self.aim)}

    def __str__(self) -> str:
        targets = []
        if self.required is not None:
            targets.append(f"required {self.bound} {self.required:,g}: {'met' if self.meets(self.required) else 'MISSED'}")
        if self.aim is not None:
            targets.append(f"aim {self.aim:,g}: {'met' if self.meets(self.aim) else 'missed'}")
        decimals = 0 if self.value >= 100 or self.value == int(self.value) else 2
        return f"  {self.label:56} {self.value:9,.{decimals}f}  {'; '.join(targets)}".rstrip()
