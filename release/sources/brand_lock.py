"""Lock the sources of the packages that a brand adds."""

from __future__ import annotations

from pathlib import Path

from tools.debian import commands, source_lock, sources
from tools.debian.lock import Lock


def lock_brand_sources(root: Path, store: Path, directory: Path, lock: Lock) -> list[str]:
    """Write or remove the files that accompany a brand's lock, and return warnings about gaps.

    Raises:
        DebianError: the mirror is unreachable, or an index is invalid.
    """
    if not lock.packages:
        for name in (sources.FILE, source_lock.NOTICES):
            (directory / name).unlink(missing_ok=True)
        return []
    catalogue = commands.open_catalogue(root, store)
    return source_lock.update(directory, lock.packages, catalogue).lines()
