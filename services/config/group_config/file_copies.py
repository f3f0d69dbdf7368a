"""Copies of files, links and directories, kept aside under the paths that they stand for."""

from __future__ import annotations

import errno
import hashlib
import os
import stat
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from services.config.writable_paths import within
from services.lib import files

_NO_LINK = os.O_RDONLY | os.O_NOFOLLOW
"""A user who owns a directory can replace its entries with links at any moment."""
_BLOCK_BYTES = 1 << 20


def is_volatile(path: str) -> bool:
    """Return whether a path is lost at a reboot."""
    return within(path, "/run") or within(path, "/tmp")


@dataclass(frozen=True, slots=True)
class FileCopies:
    """A directory with one slot for each path. An empty slot means that the path does not exist.

    A slot of a directory has its mode and owner, but not its entries.
    """

    directory: Path
    volatile_directory: Path | None = None
    """Where the slots of volatile paths are, if they should not outlive their paths."""

    def slot(self, path: str) -> Path:
        directory = self.directory
        if is_volatile(path) and self.volatile_directory:
            directory = self.volatile_directory
        return directory / hashlib.sha256(os.fsencode(path)).hexdigest()[:32]

    def text(self, path: str) -> str:
        """Return the text of a file, or "" if it is none."""
        slot = self.slot(path)
        return slot.read_text(errors="replace") if slot.is_file() else ""

    def keep_only(self, paths: Iterable[str]) -> None:
        """Empty all other slots."""
        kept = set(map(self.slot, paths))
        for directory in filter(None, (self.directory, self.volatile_directory)):
            for slot in set(directory.glob("*")) - kept:
                _remove(slot)


class Tree(FileCopies):
    """The machine's own file system, with the interface of `FileCopies`."""

    def slot(self, path: str) -> Path:
        return self.directory / path.lstrip("/")


def _status(path: Path) -> os.stat_result | None:
    try:
        return path.lstat()
    except (FileNotFoundError, NotADirectoryError):
        return None


def is_directory(path: Path) -> bool:
    """Return whether `path` is a directory, and not a link to one."""
    status = _status(path)
    return status is not None and stat.S_ISDIR(status.st_mode)


def same(one: Path, other: Path) -> bool:
    """Return whether two nodes have the same type, mode, owner and content, or are both missing."""
    left = _status(one)
    right = _status(other)
    if left is None or right is None:
        return left is right
    if (left.st_mode, left.st_uid, left.st_gid) != (right.st_mode, right.st_uid, right.st_gid):
        return False
    if stat.S_ISLNK(left.st_mode):
        return os.readlink(one) == os.readlink(other)
    if stat.S_ISREG(left.st_mode):
        return left.st_size == right.st_size and files.sha256(one) == files.sha256(other)
    return True


def may_differ(wanted: Path, present: Path, keeps_edits: bool) -> bool:
    """Return whether a node that was installed earlier may keep the changes that others made.

    A service may take over its directory, and `runcmd` may edit any file.
    """
    if is_directory(wanted):
        return is_directory(present)
    return keeps_edits and present.is_file()


def copy(source: Path, target: Path) -> None:
    """Make `target` the same as `source`, durably. A file or link is replaced atomically.

    A directory that still has entries is not removed. Raises OSError.
    """
    status = _status(source)
    if status is None or is_directory(source) != is_directory(target):
        _remove(target)
    if status is None:
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    temporary = target.with_name(f".{target.name[:200]}.copy")
    if stat.S_ISREG(status.st_mode):
        with (
            open(os.open(source, _NO_LINK), "rb") as content,
            files.atomic_writer(target, mode=0o600, temporary=temporary) as file,
        ):
            while block := content.read(_BLOCK_BYTES):
                file.write(block)
            file.flush()
            os.fchown(file.fileno(), status.st_uid, status.st_gid)
            os.fchmod(file.fileno(), stat.S_IMODE(status.st_mode))
        return
    if stat.S_ISLNK(status.st_mode):
        temporary.unlink(missing_ok=True)
        temporary.symlink_to(os.readlink(source))
        os.lchown(temporary, status.st_uid, status.st_gid)
        temporary.replace(target)
    elif stat.S_ISDIR(status.st_mode):
        target.mkdir(0o700, exist_ok=True)
        descriptor = os.open(target, _NO_LINK | os.O_DIRECTORY)
        try:
            os.fchown(descriptor, status.st_uid, status.st_gid)
            os.fchmod(descriptor, stat.S_IMODE(status.st_mode))
        finally:
            os.close(descriptor)
    else:
        raise OSError(errno.EINVAL, "it is not a file, a link or a directory", str(source))
    files.sync_directory(target.parent)


def _remove(path: Path) -> None:
    if _status(path) is None:
        return
    try:
        if is_directory(path):
            path.rmdir()
        else:
            path.unlink()
    except OSError as error:
        if error.errno not in (errno.ENOTEMPTY, errno.EBUSY):
            raise
    files.sync_directory(path.parent)


def install(sources: Mapping[str, FileCopies], tree: Tree) -> None:
    """Copy each path from its source into the tree. Removals come first, and make room.

    Raises:
        OSError: the first failure, after all other paths have been tried.
    """
    absent = {path for path, copies in sources.items() if _status(copies.slot(path)) is None}
    failures = []
    for path in (*sorted(absent, reverse=True), *sorted(sources.keys() - absent)):
        try:
            copy(sources[path].slot(path), tree.slot(path))
        except OSError as error:
            failures.append(OSError(error.errno, error.strerror, path))
    if failures:
        raise failures[0]
