"""The client's local store of the most recently trusted TUF metadata.

Rollback protection depends on this store, so it is synced to disk before a session returns. The
store itself is not trusted: python-tuf verifies it at the start of every session, and downloads
whatever fails verification. Corrupt entries can therefore simply be deleted.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.lib.runtime import locks

_LOCK = ".lock"
_HISTORY = "root_history"
_ROOT = "root.json"


class Cache:
    """A metadata directory, locked by one session at a time."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._synced: set[tuple[str, int]] = set()

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Create and lock the directory, and remove entries that cannot be metadata."""
        self.directory.mkdir(parents=True, exist_ok=True)
        with locks.held(self.directory / _LOCK, create=0o666):
            self._remove_invalid_entries()
            self._synced = set(self._files())
            yield

    def sync(self) -> None:
        """Fsync the metadata files that were written since the last sync, and their directories."""
        new = [file for file in self._files() if file not in self._synced]
        for path, _ in new:
            _sync(Path(path))
        if new:
            _sync(self.directory / _HISTORY)
            _sync(self.directory)
        self._synced.update(new)

    def read(self, name: str) -> bytes | None:
        """Return the contents of a metadata file, or None if it cannot be read."""
        try:
            return (self.directory / name).read_bytes()
        except OSError:
            return None

    def _files(self) -> Iterator[tuple[str, int]]:
        """Yield the path and the inode number of each metadata file.

        python-tuf replaces a file by renaming a new one over it, so a file that was written again
        has another inode number.
        """
        for folder in (self.directory, self.directory / _HISTORY):
            if folder.is_dir():
                for entry in os.scandir(folder):
                    if entry.name.endswith(".json") and entry.is_file(follow_symlinks=False):
                        yield entry.path, entry.stat(follow_symlinks=False).st_ino

    def _remove_invalid_entries(self) -> None:
        """Remove entries that could block python-tuf's writes.

        These are temporary files of an interrupted run, and directories, symlinks or special files
        that have the name of a metadata file.
        """
        history = self.directory / _HISTORY
        if history.is_symlink() or (history.exists() and not history.is_dir()):
            history.unlink()
        for folder in filter(Path.is_dir, (self.directory, history)):
            for entry in os.scandir(folder):
                if _is_valid(entry):
                    continue
                if entry.is_dir(follow_symlinks=False):
                    shutil.rmtree(entry.path)
                else:
                    os.unlink(entry.path)


def _is_valid(entry: os.DirEntry[str]) -> bool:
    if entry.name in (_LOCK, _HISTORY):
        return True
    plain = entry.is_file(follow_symlinks=False) and entry.name.endswith(".json")
    # python-tuf makes root.json a symlink into the history, so that link is kept.
    return plain or (entry.name == _ROOT and entry.is_file())


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
