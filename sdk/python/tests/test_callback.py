"""Forged questions and batches. In test_cluster.py, a real node asks and accepts the answer."""

import json
from dataclasses import fields
from datetime import UTC, datetime, timedelta

import pytest
from standardwebhooks.webhooks import Webhook

from quorate.callback import Call, Callback, CallbackError, Request


@pytest.mark.parametrize(
    ("secret", "age", "cause"),
    [("whsec_BBBB", 0, "signature"), ("whsec_AAAA", 600, "too old"), ("whsec_AAAA", 0, "type")],
)
def test_a_bad_question_is_refused(secret: str, age: int, cause: str) -> None:
    time, body = datetime.now(UTC) - timedelta(seconds=age), b'{"type": "ballot.failed"}'
    headers = {
        "Webhook-Id": "1",
        "Webhook-Timestamp": str(int(time.timestamp())),
        "Webhook-Signature": Webhook(secret).sign("1", time, body),
    }
    with pytest.raises(CallbackError, match=cause):
        Callback("whsec_AAAA\n").read(headers, body)


def read(**optional: object) -> Request:
    """Reads a question with the 14 fields that every node sends, and these further fields."""
    data = {**{it.name: "" for it in fields(Request)[:14]}, **optional}
    time, body = datetime.now(UTC), json.dumps({"type": "request.review", "data": data})
    headers = {
        "Webhook-Id": "1",
        "Webhook-Timestamp": str(int(time.timestamp())),
        "Webhook-Signature": Webhook("whsec_AAAA").sign("1", time, body),
    }
    return Callback("whsec_AAAA").read(headers, body.encode()).request


def test_a_batch_has_its_calls() -> None:
    call = {it.name: it.name for it in fields(Call)}
    assert read(calls=[call]).calls == [Call(**call)]


def test_chain_memo_and_decisive_warnings_are_optional() -> None:
    old, new = read(), read(chain_memo="104729", decisive_warnings=["SIMILAR_ID"], unknown=1)
    assert (old.chain_memo, old.decisive_warnings) == ("", [])
    assert (new.chain_memo, new.decisive_warnings) == ("104729", ["SIMILAR_ID"])
