"""Unpack .deb files into a tree, with the same result for root and unprivileged users.

Paths are rewritten for a merged /usr: files in `/bin`, `/sbin` and `/lib*` go under `/usr`.
Ownership and setuid and setgid bits are dropped, so that a cached tree grants no privileges. Files
are read-only, and directories have mode 0755 until the caller seals the tree. Device nodes are
skipped, and all timestamps are set to one value.

Packages can be added in any order and from several threads. The result is the same, because it is
an error for two packages to have different contents at one path.
"""

from __future__ import annotations

import hashlib
import os
import posixpath
import tarfile
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from tools.debian.deb import Deb
from tools.debian.errors import DebError, DebianError
from tools.debian.manifest import Entry
from tools.debian.store import as_store_error

MERGED = ("bin", "sbin", "lib", "lib32", "lib64", "libx32")

_COPY_BYTES = 1 << 20
_DIRECTORY_MODE = 0o555


def clean_path(name: str, package: str) -> str:
    """Return a tar member's normalized relative path in a tree with a merged /usr.

    Raises:
        DebError: the path is absolute or contains `..`.
    """
    if name.startswith("/") or ".." in name.split("/") or "\0" in name:
        raise DebError(f"{package}: {name!r} is outside the tree")
    path = posixpath.normpath(name)
    if path == ".":
        return ""
    first, _, rest = path.partition("/")
    return f"usr/{path}" if first in MERGED and rest else path


def members(deb: Deb) -> Iterator[tuple[str, tarfile.TarInfo, tarfile.TarFile]]:
    """Yield (path in the tree, member, tar) for each member of the data tar. Raises DebError."""
    with deb.data() as tar:
        for member in tar:
            path = clean_path(member.name, deb.path.name)
            if path in MERGED and member.isdir():
                path = f"usr/{path}"
            if path:
                yield path, member, tar


