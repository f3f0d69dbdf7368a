"""The content-addressed store of package files: `store/sha256/ab/abcdef...`, mode 0444.

A file is renamed to its final name only after it has been verified and synced. Until then it is
named `.unverified-<hash>`. A file lock admits one writer at a time, and a later process can resume
the download.
"""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedRandom
from pathlib import Path

from services.lib import files
from tools.debian.errors import StoreError
from tools.debian.lock import LockedPackage

CHUNK = 1 << 20

_FULL = (errno.ENOSPC, errno.EDQUOT)


def blob_path(store: Path, sha256: str) -> Path:
    """Return the path for a digest in the store. The file need not exist."""
    return store / "store" / content_path(sha256)


def content_path(sha256: str) -> Path:
    """Return the relative path for a digest in a content-addressed mirror."""
    return Path("sha256") / sha256[:2] / sha256


def has_package(path: Path, package: LockedPackage) -> bool:
    """Return whether `path` exists and has the package's size and hash.

    Raises:
        StoreError: the file exists but cannot be read.
    """
    try:
        return path.stat().st_size == package.size and files.sha256(path) == package.sha256
    except (FileNotFoundError, NotADirectoryError):
        return False
    except OSError as error:
        raise StoreError(
            f"cannot read {path}: {error.strerror}", "check its permissions"
        ) from error


@contextmanager
def partial(target: Path, sha256: str) -> Iterator[BufferedRandom]:
    """Open and lock the temporary file for `target`, for reading and appending.

    This blocks while another process holds the lock. The file is kept after the `with` block,
    unless it is empty or was passed to `publish` or `discard`.

    Raises:
        StoreError: the directory cannot be written.
    """
    path = target.parent / f".unverified-{sha256}"
    with as_store_error(path):
        target.parent.mkdir(parents=True, exist_ok=True)
        file = _open_locked(path)
    try:
        yield file
    finally:
        with as_store_error(path):
            _close(file, path)


def publish(file: BufferedRandom, target: Path) -> None:
    """Sync a verified temporary file and rename it to `target`. Raises StoreError."""
    path = Path(file.name)
    with as_store_error(target):
        file.flush()
        os.fchmod(file.fileno(), 0o444)
        os.fsync(file.fileno())
        os.rename(path, target)
        files.sync_directory(target.parent)


def discard(file: BufferedRandom) -> None:
    """Delete a temporary file."""
    Path(file.name).unlink(missing_ok=True)


@contextmanager
def as_store_error(path: Path) -> Iterator[None]:
    """Convert an OSError from writing to `path` into a StoreError with a hint."""
    try:
        yield
    except OSError as error:
        if error.errno in _FULL:
            raise StoreError(
                f"no space left on the disk that holds {path.parent}",
                "free some space or point XDG_CACHE_HOME to a larger disk, then build again",
            ) from error
        reason = (error.strerror or str(error)).lower()
        raise StoreError(f"cannot write {path}: {reason}", "check its permissions") from error


@contextmanager
def exclusive(path: Path) -> Iterator[None]:
    """Hold an exclusive lock on the file `path`, waiting if necessary. Raises StoreError."""
    with as_store_error(path):
        path.parent.mkdir(parents=True, exist_ok=True)
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        yield
    finally:
        os.close(fd)


def _close(file: BufferedRandom, path: Path) -> None:
    """Close a temporary file. Delete it if it is empty and `path` still refers to it."""
    try:
        info = os.fstat(file.fileno())
        if info.st_size == 0 and os.path.samestat(info, path.stat()):
            path.unlink()
    except FileNotFoundError:
        pass
    finally:
        file.close()


def _open_locked(path: Path) -> BufferedRandom:
    while True:
        file = path.open("a+b")
        fcntl.flock(file, fcntl.LOCK_EX)
        # The previous lock holder may have renamed or deleted the file that we opened.
        try:
            if os.path.samestat(os.fstat(file.fileno()), path.stat()):
                return file
        except FileNotFoundError:
            pass
        file.close()
