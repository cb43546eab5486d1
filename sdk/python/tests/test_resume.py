"""The failures that a real cluster does not produce on demand."""

import pytest

from quorate import BoardEvent, NodeError, Reason
from quorate._resume import Backoff, Cursor
from quorate.v1.vote_service_pb2 import WatchRequest, WatchResponse


def test_a_watch_resumes_inside_a_revision() -> None:
    cursor = Cursor(WatchRequest())

    def stream(*revisions: int) -> list[bool]:
        cursor.opened([("quorate-from-revision", "7")])
        return [cursor.is_new(WatchResponse(event=BoardEvent(revision=it))) for it in revisions]

    stream()
    assert cursor.request.from_revision == 7
    assert stream(7, 7) == [True, True]
    assert stream(7) == [False]
    assert stream(7, 7, 7, 9) == [False, False, True, True]
    assert cursor.request.from_revision == 9


def test_pauses_grow_and_respect_the_node() -> None:
    backoff = Backoff(3600)
    pauses = [backoff.pause_after(NodeError("STARTING", "", retryable=True)) for _ in range(9)]
    assert pauses[0] <= 0.05
    assert 1 <= pauses[-1] <= 2
    assert backoff.pause_after(NodeError("STARTING", "", retryable=True, retry_after=9)) == 9
    with pytest.raises(NodeError, match="QUARANTINE"):
        backoff.pause_after(NodeError(Reason.QUARANTINE, "", retryable=True, retry_after=86_400))
