"""The on-disk layout of a repository, and transactions that are committed by a single rename.

    metadata/timestamp.json          the only file that is ever replaced
    metadata/<n>.<role>.json         written once per version
    targets/<dir>/<sha256>.<name>    written once per content

Clients reach every file from `timestamp.json` (TUF's consistent snapshots). All other files can
therefore be written and synced in advance without being visible, and renaming the timestamp
publishes them. A failed transaction is rolled back. After a crash, only unreferenced files remain,
and the next transaction overwrites them.

Published files are world-readable regardless of the publisher's umask. If the repository directory
is group-writable, new files are too, so that several users can publish.
"""

from __future__ import annotations

import errno
import fcntl
import filecmp
import hashlib
import os
import stat
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from release.repository.errors import BusyError, DamagedError, DiskFullError, RepositoryError
from services.lib.files import link, sync_directory, write_synced
from services.lib.trust.fetch import open_file

TIMESTAMP = "timestamp.json"
_LOCK = ".lock"
_PART = ".part-"
_CHUNK = 1 << 20
_FULL = frozenset({errno.ENOSPC, errno.EDQUOT})

Progress = Callable[[int], None]
"""Receives the number of additional bytes read."""


@dataclass(frozen=True, slots=True)
class Copy:
    """A file to copy into `targets/`, with its expected size and SHA-256.

    If `allow_hardlink` is set, the file is hard-linked instead when it is on the same file system.
    """

    source: Path
    location: str
    sha256: str
    size: int
    allow_hardlink: bool = False


