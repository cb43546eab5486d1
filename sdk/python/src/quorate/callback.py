"""Answers the questions of a node's policy callback, in any web framework."""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from datetime import UTC, datetime
from typing import Any, Literal

from standardwebhooks.webhooks import EmptyWebhookSecretError, Webhook, WebhookVerificationError

from quorate._errors import ConfigError, QuorateError

__all__ = ["Answer", "Call", "Callback", "CallbackError", "Question", "Reply", "Request"]


class CallbackError(QuorateError):
    """The HTTP request is not a fresh question from the node. Respond with the status 401."""


@dataclass(frozen=True)
class Call:
    """One call of a batch. Its payee, asset and amount are empty unless it is a plain payment."""

    description: str
    to: str
    wei: str
    data: str
    payee: str
    payee_name: str
    asset: str
    token: str
    amount: str


@dataclass(frozen=True)
class Request:
    """The request that the node asks about. Never rely on its unverified memo."""

    cluster_id: str
    tx_id: str
    digest: str
    value: str
    description: str
    payee: str
    payee_name: str
    asset: str
    token: str
    amount: str
    unverified_memo: str
    requested_by: str
    warnings: list[str]
    signals: list[str]
    calls: list[Call] = field(default_factory=list)
    """The calls of a batch. The node asks about one only if the policy has `batches = true`."""
    chain_memo: str = ""
    """The memo sent with the payment. Compare it too: an exchange credits the account it names."""
    decisive_warnings: list[str] = field(default_factory=list)
    """The warnings that could change a decision. Older nodes send none."""


def _read_request(data: dict[str, Any]) -> Request:
    calls = [Call(*(call[it.name] for it in fields(Call))) for call in data.get("calls", [])]
    known = {it.name: data[it.name] for it in fields(Request) if it.name in data}
    known["calls"] = calls
    return Request(**known)


@dataclass(frozen=True)
class Question:
    """One authenticated question."""

    id: str
    time: datetime
    request: Request


@dataclass(frozen=True)
class Answer:
    """`hold` leaves the request to a person, and `later` makes the node ask again."""

    decision: Literal["approve", "decline", "hold", "later"]
    reason: str | None = None
    retry_after_seconds: int | None = None


@dataclass(frozen=True)
class Reply:
    """The response to send with the status 200."""

    headers: dict[str, str]
    body: bytes


class Callback:
    """Verifies questions and signs answers. `secret` is the text in the policy's `secret_path`."""

    def __init__(self, secret: str) -> None:
        try:
            self._webhook = Webhook(secret.lstrip("\ufeff").strip())
        except (EmptyWebhookSecretError, ValueError) as error:
            raise ConfigError("the secret must be whsec_ followed by base64") from error

    def read(self, headers: Mapping[str, str], body: bytes) -> Question:
        """Checks the signature and the age of the raw body, or raises `CallbackError`."""
        lower = {name.lower(): value for name, value in headers.items()}
        try:
            message = self._webhook.verify(body, lower)
            if message["type"] != "request.review":
                raise ValueError(f"its type is {message['type']}")
            request = _read_request(dict(message["data"]))
            time = datetime.fromtimestamp(int(lower["webhook-timestamp"]), UTC)
        except (WebhookVerificationError, KeyError, TypeError, ValueError) as error:
            raise CallbackError(f"the question is not valid: {error}") from error
        return Question(lower["webhook-id"], time, request)

    def reply(self, question: Question, answer: Answer) -> Reply:
        """Signs an answer, so that it is valid for this question only."""
        body = json.dumps({"digest": question.request.digest, **asdict(answer)}).encode()
        signature = self._webhook.sign(question.id, question.time, body)
        return Reply({"content-type": "application/json", "webhook-signature": signature}, body)
