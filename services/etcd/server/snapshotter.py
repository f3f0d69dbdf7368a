"""Snapshots of this node's own: when one is due, and how it is made while serving goes on.

A snapshot costs as much writing as the store is large, so one is due when the log since the
last has grown to a good part of that, and is long: in entries, as `--snapshot-count` asks, or
in bytes. That bounds both what a restart replays and what snapshots add to the writing.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable

from services.etcd.api.state_machine import StateMachine
from services.etcd.raft.tracker.progress import ProgressState
from services.etcd.server.replica import Replica
from services.etcd.storage.errors import StorageError
from services.etcd.storage.files import PosixFiles
from services.etcd.storage.snapshots import SnapshotStore
from services.etcd.storage.wal import SnapshotMark

log = logging.getLogger("strake.etcd.snapshot")

_LOG_SHARE = 4
"""A snapshot is due when the log since the last is that part of the store's size."""
_LEAST_LOG_BYTES = 16 << 20
_MUCH_LOG_BYTES = 64 << 20
"""Of large entries fewer than `--snapshot-count` make a snapshot due."""
_SLICE = 0.004
"""Seconds of work on a snapshot before the loop gets its turn."""
KEEP_ENTRIES = 5000
KEEP_BYTES = 32 << 20
"""Of the log that stays in memory for members that lag a little, whichever is more."""


class Snapshotter:
    """Makes snapshots, and lets go of the log that they replace."""

    def __init__(
        self,
        replica: Replica,
        machine: StateMachine,
        store: SnapshotStore,
        wal_files: PosixFiles,
        count: int,
        kept: int,
        catch_up: int,
    ) -> None:
        self._replica, self._machine, self._store = replica, machine, store
        self._wal_files = wal_files
        self._count, self._kept, self._catch_up = count, max(1, kept), catch_up
        file = replica.storage.file
        self._last_index = file.index if file is not None else 0
        self._last_bytes = 0
        self._task: asyncio.Task[None] | None = None
        self._restoring: asyncio.Task[None] | None = None
        self._restored = 0
        self.made = 0

    def check(self) -> None:
        """Start a snapshot if one is due, and trim the log in memory; call now and then."""
        if self._replica.frozen:
            return
        entries = self._replica.applied - self._last_index
        grown = self._replica.wal_writer.bytes_written - self._last_bytes
        enough = max(_LEAST_LOG_BYTES, self._machine.store.size // _LOG_SHARE)
        if grown >= enough and (entries >= self._count or grown >= _MUCH_LOG_BYTES):
            self.start()
        self._trim()

    def start(self) -> None:
        """Make a snapshot now, unless one is being made."""
        if self._task is None and self._replica.applied > self._last_index:
            self._task = asyncio.get_running_loop().create_task(self._run())

    def restore(
        self, mark: SnapshotMark, done: Callable[[], None], failed: Callable[[str], None]
    ) -> None:
        """Put a snapshot of the leader's in the place of everything, while serving goes on;
        `done` or `failed` is called then."""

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
        started = turn = time.perf_counter()
        for _ in self._machine.load_steps(self._store.read(mark)):
            if time.perf_counter() - turn > _SLICE:
                await asyncio.sleep(0)
                turn = time.perf_counter()
        self._restored += 1
        self._replica.storage.start_at(mark)
        self._last_index = mark.index
        self._last_bytes = self._replica.wal_writer.bytes_written
        took = time.perf_counter() - started
        fields = {"index": mark.index, "took": f"{took:.3f}s"}
        log.info("took the leader's snapshot", extra={"fields": fields})
        done()

    async def stop(self) -> None:
        """Give up what is being made or loaded."""
        for task in (self._task, self._restoring):
            if task is not None and not task.done():
                task.cancel()
                await asyncio.wait([task])

    async def _run(self) -> None:
        try:
            await self._make()
        except StorageError as error:
            # The log is still whole, so this is no reason to stop serving.
            log.warning("cannot make a snapshot: %s (%s)", error.message, error.hint)
            self._last_bytes = self._replica.wal_writer.bytes_written
        finally:
            self._task = None

    async def _make(self) -> None:
        started = time.perf_counter()
        machine, replica = self._machine, self._replica
        mark = SnapshotMark(machine.index, machine.term, replica.node.conf_state)
        written, restored = replica.wal_writer.bytes_written, self._restored
        chunks = machine.dump(mark.conf_state)
        writer = await asyncio.to_thread(self._store.write, mark)
        try:
            turn = time.perf_counter()
            for chunk in chunks:
                await asyncio.to_thread(writer.add, chunk)
                if time.perf_counter() - turn > _SLICE:
                    await asyncio.sleep(0)
                    turn = time.perf_counter()
                if self._restored != restored:
                    writer.abandon()  # the state it is of was replaced
                    return
            synced = time.perf_counter()
            await asyncio.to_thread(writer.finish)
            machine.observe("etcd_snap_fsync_duration_seconds", time.perf_counter() - synced)
        except (asyncio.CancelledError, StorageError):
            writer.abandon()
            raise
        if replica.applied < mark.index or replica.frozen:
            return
        replica.wal_writer.mark(mark, lambda: self._marked(mark))
        replica.wal_writer.flush()
        self._last_index, self._last_bytes = mark.index, written
        self.made += 1
        took = time.perf_counter() - started
        machine.observe("etcd_debugging_snap_save_total_duration_seconds", took)
        fields = {"index": mark.index, "bytes": writer.size, "took": f"{took:.3f}s"}
        log.info("made a snapshot", extra={"fields": fields})

    def _marked(self, mark: SnapshotMark) -> None:
        """The log knows of the snapshot; older ones, and the log before them, may go."""
        self._replica.storage.snapshot_saved(mark)
        oldest = self._store.retain(self._kept)
        gone = self._replica.wal_writer.release(oldest + 1)
        if gone:
            asyncio.get_running_loop().run_in_executor(None, self._remove, gone)

    def _remove(self, names: list[str]) -> None:
        for name in names:
            self._wal_files.remove(name)

    def _trim(self) -> None:
        """Drop entries from memory that nobody is likely to ask for."""
        replica = self._replica
        storage = replica.storage
        least = self._catch_up or KEEP_ENTRIES
        if storage.last_index() - storage.first_index() < 2 * least:
            return
        keep = self._catch_up or max(least, KEEP_BYTES // max(1, self._average_size()))
        target = min(replica.applied - keep, self._needed())
        if target >= storage.first_index() + least:
            storage.compact(target)

    def _average_size(self) -> int:
        storage = self._replica.storage
        last = storage.last_index()
        sample = storage.entries(max(storage.first_index(), last - 100), last + 1, 1 << 30)
        return sum(len(entry.data) + 150 for entry in sample) // max(1, len(sample))

    def _needed(self) -> int:
        """Up to where the log may go without a member that is being sent a snapshot losing
        its way back to the log, or one that lags a little needing a snapshot."""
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