class Store:
    """A repository directory. It is created on the first write."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.metadata = directory / "metadata"
        self.targets = directory / "targets"

    def exists(self) -> bool:
        """Return whether anything has been published here.

        Raises:
            DamagedError: there is published metadata, but the timestamp is missing. Machines would
                reject a new timestamp, because its version would restart at 1.
        """
        timestamp = self.metadata / TIMESTAMP
        if timestamp.is_file():
            return True
        snapshots = self.metadata.glob("[0-9]*.snapshot.json")
        if any(not path.name.startswith("1.") for path in snapshots):
            raise DamagedError(f"{timestamp} is missing", "restore it from a mirror")
        return False

    def foreign_entry(self) -> str:
        """Return the name of an entry that shows that the directory is not a repository, or ""."""
        if self.metadata.is_dir() or not self.directory.exists():
            return ""
        names = (path.name for path in self.directory.iterdir())
        return min((name for name in names if name[0] != "." and name != "lost+found"), default="")

    def make_directory(self, path: Path) -> None:
        """Create a directory in the repository, including its parents."""
        if path.is_dir():
            return
        if path == self.directory:
            path.parent.mkdir(parents=True, exist_ok=True)
        else:
            self.make_directory(path.parent)
        path.mkdir(exist_ok=True)
        self.set_permissions(path)

    def set_permissions(self, path: Path) -> None:
        """Make a new file or directory world-readable, and group-writable if the repository is."""
        top, status = self.directory.stat(), path.stat()
        if top.st_mode & stat.S_IWGRP and status.st_gid != top.st_gid:
            with suppress(PermissionError):
                os.chown(path, -1, top.st_gid)
                status = path.stat()
        shared = top.st_mode & stat.S_IWGRP if status.st_gid == top.st_gid else 0
        readable = 0o755 if stat.S_ISDIR(status.st_mode) else 0o644
        path.chmod(stat.S_IMODE(status.st_mode) | readable | shared)

    def replace(self, path: Path, data: bytes) -> None:
        """Atomically write a small file that is neither TUF metadata nor a target.

        Unlike `services.lib.files.write`, this sets the file's group before the rename.
        """
        self.make_directory(path.parent)
        part = path.with_name(f"{_PART}{path.name}")
        part.unlink(missing_ok=True)
        write_synced(part, data)
        self.set_permissions(part)
        part.replace(path)
        sync_directory(path.parent)

    def mirror(self, source: Path, path: Path) -> None:
        """Atomically make `path` a hard link to a published file, or else a copy of it."""
        if path.exists() and (path.samefile(source) or filecmp.cmp(path, source, shallow=False)):
            return
        self.make_directory(path.parent)
        part = path.with_name(f"{_PART}{path.name}")
        part.unlink(missing_ok=True)
        if link(source, part):
            part.replace(path)
        else:
            self.replace(path, source.read_bytes())

    @contextmanager
    def transaction(self) -> Iterator[Transaction]:
        """Lock the repository and open a transaction, which is rolled back on an exception.

        Raises:
            BusyError: another transaction is in progress.
            DiskFullError: the disk is full.
            RepositoryError: the user has no write permission.
        """
        transaction = Transaction(self)
        try:
            self.make_directory(self.metadata)
            self.make_directory(self.targets)
            with self._lock() as lock:
                _acquire_lock(lock.fileno(), self.directory)
                try:
                    yield transaction
                except BaseException:
                    transaction.undo()
                    raise
        except OSError as error:
            if error.errno in _FULL and not transaction.published:
                raise DiskFullError(
                    f"the disk of {self.directory} is full; nothing was published",
                    "free space, then run the command again",
                ) from error
            if isinstance(error, PermissionError) and not transaction.published:
                raise RepositoryError(
                    f"{error.filename or self.directory} cannot be written: permission denied",
                    f"its owner can share it with the group: chmod -R g+rwX {self.directory}",
                ) from error
            raise

    def _lock(self) -> IO[bytes]:
        path = self.directory / _LOCK
        new = not path.exists()
        try:
            lock = path.open("a+b")
        except PermissionError:
            return path.open("rb")  # Another user owns the file, but flock also works read-only.
        if new:
            self.set_permissions(path)
        return lock

    def read(self, name: str) -> bytes | None:
        """Read a metadata file. Return None if it does not exist.

        Raises:
            OSError: the file cannot be read, or is not a regular file.
        """
        try:
            with open_file(self.metadata / name) as file:
                return file.read()
        except FileNotFoundError:
            return None


class Transaction:
    """The uncommitted writes to a repository. Use `Store.transaction` to create one."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._timestamp: Path | None = None
        self._created: list[Path] = []
        self._folders: set[Path] = set()
        self._mutex = threading.Lock()

    @property
    def published(self) -> bool:
        """Whether the transaction is committed and visible to clients.

        This checks the disk rather than a flag, because a signal can arrive right after the rename.
        """
        return self._timestamp is not None and not self._timestamp.exists()

    def copy(self, copies: list[Copy], progress: Progress = lambda _: None) -> None:
        """Copy files into `targets/` in parallel, verifying their sizes and digests.

        Raises:
            DamagedError: a source file does not have the expected size or digest.
        """
        with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
            pending = [pool.submit(self._copy, each, progress) for each in copies]
            try:
                for copied in pending:
                    copied.result()
            except BaseException:
                pool.shutdown(cancel_futures=True)
                raise

    def link(self, old: str, new: str) -> None:
        """Hard-link a file within `targets/`, or copy it if the file system refuses the link."""
        source, target = self._store.targets / old, self._prepare(self._store.targets / new)
        if target.exists():
            return
        part = self._part(target)
        if not link(source, part):
            _copy(source, part, lambda _: None)
            self._store.set_permissions(part)
        part.rename(target)

    def put(self, location: str, data: bytes) -> None:
        """Write a small file into `targets/`."""
        path = self._prepare(self._store.targets / location)
        if not path.exists() or path.read_bytes() != data:
            self._write(path, data)

    def write_metadata(self, name: str, data: bytes) -> None:
        """Write a new version of a role's metadata. Nothing references it yet."""
        self._write(self._prepare(self._store.metadata / name), data)

    def publish(self, timestamp: bytes, roots: Mapping[str, bytes]) -> None:
        """Commit the transaction: sync all writes, then atomically replace the timestamp.

        `roots` maps the file names of new roots to their content. Clients probe for a new root by
        file name, so the roots are written immediately before the timestamp. A client that arrives
        in between is affected only if the timestamp key was rotated. It then rejects the old
        timestamp, and succeeds on its next attempt.
        """
        path = self._store.metadata / TIMESTAMP
        part = self._part(path)
        write_synced(part, timestamp)
        self._store.set_permissions(part)
        for folder in sorted(self._folders):
            sync_directory(folder)
        for name, data in roots.items():
            self._write(self._prepare(self._store.metadata / name), data)
        self._timestamp = part
        part.rename(path)
        sync_directory(self._store.metadata)

    def undo(self) -> None:
        """Remove the files that this transaction wrote, unless it was already committed."""
        if self.published:
            return
        self._timestamp = None
        for path in self._created:
            path.unlink(missing_ok=True)
        for folder in sorted(self._folders, reverse=True):
            while folder not in (self._store.targets, self._store.metadata):
                try:
                    folder.rmdir()
                except OSError:
                    break
                folder = folder.parent
        self._created.clear()

    def _prepare(self, path: Path) -> Path:
        with self._mutex:
            self._store.make_directory(path.parent)
            self._folders |= {path.parent, path.parent.parent}
        return path

    def _part(self, path: Path) -> Path:
        """Return the temporary path for writing `path`, and record new files for `undo`."""
        part = path.with_name(f"{_PART}{path.name}")
        part.unlink(missing_ok=True)  # A leftover from another user's crash would not be writable.
        self._created.append(part)
        if not path.exists():
            self._created.append(path)
        return part

    def _write(self, path: Path, data: bytes) -> None:
        part = self._part(path)
        write_synced(part, data)
        self._store.set_permissions(part)
        part.rename(path)

    def _copy(self, copy: Copy, progress: Progress) -> None:
        path = self._prepare(self._store.targets / copy.location)
        if path.exists() and file_sha256(path, progress) == copy.sha256:
            return
        part = self._part(path)
        if copy.allow_hardlink and _link(copy.source, part):
            size, digest = part.stat().st_size, file_sha256(part, progress)
        else:
            size, digest = _copy(copy.source, part, progress)
        if (size, digest) != (copy.size, copy.sha256):
            raise DamagedError(
                f"{copy.source} does not match its manifest entry",
                f"it has {size} bytes instead of {copy.size}"
                if size != copy.size
                else "rebuild it",
            )
        self._store.set_permissions(part)
        part.rename(path)


