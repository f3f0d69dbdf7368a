"""Request batching and write coalescing across all connections of a server.

Calls of batched methods accumulate while sockets are read. A tick then passes each batch to its
handler and writes each connection's output once. The tick runs right after a read if the previous
read was from the same connection, since no other client is likely to add to the batch. Otherwise it
runs after the event loop has read all ready sockets. An application that responds later, for
example once a write is durable, can call `tick` after its last reply to save one loop iteration.
"""

from __future__ import annotations

import logging
from asyncio import Task
from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol

from services.lib.transport.deadlines import RESOLUTION, Deadlines
from services.lib.transport.errors import CallEnded, GrpcError, Status
from services.lib.transport.limits import Limits
from services.lib.transport.streams import Stream

log = logging.getLogger("strake.etcd.transport")

_SHORT_DELAY: Final = 0.005


class Loop(Protocol):
    """The subset of the asyncio event loop that the dispatcher uses. Tests pass a fake."""

    def time(self) -> float:
        """Return the time of a monotonic clock, in seconds."""

    def call_soon(self, callback: Callable[[], object]) -> object:
        """Schedule `callback` to run after the sockets that are ready now have been read."""

    def call_at(self, when: float, callback: Callable[[], object]) -> object:
        """Schedule `callback` to run at the time `when`."""

    def create_task(self, coro: Coroutine[Any, Any, None]) -> Task[None]:
        """Run a coroutine as a task."""

    def create_future(self) -> Any:
        """Create a future that is attached to this loop."""


class Link(Protocol):
    """A socket with buffered output."""

    def flush(self) -> None:
        """Write the pending output."""


class Dispatcher:
    """The scheduler of batches, writes, handler tasks and deadlines. A server has one."""

    def __init__(self, loop: Loop, limits: Limits | None = None) -> None:
        self.loop = loop
        self.limits = limits or Limits()
        self.now = loop.time()
        """The time of the most recent read."""
        self.deadlines = Deadlines()
        self.bytes_in = 0
        self.bytes_out = 0
        self._pending: list[Callable[[], None]] = []
        self._dirty: list[Link] = []
        self._scheduled = False
        self._reading = False
        self._last_link: Link | None = None
        self._sweep_scheduled = False
        self._tasks: set[Task[None]] = set()
        self._delayed: list[Callable[[], None]] = []

    # --- ticks

    def read(self, link: Link, receive: Callable[[bytes, float], None], data: bytes) -> None:
        """Pass received bytes to a connection, then run or schedule a tick."""
        self.bytes_in += len(data)
        self._reading = True
        try:
            self.now = self.loop.time()
            receive(data, self.now)
        finally:
            self._reading = False
        if self._pending or self._dirty:
            if link is self._last_link:
                self.tick()
            else:
                self._schedule_tick()
        self._last_link = link

    def mark_dirty(self, link: Link) -> None:
        """Schedule a flush of a connection that has pending output."""
        self._dirty.append(link)
        self._schedule_tick()

    def schedule(self, run: Callable[[], None]) -> None:
        """Schedule a batch to run in the next tick. A batch calls this on its first call."""
        self._pending.append(run)
        self._schedule_tick()

    def call_shortly(self, callback: Callable[[], None]) -> None:
        """Run `callback` within `_SHORT_DELAY` seconds. All such callbacks share one timer."""
        if not self._delayed:
            self.loop.call_at(self.loop.time() + _SHORT_DELAY, self._run_delayed)
        self._delayed.append(callback)

    def _run_delayed(self) -> None:
        callbacks, self._delayed = self._delayed, []
        for callback in callbacks:
            callback()

    def tick(self) -> None:
        """Run all waiting batches, then write every connection's output."""
        self._scheduled = False
        while self._pending:
            self._pending.pop(0)()
        dirty, self._dirty = self._dirty, []
        for link in dirty:
            link.flush()

    def _schedule_tick(self) -> None:
        # During a read, `read` itself runs or schedules the tick when it ends.
        if not self._scheduled and not self._reading:
            self._scheduled = True
            self.loop.call_soon(self.tick)

    # --- tasks and deadlines

    def spawn(self, coro: Coroutine[Any, Any, None], done: Callable[[Task[None]], None]) -> Any:
        """Run a handler as a task, and call `done` when the task ends."""
        task = self.loop.create_task(coro)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(done)
        return task

    @property
    def running(self) -> int:
        """The number of handler tasks that are still running."""
        return len(self._tasks)

    def watch_deadline(self, call: Stream, at: float) -> None:
        """Call `call.expired` at the loop time `at`, unless the call ends earlier."""
        self.deadlines.add(call, at)
        if not self._sweep_scheduled:
            self._sweep_scheduled = True
            self.loop.call_at(self.loop.time() + RESOLUTION, self._sweep)

    def _sweep(self) -> None:
        now = self.loop.time()
        for call in self.deadlines.expired(now):
            call.expired()
        self._sweep_scheduled = bool(self.deadlines)
        if self._sweep_scheduled:
            self.loop.call_at(now + RESOLUTION, self._sweep)


def handler_error(task: Task[None]) -> GrpcError | None:
    """Return the error to send to the client for a finished handler task.

    Return None if the handler succeeded, or if it stopped because the call had already ended. An
    exception other than `GrpcError` is a bug: its traceback is logged, and the client gets only
    "internal error".
    """
    if task.cancelled():
        return GrpcError(Status.CANCELLED, "context canceled")
    error = task.exception()
    if error is None or isinstance(error, CallEnded):
        return None
    if isinstance(error, GrpcError):
        return error
    log.error("a handler failed", exc_info=error)
    return GrpcError(Status.UNKNOWN, "internal error")
