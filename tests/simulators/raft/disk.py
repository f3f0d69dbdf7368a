"""A simulated disk. Queued writes become durable in order, or are lost in a crash."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

from services.etcd.raft.model import Entry, HardState, Snapshot
from services.etcd.raft.storage import MemoryStorage


@dataclass(frozen=True, slots=True)
class Write:
    """The data to persist for one `Ready` or one STORAGE_APPEND message."""

    entries: Sequence[Entry]
    state: HardState | None
    snapshot: Snapshot | None
    sync: bool


class Disk:
    """A host's disk. The node reads `storage`, which holds only durable data after `crash`."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.storage = MemoryStorage()
        if snapshot:
            self.storage.apply_snapshot(snapshot)
        self._queue: deque[Write] = deque()
        self._unsynced: HardState | None = None

    def holds(self, index: int, term: int) -> bool:
        """Return whether the entry, or a snapshot that covers it, is durable."""
        if index < self.storage.first_index():
            return True
        return index <= self.storage.last_index() and self.storage.term(index) == term

    def submit(self, write: Write) -> None:
        """Queue a write."""
        self._queue.append(write)

    def complete(self) -> Write:
        """Perform the oldest queued write and return it. It is durable if its `sync` is set."""
        write = self._queue.popleft()
        self._perform(write)
        return write

    def _perform(self, write: Write) -> None:
        if write.snapshot:
            self.storage.apply_snapshot(write.snapshot)
        self.storage.append(write.entries)
        self._unsynced = write.state or self._unsynced
        if write.sync:
            self._sync()

    def _sync(self) -> None:
        if self._unsynced:
            self.storage.set_hard_state(self._unsynced)
            self._unsynced = None

    def crash(self, random: Random) -> None:
        """Simulate a crash. A random prefix of the queued writes survives; the next may be torn."""
        if random.random() < 0.5:
            self._sync()
        self._unsynced = None
        for _ in range(random.randrange(len(self._queue) + 1)):
            self._perform(self._queue.popleft())
            self._sync()
        if self._queue and not self._queue[0].snapshot:
            torn = self._queue[0].entries
            self.storage.append(torn[: random.randrange(len(torn) + 1)])
        self._queue.clear()
