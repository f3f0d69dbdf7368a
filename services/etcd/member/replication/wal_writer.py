"""Group commit: batches raft's storage requests into WAL writes.

While the sync thread writes one batch, a second batch may wait in its queue. Later requests are
collected into a third. A change of only the commit index needs no sync, and is written with the
next batch.

The *hard state* is the term, the vote and the commit index. A *mark* is the WAL's record of a
snapshot.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from services.etcd.raft.errors import SnapshotUnavailableError
from services.etcd.raft.model import Entry, HardState, Message, Snapshot
from services.etcd.raft.storage import MemoryStorage
from services.etcd.storage.errors import StorageFailed
from services.etcd.storage.syncer import Loop, Syncer
from services.etcd.storage.wal import SnapshotMark, Wal, Write

IN_FLIGHT: Final = 2
_BATCH_BYTES: Final = 8 << 20
_INLINE_MAX_BYTES: Final = 32 << 10
"""The event loop may write batches of up to this size itself, which saves thread switches."""
_INLINE_MAX_SECONDS: Final = 0.001
_LATENCY_DECAY: Final = 1.05
"""The factor by which the best recent sync latency may grow with each sync."""


class LogStorage(MemoryStorage):
    """Raft's storage: the in-memory tail of the log, and the latest snapshot file.

    A lagging follower is sent the latest snapshot file, provided that the file includes every
    membership change and that the log continues from it. Otherwise a new snapshot is requested.
    """

    def __init__(self) -> None:
        super().__init__()
        self.file: SnapshotMark | None = None
        self._last_change = 0
        """Index of the last membership change that was applied."""
        self._snapshot_needed = False

    def snapshot(self) -> Snapshot:
        file = self.file
        if file is None or file.index < max(self._last_change, self.first_index() - 1):
            self._snapshot_needed = True
            raise SnapshotUnavailableError
        return Snapshot(b"", file.conf_state, file.index, file.term)

    def take_snapshot_request(self) -> bool:
        """Return whether raft has needed a newer snapshot since the last call."""
        needed = self._snapshot_needed
        self._snapshot_needed = False
        return needed

    def membership_changed(self, index: int) -> None:
        """Record a membership change. Snapshots before `index` are no longer sent to followers."""
        self._last_change = index

    def snapshot_saved(self, mark: SnapshotMark) -> None:
        """Use this snapshot from now on, unless a newer one was received in the meantime."""
        if self.file is None or self.file.index < mark.index:
            self.file = mark

    def start_at(self, mark: SnapshotMark) -> None:
        """Reset the log so that it starts after a snapshot."""
        self.apply_snapshot(Snapshot(b"", mark.conf_state, mark.index, mark.term))
        self.file = mark

    def truncate(self, index: int) -> None:
        """Drop the entries after `index`."""
        del self._entries[max(0, index - self._compacted_index) :]


class _Batch:
    """The append messages of one WAL write, and the callback of its snapshot mark, if any."""

    def __init__(self, messages: tuple[Message, ...], done: Callable[[], None] | None) -> None:
        self.messages = messages
        self.done = done


class WalWriter:
    """The batching WAL writer. Use it only from the event loop.

    `on_durable` is called in order with each message whose data is durable. `on_batch_done` is
    called after each batch that the sync thread completes.
    """

    def __init__(
        self,
        loop: Loop,
        wal: Wal,
        storage: LogStorage,
        on_durable: Callable[[Message], None],
        on_batch_done: Callable[[], None],
        failed: Callable[[StorageFailed], None],
    ) -> None:
        self.storage = storage
        self._wal = wal
        self._on_durable = on_durable
        self._on_batch_done = on_batch_done
        self._syncer: Syncer[_Batch] = Syncer(loop, self._done, failed)
        self._queue: deque[Message] = deque()
        self._marks: deque[tuple[SnapshotMark, Callable[[], None]]] = deque()
        self._state, _ = storage.initial_state()
        self._unwritten: HardState | None = None
        """The newest hard state, if it has yet to go into a write."""
        self._paused = False
        self._sync_due = False
        self.best_latency = _INLINE_MAX_SECONDS
        """The best recent latency of a write and sync, in seconds.

        It estimates the disk's speed without other load.
        """
        self.on_synced: Callable[[float], None] = lambda seconds: None

    def start(self) -> None:
        """Start the sync thread."""
        self._syncer.start()

    @property
    def busy(self) -> bool:
        """Whether the writer is saturated, so that another batch would have to wait."""
        return self._syncer.in_flight >= IN_FLIGHT or bool(self._queue)

    @property
    def bytes_written(self) -> int:
        """The bytes written to the WAL since startup."""
        return self._wal.bytes_written

    def enqueue(self, message: Message) -> None:
        """Queue a STORAGE_APPEND message, unless it only updates the commit index."""
        voted = (message.term, message.vote) != (self._state.term, self._state.vote)
        # A commit index must not overtake the messages that are already queued.
        if message.entries or message.responses or message.snapshot or voted or self._queue:
            self._queue.append(message)
        else:
            self._record_state(message)

    def mark(self, mark: SnapshotMark, done: Callable[[], None]) -> None:
        """Queue the mark of a local snapshot. `done` is called when the mark is durable."""
        self._marks.append((mark, done))

    def sync_commit_index(self) -> None:
        """Have the next `flush` write the commit index, even if there is nothing else to write."""
        self._sync_due = True

    @property
    def waiting(self) -> bool:
        """Whether `flush` has something to do."""
        return (self._sync_due or bool(self._queue or self._marks)) and not self._paused

    def flush(self, inline: bool = False) -> bool:
        """Submit queued work to the sync thread, up to `IN_FLIGHT` batches.

        With `inline`, a small batch may be written on the event loop if the disk has been fast.
        Return whether any batch has already completed.
        """
        completed = False
        while self.waiting and self._syncer.in_flight < IN_FLIGHT:
            completed |= self._submit(inline)
        return completed

    def pause(self) -> None:
        """Pause writing until `resume`, for example while a received snapshot is loaded."""
        self._paused = True

    def resume(self) -> None:
        """Resume writing after a received snapshot has been loaded."""
        self._paused = False

    def release(self, index: int) -> list[str]:
        return self._wal.release(index)

    def stop(self) -> None:
        """Write the pending hard state and close the WAL. Blocks for the duration of a sync."""
        if self._unwritten is not None and not self._syncer.in_flight:
            self._write_state()
        self._syncer.stop()
        self._wal.close()

    def _write_state(self) -> None:
        batch = _Batch((), None)
        self._syncer.submit(self._wal.append(state=self._unwritten), batch)

    def _submit(self, inline: bool) -> bool:
        """Submit one batch, which ends at a snapshot or at the size limit.

        Return whether the batch has already completed.
        """
        messages: list[Message] = []
        runs: list[list[Entry]] = []
        mark: SnapshotMark | None = None
        done: Callable[[], None] | None = None
        entry_bytes = 0
        must_write_state = False
        while self._queue and entry_bytes < _BATCH_BYTES:
            message = self._queue[0]
            if message.snapshot and messages:
                break
            messages.append(self._queue.popleft())
            must_write_state |= self._record_state(message)
            if message.entries:
                _extend(runs, message)
                entry_bytes += sum(len(entry.data) for entry in message.entries)
            if message.snapshot:
                snapshot = message.snapshot
                mark = SnapshotMark(
                    snapshot.index, snapshot.term, snapshot.conf_state, resets_log=True
                )
                self.pause()
                break
        if mark is None and self._marks:
            mark, done = self._marks.popleft()
        if self._sync_due and not self._queue:
            self._sync_due = False
            must_write_state |= self._unwritten is not None
        batch = _Batch(tuple(messages), done)
        if runs or mark or must_write_state:
            write = self._wal.append_runs(runs, self._unwritten, mark)
            self._unwritten = None
            if inline and write.size <= _INLINE_MAX_BYTES and self._disk_is_fast:
                return self._write_inline(write, batch)
            self._syncer.submit(write, batch)
            return False
        if self._syncer.in_flight:
            # There is nothing to write, but the responses must not overtake earlier writes.
            self._syncer.submit(Write((), 0), batch)
            return False
        self._complete(batch)
        return True

    def _record_state(self, message: Message) -> bool:
        """Record the hard state for the next write. Return whether the term or vote changed."""
        if not message.term:  # The message carries no hard state.
            return False
        state = HardState(message.term, message.vote, message.commit)
        voted = (state.term, state.vote) != (self._state.term, self._state.vote)
        self._state = state
        self._unwritten = state
        return voted

    @property
    def _disk_is_fast(self) -> bool:
        """Whether an inline write is likely to be faster than waking the sync thread."""
        return not self._syncer.in_flight and self.best_latency < _INLINE_MAX_SECONDS

    def _write_inline(self, write: Write, batch: _Batch) -> bool:
        seconds = self._syncer.execute_inline(write)
        if seconds is None:  # The write has failed.
            self.pause()
            return False
        self._record_latency(seconds)
        self._complete(batch)
        return True

    def _record_latency(self, seconds: float) -> None:
        self.best_latency = min(seconds, self.best_latency * _LATENCY_DECAY)
        self.on_synced(seconds)

    def _done(self, batch: _Batch, seconds: float) -> None:
        self._record_latency(seconds)
        self._complete(batch)
        self._on_batch_done()

    def _complete(self, batch: _Batch) -> None:
        for message in batch.messages:
            # The entries that come with a snapshot are appended after it has been loaded.
            if not message.snapshot:
                self.storage.append(message.entries)
            self._on_durable(message)
        if batch.done is not None:
            batch.done()


def _extend(runs: list[list[Entry]], message: Message) -> None:
    """Add a message's entries to `runs`, each of which has entries with consecutive indexes."""
    entries = message.entries
    if runs and runs[-1][-1].index + 1 == entries[0].index:
        runs[-1].extend(entries)
    else:
        runs.append(list(entries))
