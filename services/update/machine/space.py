"""The check for free space that precedes every download."""

from __future__ import annotations

import os
from pathlib import Path

from services.lib.text.sizes import mebibytes
from services.update.errors import FullError

RESERVED_BYTES = 64 << 20
"""Bytes to keep free in `/var`, so that an update cannot starve a database there.

The temporary files for rebuilding the UKI and compiling bytecode are smaller than this.
"""


def require_space(directory: Path, size: int, what: str) -> None:
    """Raise FullError unless `size` bytes and the reserve fit into a directory."""
    stats = os.statvfs(directory)
    free = stats.f_bavail * stats.f_frsize
    needed = size + RESERVED_BYTES
    if needed > free:
        error = FullError(
            f"{what} needs {needed} bytes ({size} plus a reserve of {mebibytes(RESERVED_BYTES)}),"
            f" {directory} has {free}",
            "enlarge the disk and reboot, or check what uses the space",
            command="sudo du -xh /var | sort -h | tail",
        )
        error.missing = needed - free
        raise error
