"""Write slots and downloads with immediate writeback.

The update agent's systemd unit has a memory limit, which counts the page cache too. By default the
kernel accumulates dirty pages until the unit reaches that limit, and then writes them in bursts
that stall the agent. At the limit it also shrinks the unit's TCP windows, so that a download slows
to a few packets for each round trip.
"""

from __future__ import annotations

import io
import os
from pathlib import Path
from typing import Any, BinaryIO

_BUFFER_SIZE = 1 << 20
_MAX_UNSYNCED = 4 << 20


class _Device(io.FileIO):
    """A file that starts writeback after each write."""

    def write(self, data: Any) -> int:
        written = super().write(data)
        _start_writeback(self.fileno())
        return written


class OffsetWriter:
    """A writer for an open slot, with which several threads can write at different offsets."""

    def __init__(self, slot: BinaryIO) -> None:
        self._file = slot.fileno()

    def write(self, at: int, data: bytes) -> None:
        """Write all of `data` at an offset."""
        done = 0
        while done < len(data):
            done += os.pwrite(self._file, memoryview(data)[done:], at + done)
        _start_writeback(self._file)

    def sync(self) -> None:
        """Wait until all data written so far is on disk."""
        os.fdatasync(self._file)


class CacheLimiter:
    """Keeps a growing file out of the page cache, also if the network is faster than the disk."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        # The totals at which writeback was last started, and at which it was last waited for.
        self._started = self._synced = 0

    def written(self, total: int) -> None:
        """Take note that `total` bytes have been written so far.

        After each MiB, this starts writeback. After each 4 MiB, it also waits for the disk, which
        slows the download to the disk's speed.
        """
        if total - self._started < _BUFFER_SIZE:
            return
        self._started = total
        self._file.flush()
        if total - self._synced >= _MAX_UNSYNCED:
            self._synced = total
            os.fdatasync(self._file.fileno())
        drop_cache(self._file)


def drop_cache(file: BinaryIO) -> None:
    """Free the memory that holds what has been read from a file, or has been written to disk."""
    _start_writeback(file.fileno())


def _start_writeback(file: int) -> None:
    """Start writeback of dirty pages without waiting, and drop clean pages from the cache."""
    os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)


def open_slot(path: Path) -> BinaryIO:
    """Open a slot for reading and writing. The caller must still sync it for durability."""
    return io.BufferedRandom(_Device(path, "r+"), _BUFFER_SIZE)
