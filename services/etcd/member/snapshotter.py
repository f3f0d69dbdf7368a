"""Raft snapshots: deciding when to take one, and saving or loading one while serving.

A snapshot writes the entire store. It is therefore due only when the WAL since the last snapshot
has reached a fraction of the store's size, and also has `--snapshot-count` entries or is large in
bytes. This bounds both the replay time of a restart and the write amplification.

A snapshot's *mark* is its index, term and membership. It is written to the WAL after the file.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable

from services.etcd.member.replication.replica import Replica
from services.etcd.raft.tracker.progress import ProgressState
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.errors import StorageError
from services.etcd.storage.files import PosixFiles
from services.etcd.storage.snapshots import SnapshotStore
from services.etcd.storage.wal import SnapshotMark

log = logging.getLogger("strake.etcd.snapshot")

_STORE_TO_LOG_RATIO = 4
"""The WAL must grow by at least the store's size divided by this number between snapshots."""
_DEFAULT_COUNT = 100_000
_MIN_LOG_BYTES = 16 << 20
"""Less WAL is not worth a snapshot, unless the user has lowered `--snapshot-count`."""
_LARGE_LOG_BYTES = 64 << 20
"""This much WAL growth triggers a snapshot even with fewer than `--snapshot-count` entries."""
_TIME_SLICE_SECONDS = 0.004
"""Seconds of snapshot work before yielding to the event loop."""
_SAMPLE_ENTRIES = 100
_MAX_SAMPLE_BYTES = 1 << 30
_ENTRY_OVERHEAD_BYTES = 150
KEEP_ENTRIES = 5000
KEEP_BYTES = 32 << 20
"""The in-memory log keeps this many entries or bytes, whichever is more, for slow followers."""