class Unpacker:
    """A builder that unpacks packages into a tree and records a manifest entry for each path."""

    def __init__(self, tree: Path, mtime: int, skip: Sequence[str] = ()) -> None:
        """`skip` lists the path prefixes to omit."""
        self._tree = os.fspath(tree)
        self._mtime = mtime
        self._skip = tuple(skip)
        self._entries: dict[str, Entry] = {}
        self._owners: dict[str, str] = {}
        self._mutex = threading.RLock()
        self._stopped = False

    def add(self, deb: Deb, package: str) -> None:
        """Unpack one package.

        Raises:
            DebError: the package is corrupt, a member would escape the tree or be written through a
                symlink, or a path conflicts with another package.
            StoreError: the tree cannot be written.
        """
        for path, member, tar in members(deb):
            if self._stopped:
                raise DebianError("stopped")
            if path.startswith(self._skip):
                continue
            with as_store_error(Path(self._tree, path)):
                self._member(path, member, tar, package)

    def stop(self) -> None:
        """Make all running `add` calls abort at their next member."""
        self._stopped = True

    def has(self, path: str) -> bool:
        """Return whether the tree contains `path`."""
        return path in self._entries

    def entries(self) -> list[Entry]:
        """Return the manifest entries, with the modes that paths have once the tree is sealed."""
        return list(self._entries.values())

    def directory(self, path: str, owner: str = "layout") -> None:
        """Create a directory and its parents. Raises DebError on a conflict."""
        known = self._entries.get(path)
        if known is not None and known.kind == "d":
            return
        if parent := posixpath.dirname(path):
            self.directory(parent, owner)
        # Hold the lock across both, so no thread sees the entry before the directory exists.
        with self._mutex:
            if self._claim(Entry(path, "d", _DIRECTORY_MODE, 0, ""), owner):
                os.mkdir(f"{self._tree}/{path}", 0o755)

    def link(self, path: str, target: str, owner: str = "layout") -> None:
        """Create a symlink. Raises DebError on a conflict."""
        self._create_parents(path, owner)
        if self._claim(Entry(path, "l", 0o777, 0, target), owner):
            full = f"{self._tree}/{path}"
            os.symlink(target, full)
            os.utime(full, (self._mtime, self._mtime), follow_symlinks=False)

    def file(self, path: str, content: bytes, owner: str = "layout") -> None:
        """Create a file with mode 0444. Raises DebError on a conflict."""
        self._create_parents(path, owner)
        digest = hashlib.sha256(content).hexdigest()
        if self._claim(Entry(path, "f", 0o444, len(content), digest), owner):
            self._write(path, 0o444, iter([content]))

    def _member(
        self, path: str, member: tarfile.TarInfo, tar: tarfile.TarFile, package: str
    ) -> None:
        if member.isdir():
            self.directory(path, package)
        elif member.issym():
            self.link(path, member.linkname, package)
        elif member.islnk():
            self._hard_link(path, member, package)
        elif member.isfile():
            self._regular(path, member, tar, package)

    def _hard_link(self, path: str, member: tarfile.TarInfo, package: str) -> None:
        source = clean_path(member.linkname, package)
        known = self._entries.get(source)
        if known is None or known.kind != "f" or self._owners[source] != package:
            raise DebError(f"{package}: {path} is a hard link to {source}, not to its own file")
        self._create_parents(path, package)
        if self._claim(Entry(path, "f", known.mode, known.size, known.content), package):
            os.link(f"{self._tree}/{source}", f"{self._tree}/{path}", follow_symlinks=False)

    def _regular(
        self, path: str, member: tarfile.TarInfo, tar: tarfile.TarFile, package: str
    ) -> None:
        self._create_parents(path, package)
        mode = member.mode & 0o555
        # The hash is known only after reading, so claim the path first and add the hash later.
        blank = Entry(path, "f", mode, member.size, "")
        is_new = self._claim(blank, package)
        pieces = _pieces(member, tar, package)
        digest = self._write(path, mode, pieces) if is_new else _hash(pieces)
        with self._mutex:
            known = self._entries[path]
            if known.content not in ("", digest):
                self._conflict(path, package)
            self._entries[path] = Entry(path, "f", mode, member.size, digest)

    def _write(self, path: str, mode: int, pieces: Iterator[bytes]) -> str:
        digest = hashlib.sha256()
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
        fd = os.open(f"{self._tree}/{path}", flags, 0o600)
        try:
            for piece in pieces:
                digest.update(piece)
                view = memoryview(piece)
                while view:
                    view = view[os.write(fd, view) :]
            os.fchmod(fd, mode)
            os.utime(fd, (self._mtime, self._mtime))
        finally:
            os.close(fd)
        return digest.hexdigest()

    def _create_parents(self, path: str, owner: str) -> None:
        if parent := posixpath.dirname(path):
            self.directory(parent, owner)

    def _claim(self, entry: Entry, owner: str) -> bool:
        """Register an entry. Return True if its path is new, or False if it is a duplicate."""
        with self._mutex:
            known = self._entries.get(entry.path)
            if known is None:
                self._entries[entry.path] = entry
                self._owners[entry.path] = owner
                return True
        # The hash of a file may not be known yet. `_regular` compares it after reading.
        are_files = known.kind == entry.kind == "f"
        may_be_same_file = are_files and known.size == entry.size and known.mode == entry.mode
        if known != entry and not may_be_same_file:
            self._conflict(entry.path, owner)
        return False

    def _conflict(self, path: str, owner: str) -> None:
        raise DebError(
            f"packages {self._owners[path]} and {owner} conflict at {path}",
            "they cannot be in one set: correct os/packages/packages.toml",
        )


def _pieces(member: tarfile.TarInfo, tar: tarfile.TarFile, package: str) -> Iterator[bytes]:
    content = tar.extractfile(member)
    left = member.size
    while left and content is not None:
        data = content.read(min(left, _COPY_BYTES))
        if not data:
            raise DebError(f"{package} is damaged: {member.name} is truncated")
        left -= len(data)
        yield data


def _hash(pieces: Iterator[bytes]) -> str:
    digest = hashlib.sha256()
    for piece in pieces:
        digest.update(piece)
    return digest.hexdigest()
