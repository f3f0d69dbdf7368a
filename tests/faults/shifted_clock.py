"""Lets a test shift the wall clock of a member that runs in Python.

Time namespaces do not cover the wall clock. So a copy of this module becomes the member's
`sitecustomize`, and adds the offset in a file beside the data directory to Python's clocks.
"""

from __future__ import annotations

import mmap
import os
import sys
import time
from pathlib import Path

_SIZE = 8


def set_offset(data_dir: Path, seconds: int) -> None:
    """Shift a member's clock at once. Call it before the member's first start, too."""
    fd = os.open(data_dir.with_suffix(".clock"), os.O_WRONLY | os.O_CREAT, 0o644)
    with open(fd, "wb") as file:
        file.write(seconds.to_bytes(_SIZE, signed=True))


def _follow_offset(data_dir: Path) -> None:
    with data_dir.with_suffix(".clock").open("rb") as file:
        offset = mmap.mmap(file.fileno(), _SIZE, access=mmap.ACCESS_READ)
    real_ns = time.time_ns
    time.time_ns = lambda: real_ns() + int.from_bytes(offset[:], signed=True) * 10**9
    time.time = lambda: time.time_ns() / 1e9


if __name__ == "sitecustomize":
    for word in sys.orig_argv:
        if word.startswith("--data-dir="):
            _follow_offset(Path(word.removeprefix("--data-dir=")))
