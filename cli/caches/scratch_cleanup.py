"""Removal of scratch directories that killed build steps left behind.

Pants stops a cancelled step with SIGKILL, and a kernel build leaves gigabytes of object files.
"""

import time
from pathlib import Path

from services.lib.files import remove_tree

LONGEST_STEP_S = 6 * 3600
"""No step runs this long, so an older directory is no longer in use."""


def sweep(work: Path, now: float | None = None) -> tuple[Path, ...]:
    """Remove stale directories below a store's `work` directory, and return their paths.

    Args:
        now: seconds since the epoch. Defaults to the current time.
    """
    limit = (time.time() if now is None else now) - LONGEST_STEP_S
    stale = tuple(sorted(path for path in _directories(work) if path.stat().st_mtime < limit))
    for path in stale:
        remove_tree(path)
    return stale


def _directories(work: Path) -> list[Path]:
    return [path for path in work.iterdir() if path.is_dir()] if work.is_dir() else []
