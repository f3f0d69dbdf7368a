"""What raft asks to be stored, on its way to the disk.

Storage work goes to the sync thread in batches: while one batch is being synced the next may
wait behind it, and what comes after that is gathered into one more. A commit index that is
new by itself needs no sync; it travels with the next batch.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from services.etcd.raft.errors import SnapshotUnavailableError
from services.etcd.raft.model import Entry, HardState, Message, Snapshot
from services.etcd.raft.storage import MemoryStorage
from services.etcd.storage.errors import StorageFailed
from services.etcd.storage.syncer import Loop, Syncer
from services.etcd.storage.wal import SnapshotMark, Wal, Write

IN_FLIGHT = 2
_BATCH_BYTES = 8 << 20
_QUICK_BYTES = 4096
_QUICK_SECONDS = 0.001
_FADING = 1.05
"""How fast the quickest sync is forgotten, per sync."""


class LogStorage(MemoryStorage):
    """The tail of the log in memory, for the core to read.

    A snapshot for a member that lags is the newest file, if it holds every membership change
    and the log continues from it; otherwise a new one is requested.
    """

    def __init__(self) -> None:
        super().__init__()
        self.file: SnapshotMark | None = None
        self._last_change = 0
        """Index of the last membership change that was applied."""
        self._wanted = False

    def snapshot(self) -> Snapshot:
        file = self.file
        if file is None or file.index < max(self._last_change, self.first_index() - 1):
            self._wanted = True
            raise SnapshotUnavailableError
        return Snapshot(b"", file.conf_state, file.index, file.term)

    def take_snapshot_request(self) -> bool:
        """Whether a newer file was needed since the last call."""
        wanted, self._wanted = self._wanted, False
        return wanted

    def membership_changed(self, index: int) -> None:
        """Offer no file that is older than this entry."""
        self._last_change = index

    def snapshot_saved(self, mark: SnapshotMark) -> None:
        """Offer this file from now on, unless a newer one was received meanwhile."""
        if self.file is None or self.file.index < mark.index:
            self.file = mark

    def start_at(self, mark: SnapshotMark) -> None:
        """Begin behind a snapshot."""
        self.apply_snapshot(Snapshot(b"", mark.conf_state, mark.index, mark.term))
        self.file = mark

    def truncate(self, index: int) -> None:
        """Drop the entries behind `index`."""
        del self._entries[max(0, index - self._before) :]


class _Batch:
    """What one write makes durable."""

    def __init__(self, messages: tuple[Message, ...], done: Callable[[], None] | None) -> None:
        self.messages, self.done = messages, done


class WalWriter:
    """Used from the loop only. `durable` gets the messages whose work is done, in order."""

    def __init__(
        self,
        loop: Loop,
        wal: Wal,
        storage: LogStorage,
        durable: Callable[[Message], None],
        settled: Callable[[], None],
        failed: Callable[[StorageFailed], None],
    ) -> None:
        self.storage = storage
        self._wal = wal
        self._durable, self._settled = durable, settled
        self._syncer: Syncer[_Batch] = Syncer(loop, self._done, failed)
        self._queue: deque[Message] = deque()
        self._marks: deque[tuple[SnapshotMark, Callable[[], None]]] = deque()
        self._state, _ = storage.initial_state()
        self._unwritten: HardState | None = None
        self._held = False
        self._best = _QUICK_SECONDS
        """Seconds of the quickest write and sync lately: what the disk can do, other load of
        the machine aside."""
        self.on_synced: Callable[[float], None] = lambda seconds: None

    def start(self) -> None:
        """Begin to write."""
        self._syncer.start()

    @property
    def busy(self) -> bool:
        """Whether another batch would only wait."""
        return self._syncer.in_flight >= IN_FLIGHT or bool(self._queue)

    @property
    def bytes_written(self) -> int:
        """Since the start."""
        return self._wal.bytes_written

    def take(self, message: Message) -> None:
        """Queue a STORAGE_APPEND, unless it only tells the commit index."""
        voted = (message.term, message.vote) != (self._state.term, self._state.vote)
        if message.entries or message.responses or message.snapshot or voted or self._queue:
            self._queue.append(message)
        else:
            self._note_state(message)

    def mark(self, mark: SnapshotMark, done: Callable[[], None]) -> None:
        """Note a snapshot of this node's own; `done` is called when the note is durable."""
        self._marks.append((mark, done))

    @property
    def waiting(self) -> bool:
        """Whether `flush` has something to do."""
        return bool(self._queue or self._marks) and not self._held

    def flush(self, in_loop: bool = False) -> bool:
        """Hand over what is queued, as far as the sync thread should have it.

        With `in_loop` a small batch may be written here and now, if the disk has been quick.
        Returns whether any batch is done already.
        """
        settled = False
        while self.waiting and self._syncer.in_flight < IN_FLIGHT:
            settled |= self._submit(in_loop)
        return settled

    def hold(self) -> None:
        """Write nothing more until `resume`: a snapshot is being put in place."""
        self._held = True

    def resume(self) -> None:
        """Write again, once a received snapshot is in place."""
        self._held = False

    def release(self, index: int) -> list[str]:
        return self._wal.release(index)

    def stop(self) -> None:
        """Write what is known and end. Blocks for the length of a sync."""
        if self._unwritten is not None and not self._syncer.in_flight:
            self._write_state()
        self._syncer.stop()
        self._wal.close()

    def _write_state(self) -> None:
        batch = _Batch((), None)
        self._syncer.submit(self._wal.append(state=self._unwritten), batch)

    def _submit(self, in_loop: bool) -> bool:
        """One batch: the queue up to a snapshot, or to a size that is enough. Returns whether
        it is done."""
        messages: list[Message] = []
        runs: list[list[Entry]] = []
        mark: SnapshotMark | None = None
        done: Callable[[], None] | None = None
        size, sync = 0, False
        while self._queue and size < _BATCH_BYTES:
            message = self._queue[0]
            if message.snapshot and messages:
                break
            messages.append(self._queue.popleft())
            sync |= self._note_state(message)
            if message.entries:
                _extend(runs, message)
                size += sum(len(entry.data) for entry in message.entries)
            if message.snapshot:
                s = message.snapshot
                mark = SnapshotMark(s.index, s.term, s.conf_state, resets=True)
                self.hold()
                break
        if mark is None and self._marks:
            mark, done = self._marks.popleft()
        batch = _Batch(tuple(messages), done)
        if runs or mark or sync:
            write = self._wal.append_runs(runs, self._unwritten, mark)
            self._unwritten = None
            if in_loop and write.size <= _QUICK_BYTES and self._quick:
                return self._write_now(write, batch)
            self._syncer.submit(write, batch)
            return False
        if self._syncer.in_flight:
            # Nothing to write, but the answers must not overtake what is being written.
            self._syncer.submit(Write((), 0), batch)
            return False
        self._carried_out(batch)
        return True

    def _note_state(self, message: Message) -> bool:
        """Remember the state to be written; whether it must be synced for its own sake."""
        if not message.term:
            return False
        state = HardState(message.term, message.vote, message.commit)
        voted = (state.term, state.vote) != (self._state.term, self._state.vote)
        self._state = self._unwritten = state
        return voted

    @property
    def _quick(self) -> bool:
        """Whether waiting for the disk beats waking the thread."""
        return not self._syncer.in_flight and self._best < _QUICK_SECONDS

    def _write_now(self, write: Write, batch: _Batch) -> bool:
        seconds = self._syncer.carry_out_now(write)
        if seconds is None:
            self.hold()
            return False
        self._note_sync(seconds)
        self._carried_out(batch)
        return True

    def _note_sync(self, seconds: float) -> None:
        self._best = min(seconds, self._best * _FADING)
        self.on_synced(seconds)

    def _done(self, batch: _Batch, seconds: float) -> None:
        self._note_sync(seconds)
        self._carried_out(batch)
        self._settled()

    def _carried_out(self, batch: _Batch) -> None:
        for message in batch.messages:
            if not message.snapshot:
                self.storage.append(message.entries)
            self._durable(message)
        if batch.done is not None:
            batch.done()


def _extend(runs: list[list[Entry]], message: Message) -> None:
    entries = message.entries
    if runs and runs[-1][-1].index + 1 == entries[0].index:
        runs[-1].extend(entries)
    else:
        runs.append(list(entries))
