"""Decides how to go on after a failure. There is no I/O here, so both clients share it."""

import random
import time
from collections.abc import Iterable, Mapping

from quorate._errors import InputError, NodeError, Reason
from quorate._messages import Vote, submit_request
from quorate._status import from_status
from quorate.v1 import vote_service_pb2 as api

_FIRST_PAUSE = 0.05
_LONGEST_PAUSE = 2.0

# A node works on 1,024 votes of a stream at once.
_BATCH = 1_000


class Backoff:
    """The growing pauses between the attempts of one operation."""

    def __init__(self, timeout: float) -> None:
        if not timeout > 0:
            raise InputError(f"the timeout must be positive, not {timeout}")
        self._deadline = time.monotonic() + timeout
        self._pause = _FIRST_PAUSE

    def attempt_timeout(self) -> float:
        return min(self._deadline - time.monotonic(), 30.0)

    def reset(self) -> None:
        self._pause = _FIRST_PAUSE

    def pause_after(self, error: NodeError) -> float:
        """Returns the seconds to wait, or raises the error if another attempt is pointless."""
        pause = max(error.retry_after, self._pause * random.uniform(0.5, 1))
        if not error.retryable or time.monotonic() + pause >= self._deadline:
            raise error from None
        self._pause = min(2 * self._pause, _LONGEST_PAUSE)
        return pause


def waited_since(began: float) -> tuple[tuple[str, str]]:
    """The metadata that keeps a repeated approval from ending a stop made after `began`."""
    return (("quorate-queued-ms", str(int((time.monotonic() - began) * 1_000))),)


class Cursor:
    """The position of a watch.

    A stream can break between two events of one revision. The next stream therefore starts at that
    same revision, and the events that were already delivered are skipped.
    """

    def __init__(self, request: api.WatchRequest) -> None:
        self.request = request
        self._delivered = self._received = 0

    def opened(self, headers: Iterable[tuple[str, str | bytes]] | None) -> None:
        self._received = 0
        for key, value in headers or ():
            if key == "quorate-from-revision":
                self.request.from_revision = int(value)

    def is_new(self, response: api.WatchResponse) -> bool:
        if not response.HasField("event"):
            return False
        if response.event.revision != self.request.from_revision:
            self.request.from_revision = response.event.revision
            self._delivered = self._received = 0
        self._received += 1
        if self._received <= self._delivered:
            return False
        self._delivered = self._received
        return True

    def ended(self) -> None:
        if not self.request.past_only:
            raise _ended_early()


class Batches:
    """Sends votes in batches, and remembers which votes of the batch have no final result yet."""

    def __init__(self, votes: Mapping[str, Vote]) -> None:
        self._requests = [submit_request(tx_id, vote, "recorded") for tx_id, vote in votes.items()]
        self._results: dict[int, api.Ballot | NodeError] = {}
        self._batch = range(0)
        self._error = _ended_early()

    def advance(self) -> bool:
        self._batch = range(self._batch.stop, len(self._requests))[:_BATCH]
        return bool(self._batch)

    def pending(self) -> list[api.SubmitStreamRequest]:
        return [
            api.SubmitStreamRequest(id=i, submit=self._requests[i])
            for i in self._batch
            if i not in self._results
        ]

    def record(self, response: api.SubmitStreamResponse) -> None:
        if response.HasField("submitted"):
            self._results[response.id] = response.submitted.ballot
            return
        error = from_status(response.error.code, response.error.message, response.error.details)
        if error.retryable:
            self._error = error
        else:
            self._results[response.id] = error

    def ended(self) -> None:
        if any(i not in self._results for i in self._batch):
            raise self._error

    def give_up(self, error: NodeError) -> None:
        self._error = error

    def results(self) -> dict[str, api.Ballot | NodeError]:
        return {
            request.tx_id: self._results.get(i, self._error)
            for i, request in enumerate(self._requests)
        }


def _ended_early() -> NodeError:
    return NodeError(Reason.NODE_UNREACHABLE, "the stream ended early", retryable=True)