def file_sha256(path: Path, progress: Progress = lambda _: None) -> str:
    """Return the SHA-256 of a file in hexadecimal, reporting progress while reading.

    Raises:
        OSError: the file cannot be read, or is not a regular file.
    """
    digest = hashlib.sha256()
    buffer = bytearray(_CHUNK)
    view = memoryview(buffer)
    with open_file(path) as file:
        while size := file.readinto(buffer):
            digest.update(view[:size])
            progress(size)
    return digest.hexdigest()


def _copy(source: Path, target: Path, progress: Progress) -> tuple[int, str]:
    """Copy and fsync a file. Return the size and SHA-256 of the data that was written."""
    digest = hashlib.sha256()
    with source.open("rb") as reader, target.open("wb") as writer:
        while chunk := reader.read(_CHUNK):
            digest.update(chunk)
            writer.write(chunk)
            progress(len(chunk))
        size = writer.tell()
        writer.flush()
        os.fsync(writer.fileno())
    return size, digest.hexdigest()


def _link(source: Path, target: Path) -> bool:
    """Hard-link and fsync a regular file. Return False if that is not possible."""
    if not link(source, target):
        return False
    if not stat.S_ISREG(target.lstat().st_mode):
        target.unlink()
        return False
    target.chmod(0o644)
    with target.open("rb") as file:
        os.fsync(file.fileno())
    return True


def _acquire_lock(lock: int, directory: Path) -> None:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        holder = os.pread(lock, 32, 0).decode("ascii", "replace").strip()
        raise BusyError(
            f"process {holder or '?'} is publishing to {directory}", "wait until it is done"
        ) from error
    except OSError as error:
        raise RepositoryError(f"{directory} cannot be locked: {error.strerror}") from error
    with suppress(OSError):  # Another user's lock file is open read-only.
        os.ftruncate(lock, 0)
        os.pwrite(lock, f"{os.getpid()}\n".encode(), 0)
