"""Change several files so that all changes can be undone, even on a full disk."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

from services.containers.api.interrupts import uninterrupted
from services.containers.host import paths
from services.containers.units import Files
from services.lib import files

BACKUP_SUFFIX = ".gear-backup"


class Transaction:
    """Keeps each replaced file under a second name, so that undoing needs no free space.

    As a context manager, it undoes the changes if the block raises, and keeps them otherwise.
    """

    def __init__(self) -> None:
        self._backups: dict[Path, Path | None] = {}
        """Each changed file with its backup, which is a hard link, or None if the file is new."""

    def __enter__(self) -> Transaction:
        return self

    def __exit__(self, failure: object, *details: object) -> None:
        with uninterrupted():
            if failure:
                self.undo()
            self.keep()

    def write(self, path: PurePosixPath, content: str | PurePosixPath) -> bool:
        """Write a file or a symbolic link, and return whether it was different."""
        if read(path) == content:
            return False
        paths.make_directory(path.parent)
        target = self._back_up(path)
        if isinstance(content, str):
            mode = 0o600 if paths.STATE in path.parents else 0o644
            try:
                files.write(target, content.encode(), mode=mode)
            except OSError as error:  # An error such as a full disk does not name the file.
                raise OSError(error.errno, error.strerror, str(path)) from error
        else:
            target.unlink(missing_ok=True)
            target.symlink_to(content)
            files.sync_directory(target.parent)
        return True

    def remove(self, path: PurePosixPath) -> bool:
        """Remove a file, and return whether it existed."""
        if not os.path.lexists(paths.real(path)):
            return False
        self._back_up(path).unlink()
        files.sync_directory(paths.real(path.parent))
        return True

    def replace(self, old: Iterable[PurePosixPath], new: Files) -> list[PurePosixPath]:
        """Turn one set of files into another, and return the paths that have changed."""
        changed = [path for path, content in new.items() if self.write(path, content)]
        return changed + [path for path in old if path not in new and self.remove(path)]

    def keep(self) -> None:
        """Make the changes so far final."""
        backups, self._backups = self._backups, {}
        for backup in filter(None, backups.values()):
            backup.unlink(missing_ok=True)

    def undo(self) -> None:
        while self._backups:
            target, backup = self._backups.popitem()
            if backup:
                backup.replace(target)
                # If the write had failed, both names were one file, and both still exist.
                backup.unlink(missing_ok=True)
            else:
                target.unlink(missing_ok=True)
            files.sync_directory(target.parent)

    def _back_up(self, path: PurePosixPath) -> Path:
        target = paths.real(path)
        if target not in self._backups:
            backup = target.with_name(f".{target.name}{BACKUP_SUFFIX}")
            backup.unlink(missing_ok=True)
            if exists := os.path.lexists(target):
                os.link(target, backup, follow_symlinks=False)
            self._backups[target] = backup if exists else None
        return target


def read(path: PurePosixPath) -> str | PurePosixPath | None:
    """Return a file's text or a symbolic link's target, or None if there is neither."""
    target = paths.real(path)
    if target.is_symlink():
        return PurePosixPath(target.readlink())
    try:
        return target.read_bytes().decode(errors="replace")
    except FileNotFoundError:
        return None
