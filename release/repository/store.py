"""The layout of a repository, and the transactions of one that is in a directory.

    metadata/timestamp.json          the only file that is ever replaced
    metadata/<n>.<role>.json         written once per version
    targets/<dir>/<sha256>.<name>    written once per content

Clients reach every file from `timestamp.json` (TUF's consistent snapshots). All other files can
therefore be written and synced in advance without being visible, and renaming the timestamp
publishes them. A failed transaction is rolled back. After a crash, only unreferenced files remain,
and the next transaction overwrites them. `bucket_transaction` does the same in object storage.

Published files are world-readable regardless of the publisher's umask. If the repository directory
is group-writable, new files are too, so that several users can publish.
"""

import errno
import fcntl
import filecmp
import hashlib
import os
import shlex
import stat
import threading
import time
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import IO

from tuf.api.metadata import Metadata, Targets

from release.repository.bucket import BucketPath, contents
from release.repository.bucket.client import in_parallel
from release.repository.bucket.contents import Progress
from release.repository.bucket.headers import digest_in
from release.repository.bucket_transaction import CREATING, BucketTransaction
from release.repository.errors import (
    BusyError,
    DamagedError,
    DiskFullError,
    RefusedError,
    RepositoryError,
)
from release.repository.transaction import TIMESTAMP, Copy, Transaction
from services.lib.files import link, sync_directory, write_synced
from services.lib.runtime import locks
from services.lib.trust.fetch import open_file
from tools.workspace import cache_dir

MOVED_HERE = ".moved"
"""The file that shows that a repository was moved here from another directory or bucket.

It lists the digests of the timestamps that the move has written, or was about to write.
"""
MOVED_TO = ".moved-to"
"""Names the place to which this repository has moved."""

_LOCK_TIMEOUT_S = 1800
"""The wait for the lock is this long because a promotion holds it while it generates deltas."""
_LOCK_POLL_S = 0.2
_LOCK = ".lock"
_PART = ".part-"
_CHUNK = 1 << 20
_FULL = frozenset({errno.ENOSPC, errno.EDQUOT})

_EARLY = ("lost+found", "qualifications")
"""What may be there before the first release. A failed first cut leaves its test results."""
_DATA_FOLDERS = ("metadata", "targets", ".packages", "sources", "qualifications", "reproductions")
_READ_BY_PAGES = ("targets", "releases", "changes", "qualifications")


