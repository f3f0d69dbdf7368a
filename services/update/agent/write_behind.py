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
        # This starts the writing of dirty pages without waiting, and frees those that are done.
        os.posix_fadvise(self.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return written


def open_slot(path: Path) -> BinaryIO:
    """To be read and written. It still takes a sync to know that all is on the disk."""
    return io.BufferedRandom(_Device(path, "r+"), _AT_ONCE)
