"""Files on a disk: digests, writing that survives a power cut, and removal of trees."""

from __future__ import annotations

import hashlib
import os
import shutil
from pathlib import Path


def sha256(path: Path) -> str:
    """The digest of a file, in hexadecimal. Raises OSError."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def write(path: Path, data: bytes) -> None:
    """Put a file at `path`, in place of another if there is one: whole and synced, or not at all.

    Others may be writing the same file, each with content of its own: one of them stays.

    Raises:
        OSError: the disk is full, or the like.
    """
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        write_synced(draft, data)
        draft.replace(path)
    finally:
        draft.unlink(missing_ok=True)
    sync_directory(path.parent)


def write_synced(path: Path, data: bytes) -> None:
    """Write a file, and return when its content is on disk. Raises OSError."""
    with path.open("wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def sync_directory(path: Path) -> None:
    """Return when the names in a directory are on disk. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def remove_tree(top: Path) -> None:
    """Remove a directory, also parts that a program has made unreadable. Raises OSError."""
    top.chmod(0o700)
    for parent, directories, _ in os.walk(top):
        for name in directories:
            if not (directory := Path(parent, name)).is_symlink():
                directory.chmod(0o700)
    shutil.rmtree(top)