class Store:
    """A repository in a directory, or at a `BucketPath`. It is created on the first write.

    Attributes:
        on_wait: what happens if another process has the lock. If this is None, a transaction fails
            at once. Otherwise it waits, and calls this function once with a message for the user.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.metadata = directory / "metadata"
        self.targets = directory / "targets"
        self.on_wait: Callable[[str], None] | None = None
        self._loaded: dict[str, bytes] = {}
        self.verified: dict[object, tuple[bytes | None, Metadata[Targets]]] = {}
        """The cache of `load_state`: the content of each verified file, and its parsed role."""

    @property
    def is_bucket(self) -> bool:
        """Whether the repository is in object storage."""
        return isinstance(self.directory, BucketPath)

    @property
    def local_directory(self) -> Path:
        """The directory beside which releases are staged. That of a bucket is in the cache."""
        if not self.is_bucket:
            return self.directory
        name = hashlib.sha256(str(self.directory).encode()).hexdigest()[:16]
        return cache_dir() / "buckets" / name

    def exists(self) -> bool:
        """Return whether anything has been published here.

        Raises:
            DamagedError: there is published metadata, but the timestamp is missing. Machines would
                reject a new timestamp, because its version would restart at 1.
        """
        timestamp = self.metadata / TIMESTAMP
        if timestamp.is_file():
            return True
        # Look for the timestamp again, because a move may have finished just now.
        if (self.directory / MOVED_HERE).is_file() and not timestamp.is_file():
            raise DamagedError(
                f"{timestamp} is missing, and a move to this place was started",
                "finish the move by running it again; if it had finished, restore the file",
            )
        snapshots = self.metadata.glob("[0-9]*.snapshot.json")
        if not self.is_bucket:
            # Snapshot 1 alone is the leftover of a first publication that crashed. A later snapshot
            # shows that there was a timestamp.
            if any(not path.name.startswith("1.") for path in snapshots):
                raise DamagedError(f"{timestamp} is missing", "restore it from a mirror")
            return False
        # In a bucket, the file `CREATING` marks a first publication that has not finished.
        if not any(snapshots) or (self.metadata / CREATING).is_file():
            return False
        if timestamp.is_file():  # The first publisher has just finished.
            return True
        raise DamagedError(
            f"{timestamp} is missing", "finish the move to this bucket, or restore the file"
        )

    def moved_to(self) -> str:
        """Return the place to which the repository has moved, or ""."""
        path = self.directory / MOVED_TO
        return path.read_text(errors="replace").strip() if path.is_file() else ""

    def refuse_moved(self) -> None:
        """Raise RefusedError if the repository has moved, so that machines would miss a change."""
        if place := self.moved_to():
            raise RefusedError(
                f"{self.directory} has moved to {place}",
                f"pass --repository {shlex.quote(place)}, or set STRAKE_REPOSITORY; to publish in "
                f"the old place again, remove {self.directory / MOVED_TO}",
            )

    def foreign_entry(self) -> str:
        """Return the name of an entry that shows that the directory is not a repository, or "".

        A directory with `metadata/` is a repository. Any other may have only dot files and the
        entries in `_EARLY`.
        """
        if self.metadata.is_dir() or not self.directory.exists():
            return ""
        # Some servers go on listing a folder whose objects are gone.
        names = (
            entry.name for entry in self.directory.iterdir() if entry.exists() or not self.is_bucket
        )
        return min((name for name in names if name[0] != "." and name not in _EARLY), default="")

    def make_directory(self, path: Path) -> None:
        """Create a directory in the repository, including its parents."""
        if self.is_bucket or path.is_dir():
            return
        if path == self.directory:
            path.parent.mkdir(parents=True, exist_ok=True)
        else:
            self.make_directory(path.parent)
        path.mkdir(exist_ok=True)
        self.set_permissions(path)

    def set_permissions(self, path: Path) -> None:
        """Make a new file or directory world-readable, and group-writable if the repository is.

        In a group-writable repository, the file is first given the repository's group. If this user
        may not do that, the file keeps another group, and is not made writable for that group.
        """
        top = self.directory.stat()
        status = path.stat()
        group_write_bit = top.st_mode & stat.S_IWGRP
        if group_write_bit and status.st_gid != top.st_gid:
            with suppress(PermissionError):
                os.chown(path, -1, top.st_gid)
                status = path.stat()
        shared = group_write_bit if status.st_gid == top.st_gid else 0
        readable = 0o755 if stat.S_ISDIR(status.st_mode) else 0o644
        path.chmod(stat.S_IMODE(status.st_mode) | readable | shared)

    def replace(self, path: Path, data: bytes) -> None:
        """Atomically write a small file that is neither TUF metadata nor a target.

        Unlike `services.lib.files.write`, this sets the file's group before the rename.
        """
        if isinstance(path, BucketPath):
            path.bucket.put(path.key, data)
            return
        self.make_directory(path.parent)
        part = path.with_name(f"{_PART}{path.name}")
        part.unlink(missing_ok=True)
        write_synced(part, data)
        self.set_permissions(part)
        part.replace(path)
        sync_directory(path.parent)

    def update(self, path: Path, change: Callable[[bytes | None], bytes]) -> None:
        """Replace a small file with `change` of its content, which is None if it is missing.

        Concurrent updates are applied one after the other. `change` may be called several times.
        """
        if isinstance(path, BucketPath):
            self.probe()
            path.bucket.update(path.key, change)
            return
        self.make_directory(path.parent)
        with locks.held(path.parent):
            self.replace(path, change(path.read_bytes() if path.exists() else None))

    def probe(self) -> None:
        """Raise BucketError unless a bucket is writable and honours conditional writes."""
        if isinstance(self.metadata, BucketPath):
            self.metadata.bucket.probe(self.metadata.key)

    def sizes(self, folder: Path, without: Container[str] = ()) -> dict[str, int]:
        """Return the size of every file below a folder, by its path in the repository."""
        if isinstance(folder, BucketPath):
            # A key starts with the repository's own path in the bucket, which is cut off.
            start = len(str(self.directory)) - len(folder.bucket.url)
            listed = folder.bucket.below(folder.key).items()
            return {key[start:]: info.size for key, info in listed if key[start:] not in without}
        found = {}
        for top, _, names in os.walk(folder):
            prefix = f"{os.path.relpath(top, self.directory)}/".removeprefix("./")
            for name in names:
                if prefix + name not in without:
                    path = Path(top, name)
                    found[prefix + name] = path.stat().st_size if path.exists() else 0
        return found

    def all_sizes(self) -> dict[str, int]:
        """Return the size of every file, by its path in the repository.

        An owner may move a folder such as targets/ or targets/alpha to another disk, and leave a
        symbolic link. Links at or below `_DATA_FOLDERS` are therefore followed. A link to a folder
        anywhere else is not part of the repository, and is not followed.
        """
        found = self.sizes(self.directory)
        if self.is_bucket:
            return found
        seen = {self.directory.resolve()}
        pending = [self.directory / name for name in _DATA_FOLDERS]
        while pending:
            folder = pending.pop()
            if folder.is_dir() and (real := folder.resolve()) not in seen:
                if folder.is_symlink():
                    seen.add(real)
                    found |= self.sizes(folder)
                pending += (Path(entry) for entry in os.scandir(folder) if entry.is_dir())
        return found

    def indexed(self) -> AbstractContextManager[None]:
        """Return a context in which the web pages can be made with few requests to a bucket.

        In that context, the folders that the pages read are listed only once, and the small files
        that they need are downloaded in advance. For a directory, the context does nothing.
        """
        directory = self.directory
        if not isinstance(directory, BucketPath):
            return nullcontext()
        results = (directory / "qualifications").key
        return directory.bucket.indexed(
            [(directory / name).key for name in _READ_BY_PAGES],
            lambda key: (
                key.endswith((".manifest.json", ".html", ".pem")) or key.startswith(results)
            ),
        )

    def mirror(self, source: Path, path: Path) -> None:
        """Atomically make `path` a hard link to a published file, or else a copy of it."""
        if isinstance(path, BucketPath):
            if not path.bucket.has(path.key, digest_in(source.name) or ""):
                self.replace(path, source.read_bytes())
            return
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
        """Open a transaction, which is rolled back on an exception. A directory is locked for it.

        Raises:
            BucketError: the bucket is unreachable, or ignores conditional writes.
            BusyError: another transaction is in progress, or still is after the wait.
            DiskFullError: the disk is full.
            RepositoryError: the user has no write permission.
        """
        if isinstance(self.directory, BucketPath):
            yield BucketTransaction(self.directory)
            return
        transaction = DirectoryTransaction(self)
        try:
            self.make_directory(self.metadata)
            self.make_directory(self.targets)
            with self._lock() as lock:
                self._wait_for_lock(lock.fileno())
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

    def _wait_for_lock(self, lock: int) -> None:
        deadline = time.monotonic() + _LOCK_TIMEOUT_S
        is_waiting = False
        while True:
            try:
                _acquire_lock(lock, self.directory)
                return
            except BusyError as error:
                if self.on_wait is None or time.monotonic() >= deadline:
                    raise
                if not is_waiting:
                    self.on_wait(f"waiting, because {error.message}")
                is_waiting = True
            time.sleep(_LOCK_POLL_S)

    def _lock(self) -> IO[bytes]:
        """Open the lock file, and create it if needed. This does not take the lock."""
        path = self.directory / _LOCK
        new = not path.exists()
        try:
            lock = path.open("a+b")
        except PermissionError:
            return path.open("rb")  # Another user owns the file, but flock also works read-only.
        if new:
            self.set_permissions(path)
        return lock

    def preload(self, names: Iterable[str]) -> None:
        """Download published versions of metadata in parallel. They never change."""
        if self.is_bucket:
            new = [name for name in names if name not in self._loaded]
            found = zip(new, in_parallel(self.read, new), strict=True)
            self._loaded |= {name: data for name, data in found if data is not None}

    def read(self, name: str) -> bytes | None:
        """Read a metadata file. Return None if it does not exist.

        Raises:
            OSError: the file cannot be read, or is not a regular file.
        """
        try:
            if self.is_bucket:
                return self._loaded.get(name) or (self.metadata / name).read_bytes()
            with open_file(self.metadata / name) as file:
                return file.read()
        except FileNotFoundError:
            return None


class DirectoryTransaction(Transaction):
    """A transaction that holds the directory's lock, and is committed by a single rename."""

    def __init__(self, store: Store) -> None:
        super().__init__()
        self._store = store
        self._timestamp: Path | None = None
        """The temporary file of the new timestamp, once it is about to be renamed."""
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
        """Copy or hard-link the files."""
        with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
            pending = [pool.submit(self._copy, copy, progress) for copy in copies]
            try:
                for copied in pending:
                    copied.result()
            except BaseException:
                pool.shutdown(cancel_futures=True)
                raise

    def link(self, old: str, new: str) -> None:
        """Hard-link a file within `targets/`, or copy it if the file system refuses the link."""
        source = self._store.targets / old
        target = self._prepare(self._store.targets / new)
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

    def write_metadata(self, name: str, data: bytes) -> bool:
        """Write a version of a role, such as 7.snapshot.json. The result is always True.

        False would mean that another publisher has taken the name, which can happen in a bucket.
        Here we have the lock, so a file of that name can only be the leftover of a crash, and is
        replaced.
        """
        self._write(self._prepare(self._store.metadata / name), data)
        return True

    def publish(self, timestamp: bytes, roots: Mapping[str, bytes]) -> None:
        """Sync all writes, write the new root metadata, and then rename the timestamp.

        `roots` has the content of each new root by its file name. Clients look for the next root by
        name, and see it at once, so the roots are written as late as possible.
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
        """Create the folder of a file that is about to be written. Note it for sync and undo."""
        with self._mutex:
            self._store.make_directory(path.parent)
            # The folder itself may be new, and its entry in its parent must then be synced too.
            self._folders |= {path.parent, path.parent.parent}
            self.written.add(path)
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
        if path.exists() and contents.sha256_of(path, progress) == copy.sha256:
            return
        part = self._part(path)
        if copy.allow_hardlink and _link(copy.source, part):
            size = part.stat().st_size
            digest = contents.sha256_of(part, progress)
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
    """Take the lock without waiting, and write our PID into it for the messages of others."""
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
