"""The sync thread, which writes and syncs WAL batches without blocking the event loop.

Writes are executed in submission order, each with its own sync. After each write, `done` is called
on the event loop with the write's token. The queue is unbounded. The caller limits it by checking
`in_flight`, and collects new data for its next batch in the meantime.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any, Generic, Protocol, TypeVar

from services.etcd.storage.errors import StorageFailed
from services.etcd.storage.wal import Write

T = TypeVar("T")


class Loop(Protocol):
    """The part of an asyncio event loop that `Syncer` uses."""

    def call_soon_threadsafe(self, callback: Callable[..., Any], *args: Any) -> object:
        """Schedule `callback` on the event loop from another thread."""


class Syncer(Generic[T]):
    """The sync thread and its queue. On the first error it calls `failed` and stops writing."""

    def __init__(
        self,
        loop: Loop,
        done: Callable[[T, float], None],
        failed: Callable[[StorageFailed], None],
    ) -> None:
        self._loop = loop
        self._done = done
        self._failed = failed
        self._queue: SimpleQueue[tuple[Write, T] | None] = SimpleQueue()
        self._worker = threading.Thread(target=self._run, name="wal", daemon=True)
        self.in_flight = 0

    def start(self) -> None:
        """Start the thread."""
        self._worker.start()

    def submit(self, write: Write, token: T) -> None:
        """Queue a write. `done(token, seconds)` is called when the write is durable."""
        self.in_flight += 1
        self._queue.put((write, token))

    def execute_inline(self, write: Write) -> float | None:
        """Execute a write on the calling thread. No other write may be in flight.

        For a small write on a fast disk, this is cheaper than two thread wakeups.

        Returns:
            The duration in seconds, or None if the write failed.
        """
        started = time.perf_counter()
        try:
            write.execute()
        except StorageFailed as error:
            self._failed(error)
            return None
        return time.perf_counter() - started

    def stop(self) -> None:
        """Block until the queued writes are done and the thread has exited."""
        self._queue.put(None)
        if self._worker.is_alive():
            self._worker.join()

    def _run(self) -> None:
        while (job := self._queue.get()) is not None:
            write, token = job
            started = time.perf_counter()
            try:
                write.execute()
            except StorageFailed as error:
                self._post(self._failed, error)
                return
            self._post(self._finish, token, time.perf_counter() - started)

    def _post(self, callback: Callable[..., None], *args: object) -> None:
        try:
            self._loop.call_soon_threadsafe(callback, *args)
        except RuntimeError:
            return  # the loop is closed because the process is exiting

    def _finish(self, token: T, seconds: float) -> None:
        self.in_flight -= 1
        self._done(token, seconds)
