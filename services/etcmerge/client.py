"""What other services use of this one: snapshots of /etc, and the list of changes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.etcmerge import changes, history, record, revert
from services.etcmerge.changes import LETTERS
from services.etcmerge.machine import LocalFiles
from services.lib.errors import StrakeError

__all__ = ["LETTERS", "list_changes", "rolled_back", "snapshot"]

_ROOT = Path("/")


def snapshot(reason: str, root: Path = _ROOT) -> str:
    """Take a snapshot, on a system whose image records its /etc. Return a warning, or ""."""
    machine = LocalFiles(root)
    try:
        if machine.path(record.IMAGE).exists():
            with machine.locked():
                history.take(machine, reason)
    except (StrakeError, OSError) as error:
        return f"/etc was not snapshotted: {getattr(error, 'strerror', None) or error}"
    return ""


def list_changes(root: Path = _ROOT) -> tuple[list[tuple[str, str]], list[str]]:
    """Return the changed paths with their states, and the notes. Raises StrakeError or OSError."""
    machine = LocalFiles(root)
    found = list(changes.find(machine, record.load_image(machine)))
    return found, list(record.load(machine).notes())


@contextmanager
def rolled_back(release: str, root: Path = _ROOT) -> Iterator[list[str]]:
    """Take /etc back to when `release` was left, and undo that if the block fails.

    Yields the lines that report what was changed.

    Raises:
        StrakeError, OSError: there is no such snapshot, or /etc cannot be written.
    """
    machine = LocalFiles(root)
    with machine.locked():
        wanted = history.on_leaving(machine, release)
        before = history.take(machine, "rollback")
    try:
        with machine.locked():
            reverted = revert.revert(machine, wanted.changes)
        yield reverted.lines(before.number)
    except (StrakeError, OSError):
        machine = LocalFiles(root)  # The old one stores nothing more after a failed write.
        with machine.locked():
            revert.revert(machine, before.changes)
        raise
