"""Bookkeeping for pending proposals, linearizable reads and waits for the applied index."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from itertools import count

from services.etcd.api.errors import ErrorCode
from services.etcd.state.results import BarrierCallback, Result, ResultCallback


class Proposals:
    """Pending proposals by request ID. They share one timeout, so they expire in order."""

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        self._waiting: dict[int, tuple[ResultCallback, float]] = {}
        """The callback and the deadline of each proposal."""
        self.queued: dict[int, bytes] = {}
        """The data of the proposals that have not been passed to raft yet."""

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, request_id: int, data: bytes, done: ResultCallback, now: float) -> None:
        """Queue a proposal. `done` is called once with its result."""
        self._waiting[request_id] = (done, now + self._timeout)
        self.queued[request_id] = data

    def expect(self, request_id: int, done: ResultCallback, now: float) -> None:
        """Wait for the result of a proposal that is already in the log."""
        self._waiting[request_id] = (done, now + self._timeout)

    def resolve(self, result: Result) -> None:
        """Pass the result of an applied entry to its proposer, if that is still waiting."""
        waiting = self._waiting.pop(result.request_id, None)
        if waiting is not None:
            done = waiting[0]
            done(result)

    def expire(self, now: float, has_leader: bool, failover_window: tuple[float, float]) -> int:
        """Fail the proposals that have timed out, and return their number.

        A proposal that is still queued is discarded. If there is no leader, it fails with
        NEVER_PROPOSED. `failover_window` is the time span in which a previous leader may have lost
        proposals.
        """
        expired: list[int] = []
        for request_id, (_, deadline) in self._waiting.items():
            if deadline > now:
                break
            expired.append(request_id)
        for request_id in expired:
            _, deadline = self._waiting[request_id]
            begun = deadline - self._timeout
            if self.queued.pop(request_id, None) is not None and not has_leader:
                error_code = ErrorCode.NEVER_PROPOSED
            elif failover_window[0] < begun < failover_window[1]:
                error_code = ErrorCode.TIMEOUT_LEADER_FAIL
            else:
                error_code = ErrorCode.TIMEOUT
            self.resolve(Result(request_id, error_code=error_code))
        return len(expired)

    def refuse_all(self, error_code: ErrorCode) -> None:
        """Fail all pending proposals."""
        for request_id in list(self._waiting):
            self.resolve(Result(request_id, error_code=error_code))
        self.queued.clear()


class AppliedWaits:
    """Callbacks that wait for an index to be applied."""

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, float, BarrierCallback]] = []
        """Each row is the index, a number that breaks ties, the deadline and the callback."""
        self._order = count()

    def __len__(self) -> int:
        return len(self._heap)

    def add(self, index: int, done: BarrierCallback, deadline: float) -> None:
        """Call `done` when `index` is applied or the deadline passes."""
        heappush(self._heap, (index, next(self._order), deadline, done))

    def reached(self, applied: int) -> None:
        """Complete all waits for indexes up to `applied`."""
        heap = self._heap
        while heap and heap[0][0] <= applied:
            done = heappop(heap)[3]
            done(None)

    def expire(self, now: float, error_code: ErrorCode) -> int:
        """Fail the waits that have timed out, and return their number."""
        expired = [row for row in self._heap if row[2] <= now]
        if expired:
            self._heap = sorted(row for row in self._heap if row[2] > now)
            for row in expired:
                done = row[3]
                done(error_code)
        return len(expired)


class Reads:
    """Pending linearizable reads. Reads that arrive together share one ReadIndex request.

    `begin` returns the context for a request, and `complete` returns the readers of its response. A
    lost request is retried with a new context.
    """

    def __init__(self, run_id: int) -> None:
        self._prefix = run_id.to_bytes(8, "little")
        self._sequence = 0
        self._queued: list[tuple[BarrierCallback, float]] = []
        """The readers that wait for a request. A reader is a callback and its deadline."""
        self._in_flight: dict[bytes, tuple[float, list[tuple[BarrierCallback, float]]]] = {}
        """For the context of each request, when it was sent and its readers."""

    def __len__(self) -> int:
        return len(self._queued) + sum(len(readers) for _, readers in self._in_flight.values())

    @property
    def waiting(self) -> bool:
        """Whether any reader needs a new ReadIndex request."""
        return bool(self._queued)

    def add(self, done: BarrierCallback, deadline: float) -> None:
        """Queue a reader for the next ReadIndex request."""
        self._queued.append((done, deadline))

    def begin(self, now: float) -> bytes:
        """Assign all queued readers to a new request, and return the request's context."""
        self._sequence += 1
        context = self._prefix + self._sequence.to_bytes(8, "little")
        self._in_flight[context] = (now, self._queued)
        self._queued = []
        return context

    def complete(self, context: bytes) -> list[tuple[BarrierCallback, float]]:
        """Remove and return the readers of this request and of all earlier requests."""
        if context not in self._in_flight:
            return []
        readers: list[tuple[BarrierCallback, float]] = []
        for earlier in list(self._in_flight):
            readers += self._in_flight.pop(earlier)[1]
            if earlier == context:
                break
        return readers

    def retry(self, sent_before: float) -> int:
        """Requeue the readers of requests sent up to the given time; return the request count."""
        before = len(self._in_flight)
        for context, (when, readers) in list(self._in_flight.items()):
            if when <= sent_before:
                del self._in_flight[context]
                self._queued += readers
        return before - len(self._in_flight)

    def expire(self, now: float, error_code: ErrorCode) -> int:
        """Fail the readers that have timed out, and return their number."""
        expired = [reader for reader in self._all() if reader[1] <= now]
        if expired:
            self._queued = [reader for reader in self._queued if reader[1] > now]
            for context, (when, readers) in list(self._in_flight.items()):
                self._in_flight[context] = (when, [r for r in readers if r[1] > now])
            for done, _ in expired:
                done(error_code)
        return len(expired)

    def _all(self) -> Iterator[tuple[BarrierCallback, float]]:
        yield from self._queued
        for _, readers in self._in_flight.values():
            yield from readers


class Pipeline:
    """The leader's uncommitted batches of entries. The pipeline is full at `depth` batches."""

    def __init__(self, depth: int) -> None:
        self._depth = depth
        self._batches: deque[int] = deque()

    def add(self, last: int) -> None:
        """Record a batch. `last` is the index of its last entry."""
        self._batches.append(last)

    def full(self, committed: int) -> bool:
        """Drop the committed batches, and return whether the pipeline is still full."""
        batches = self._batches
        while batches and batches[0] <= committed:
            batches.popleft()
        return len(batches) >= self._depth

    def clear(self) -> None:
        """Forget all batches after a leader change."""
        self._batches.clear()


class Callbacks:
    """A list of callbacks for one event, which can be unregistered."""

    def __init__(self) -> None:
        self._callbacks: dict[int, Callable[[], None]] = {}
        self._order = count()

    def add(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Register a callback, and return a function that unregisters it."""
        number = next(self._order)
        self._callbacks[number] = callback

        def unregister() -> None:
            self._callbacks.pop(number, None)

        return unregister

    def run(self) -> None:
        """Call all registered callbacks."""
        callbacks = deque(self._callbacks.values())  # A copy, so that a callback may unregister.
        for callback in callbacks:
            callback()