class Snapshotter:
    """Saves and loads snapshots, and releases the log entries that they cover."""

    def __init__(
        self,
        replica: Replica,
        machine: StateMachine,
        store: SnapshotStore,
        wal_files: PosixFiles,
        count: int,
        max_snapshots: int,
        catch_up: int,
    ) -> None:
        self._replica = replica
        self._machine = machine
        self._store = store
        self._wal_files = wal_files
        self._count = count
        self._max_snapshots = max(1, max_snapshots)
        self._catch_up = catch_up
        """The number of entries to keep in memory for slow followers, or 0 for the default."""
        file = replica.storage.file
        self._last_index = file.index if file is not None else 0
        self._last_bytes = 0
        """The WAL's `bytes_written` at the last snapshot, or at the last attempt that failed."""
        self._task: asyncio.Task[None] | None = None
        self._restoring: asyncio.Task[None] | None = None
        self._restored = 0
        """The number of snapshots from the leader that have been loaded."""
        self.saved_count = 0

    def check(self) -> None:
        """Start a snapshot if one is due, and compact the in-memory log. Call periodically."""
        if self._replica.frozen:
            return
        new_entries = self._replica.applied - self._last_index
        new_bytes = self._replica.wal_writer.bytes_written - self._last_bytes
        min_bytes = self._machine.store.size // _STORE_TO_LOG_RATIO
        is_count_lowered = 0 < self._count < _DEFAULT_COUNT
        if not is_count_lowered:
            min_bytes = max(min_bytes, _MIN_LOG_BYTES)
        if new_bytes >= min_bytes and (new_entries >= self._count or new_bytes >= _LARGE_LOG_BYTES):
            self.start()
        self._compact_log()

    def start(self) -> None:
        """Start a snapshot, unless one is in progress or nothing new was applied."""
        if self._task is None and self._replica.applied > self._last_index:
            self._task = asyncio.get_running_loop().create_task(self._run())

    def restore(
        self, mark: SnapshotMark, done: Callable[[], None], failed: Callable[[str], None]
    ) -> None:
        """Replace the state with a snapshot from the leader, in the background.

        `done` or `failed` is called afterwards.
        """

        def ended(task: asyncio.Task[None]) -> None:
            error = None if task.cancelled() else task.exception()
            if isinstance(error, StorageError):
                failed(error.render())
            elif error is not None:
                log.error("cannot load the leader's snapshot", exc_info=error)
                failed(f"error: the leader's snapshot cannot be loaded: {error}")

        self._restoring = asyncio.get_running_loop().create_task(self._restore(mark, done))
        self._restoring.add_done_callback(ended)

    @property
    def restoring(self) -> bool:
        """Whether a received snapshot is being loaded."""
        return self._restoring is not None and not self._restoring.done()

    async def _restore(self, mark: SnapshotMark, done: Callable[[], None]) -> None:
        started = time.perf_counter()
        slice_start = started
        for _ in self._machine.load_steps(self._store.read(mark)):
            if time.perf_counter() - slice_start > _TIME_SLICE_SECONDS:
                await asyncio.sleep(0)
                slice_start = time.perf_counter()
        self._restored += 1
        self._replica.storage.start_at(mark)
        self._last_index = mark.index
        self._last_bytes = self._replica.wal_writer.bytes_written
        took = time.perf_counter() - started
        fields = {"index": mark.index, "took": f"{took:.3f}s"}
        log.info("restored the leader's snapshot", extra={"fields": fields})
        done()

    async def stop(self) -> None:
        """Cancel any snapshot that is being saved or loaded."""
        for task in (self._task, self._restoring):
            if task is not None and not task.done():
                task.cancel()
                await asyncio.wait([task])

    async def _run(self) -> None:
        try:
            await self._save()
        except StorageError as error:
            # The WAL is still complete, so the member can keep serving.
            log.warning("cannot save a snapshot: %s (%s)", error.message, error.hint)
            self._last_bytes = self._replica.wal_writer.bytes_written
        finally:
            self._task = None

    async def _save(self) -> None:
        started = time.perf_counter()
        machine = self._machine
        replica = self._replica
        mark = SnapshotMark(machine.index, machine.term, replica.node.conf_state)
        written = replica.wal_writer.bytes_written
        restores_before = self._restored
        chunks = machine.dump(mark.conf_state)
        writer = await asyncio.to_thread(self._store.write, mark)
        try:
            slice_start = time.perf_counter()
            for chunk in chunks:
                await asyncio.to_thread(writer.add, chunk)
                if time.perf_counter() - slice_start > _TIME_SLICE_SECONDS:
                    await asyncio.sleep(0)
                    slice_start = time.perf_counter()
                if self._restored != restores_before:
                    writer.abort()  # a snapshot from the leader has replaced this state
                    return
            sync_started = time.perf_counter()
            await asyncio.to_thread(writer.finish)
            machine.observe("etcd_snap_fsync_duration_seconds", time.perf_counter() - sync_started)
        except (asyncio.CancelledError, StorageError):
            writer.abort()
            raise
        if replica.applied < mark.index or replica.frozen:
            return
        replica.wal_writer.mark(mark, lambda: self._on_mark_durable(mark))
        replica.wal_writer.flush()
        self._last_index = mark.index
        self._last_bytes = written
        self.saved_count += 1
        took = time.perf_counter() - started
        machine.observe("etcd_debugging_snap_save_total_duration_seconds", took)
        fields = {"index": mark.index, "bytes": writer.size, "took": f"{took:.3f}s"}
        log.info("saved snapshot", extra={"fields": fields})

    def _on_mark_durable(self, mark: SnapshotMark) -> None:
        """Delete old snapshots and WAL segments, now that the new snapshot's mark is durable."""
        self._replica.storage.snapshot_saved(mark)
        oldest = self._store.retain(self._max_snapshots)
        released = self._replica.wal_writer.release(oldest + 1)
        if released:
            asyncio.get_running_loop().run_in_executor(None, self._remove, released)

    def _remove(self, names: list[str]) -> None:
        for name in names:
            self._wal_files.remove(name)

    def _compact_log(self) -> None:
        """Compact the in-memory log, dropping entries that followers are unlikely to need."""
        replica = self._replica
        storage = replica.storage
        # At least `min_entries` stay, and it is not worth dropping fewer than that at a time.
        min_entries = self._catch_up or KEEP_ENTRIES
        if storage.last_index() - storage.first_index() < 2 * min_entries:
            return
        keep = self._catch_up or max(min_entries, KEEP_BYTES // max(1, self._average_size()))
        target = min(replica.applied - keep, self._compaction_limit())
        if target >= storage.first_index() + min_entries:
            storage.compact(target)

    def _average_size(self) -> int:
        """Estimate the bytes of memory that an entry takes, from the newest entries."""
        storage = self._replica.storage
        last = storage.last_index()
        first = max(storage.first_index(), last - _SAMPLE_ENTRIES)
        sample = storage.entries(first, last + 1, _MAX_SAMPLE_BYTES)
        return sum(len(entry.data) + _ENTRY_OVERHEAD_BYTES for entry in sample) // max(
            1, len(sample)
        )

    def _compaction_limit(self) -> int:
        """Return the highest index to which the in-memory log may be compacted.

        A follower that is receiving a snapshot needs the entries after that snapshot. Nothing is
        compacted while a new snapshot is being saved, unless it is the member's first.
        """
        replica = self._replica
        if self._task is not None and replica.storage.file is not None:
            return replica.storage.first_index()
        status = replica.node.status()
        pending = [
            progress.pending_snapshot
            for progress in status.progress.values()
            if progress.state is ProgressState.SNAPSHOT
        ]
        return min(pending, default=replica.applied)
