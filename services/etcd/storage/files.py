"""The file system interface of the WAL and the snapshot store.

`Files` offers only operations whose durability guarantees are known. `PosixFiles` implements it on
a real directory. All operations raise OSError, which callers convert to storage errors.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Protocol

from services.lib.files import sync_directory

_TEMPORARY = ".tmp"
_ZEROS = bytes(1 << 20)


class Handle(Protocol):
    """An open file. Offsets and lengths are in bytes."""

    def write(self, offset: int, data: bytes) -> None:
        """Write all of `data`. The data is durable after the next `sync`."""

    def sync(self) -> None:
        """Make all written data durable."""

    def read(self, offset: int, length: int) -> bytes:
        """Read up to `length` bytes at `offset`."""

    def close(self) -> None:
        """Close the file."""


class Files(Protocol):
    """A directory whose files are addressed by name."""

    def names(self) -> list[str]:
        """Return the sorted file names, excluding temporary files."""

    def path(self, name: str) -> str:
        """Return the path of a file, for error messages."""

    def open(self, name: str) -> Handle:
        """Open an existing file for reading and writing."""

    def create(self, name: str, size: int, header: bytes) -> Handle:
        """Atomically and durably create a zero-filled file that starts with `header`."""

    def create_temp(self, name: str) -> Handle:
        """Create a temporary file that `publish` later renames to `name`."""

    def publish(self, name: str) -> None:
        """Durably rename a synced temporary file to its final name."""

    def remove(self, name: str) -> None:
        """Delete a file and its temporary file. A crash may undo the deletion."""


class PosixHandle:
    """A `Handle` on a file descriptor."""

    __slots__ = ("_fd", "_fsync")

    def __init__(self, fd: int, fsync: bool = True) -> None:
        self._fd = fd
        self._fsync = fsync

    def write(self, offset: int, data: bytes) -> None:
        done = os.pwrite(self._fd, data, offset)
        while done < len(data):
            done += os.pwrite(self._fd, data[done:], offset + done)

    def sync(self) -> None:
        if self._fsync:
            os.fdatasync(self._fd)

    def read(self, offset: int, length: int) -> bytes:
        return os.pread(self._fd, length, offset)

    def close(self) -> None:
        os.close(self._fd)

    def preallocate(self, size: int) -> None:
        """Preallocate `size` bytes, which read as zeros."""
        try:
            os.posix_fallocate(self._fd, 0, size)
        except OSError as error:
            if error.errno not in (errno.EOPNOTSUPP, errno.EINVAL):
                raise
            for offset in range(0, size, len(_ZEROS)):
                self.write(offset, _ZEROS[: size - offset])


class PosixFiles:
    """`Files` on a real directory, which is created if necessary.

    If `fsync` is false, nothing is synced. Written data then survives a crash of the process, but
    not a crash of the machine.
    """

    def __init__(self, directory: Path, fsync: bool = True) -> None:
        self.directory = directory
        self._fsync = fsync
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)

    def names(self) -> list[str]:
        found = (p.name for p in self.directory.iterdir() if p.is_file())
        return sorted(name for name in found if not name.endswith(_TEMPORARY))

    def path(self, name: str) -> str:
        return str(self.directory / name)

    def open(self, name: str) -> PosixHandle:
        return PosixHandle(os.open(self.path(name), os.O_RDWR | os.O_CLOEXEC), self._fsync)

    def create(self, name: str, size: int, header: bytes) -> PosixHandle:
        handle = self.create_temp(name)
        try:
            handle.preallocate(size)
            handle.write(0, header)
            handle.sync()
            self.publish(name)
        except OSError:
            handle.close()
            self.remove(name + _TEMPORARY)
            raise
        return handle

    def create_temp(self, name: str) -> PosixHandle:
        flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        return PosixHandle(os.open(self.path(name) + _TEMPORARY, flags, 0o600), self._fsync)

    def publish(self, name: str) -> None:
        os.rename(self.path(name) + _TEMPORARY, self.path(name))
        if self._fsync:
            sync_directory(self.directory)

    def remove(self, name: str) -> None:
        for path in (self.path(name), self.path(name) + _TEMPORARY):
            if os.path.exists(path):
                os.unlink(path)

    def remove_temp_files(self) -> None:
        """Delete the temporary files that a crash left behind."""
        for path in self.directory.glob("*" + _TEMPORARY):
            path.unlink()
