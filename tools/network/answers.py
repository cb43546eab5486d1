"""Records what commands say of each payment, and compares that with the payee's balance."""

from dataclasses import dataclass
from typing import Any

from network.cluster import first_json
from network.hosts import Host


@dataclass(frozen=True)
class Answer:
    invoice: str
    source: str
    is_of_stop: bool
    # Both are empty if the command gave no prospect.
    kind: str
    refund: str

    def error(self, is_paid: bool) -> str:
        """Why this answer was wrong, or an empty text. Nobody in these scenarios revives a payment."""
        if not self.kind:
            return "did not say whether it will be paid"
        if self.kind == "PAID":
            return "" if is_paid else "said PAID, but the payee has nothing"
        if is_paid and (self.kind == "NEVER" or (self.is_of_stop and self.kind == "NOT_NOW")):
            return f"said {self.kind}, but it was paid"
        if is_paid and self.refund == "SAFE":
            return "called a refund safe, but it was paid"
        return ""


class Answers:
    def __init__(self) -> None:
        self.all: list[Answer] = []

    def run(self, node: Host, command: str, invoice: str) -> tuple[int, str]:
        """Runs `status` or a stop, which may fail, and records its answer. Returns its exit code and output."""
        code, said = node.run(f"quorate --json {command} {invoice}")
        try:
            answer = first_json(said)
        except AssertionError:
            answer = {}
        outcome: Any = (answer.get("results") or [answer])[0].get("outcome") or {}
        prospect = outcome.get("prospect") or {}
        if prospect or code == 0:
            source = f"`{command}` at {node.name}"
            kind, refund = prospect.get("kind", ""), prospect.get("refund", "")
            self.all.append(Answer(invoice, source, command != "status", kind, refund))
        return code, said

    def errors(self, invoice: str, is_paid: bool) -> list[str]:
        own = [answer for answer in self.all if answer.invoice == invoice]
        return sorted({f"{invoice}: {answer.source} {error}." for answer in own if (error := answer.error(is_paid))})
