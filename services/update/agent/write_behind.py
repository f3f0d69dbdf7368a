"""A slot as a file whose writes go to the disk as they come.

Left to itself, the kernel gathers them until the unit's memory is full, and then writes in bursts
while the agent waits.
"""

from __future__ import annotations

import io
import os
from pathlib import Path
from typing import Any, BinaryIO

_AT_ONCE = 1 << 20


class _Device(io.FileIO):
    def write(self, data: Any) -> int:
        written = super().write(data)
        _send(self.fileno())
        return written


class AnyOrder:
    """An open slot that several threads write, each at places of its own."""

    def __init__(self, slot: BinaryIO) -> None:
        self._file = slot.fileno()

    def write(self, at: int, data: bytes) -> None:
        """All of `data`."""
        done = 0
        while done < len(data):
            done += os.pwrite(self._file, memoryview(data)[done:], at + done)
        _send(self._file)

    def sync(self) -> None:
        """Wait until the disk has what was written so far."""
        os.fdatasync(self._file)


def _send(file: int) -> None:
    """Start the writing of dirty pages without waiting, and free those that are done."""
    os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)


def open_slot(path: Path) -> BinaryIO:
    """To be read and written. It still takes a sync to know that all is on the disk."""
    return io.BufferedRandom(_Device(path, "r+"), _AT_ONCE)
