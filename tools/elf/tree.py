"""A read-only view of a file tree that does not have to exist on disk.

Paths are normalized and absolute within the tree, such as `/usr/bin/true`. Symbolic links are
resolved inside the tree, so `/lib` → `usr/lib` never refers to the host's files.
"""

from __future__ import annotations

import posixpath
import stat
import tarfile
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import BinaryIO, cast

CAPABILITY_XATTR = "security.capability"
_MAX_LINKS = 40


@dataclass(frozen=True, slots=True)
class TreeEntry:
    """A file, directory or symbolic link.

    `mode` holds the type and permission bits, as in stat(2). `target` is the target of a symbolic
    link. `package` names the file's package in messages. `capability` is the raw value of the
    security.capability xattr.
    """

    mode: int
    open: Callable[[], BinaryIO] | None = None
    target: str = ""
    package: str = ""
    owner: tuple[int, int] = (0, 0)
    capability: bytes = b""

    @property
    def is_file(self) -> bool:
        return stat.S_ISREG(self.mode)

    @property
    def is_link(self) -> bool:
        return stat.S_ISLNK(self.mode)


class Tree:
    """An immutable mapping of absolute paths to entries. Directories may be omitted."""

    def __init__(self, entries: Mapping[str, TreeEntry]) -> None:
        self._entries = entries
        self._resolved: dict[str, str | None] = {"/": "/"}

    def files(self) -> Iterator[tuple[str, TreeEntry]]:
        """Yield the regular files, sorted by path."""
        for path in sorted(self._entries):
            if self._entries[path].is_file:
                yield path, self._entries[path]

    def get(self, path: str) -> TreeEntry | None:
        """Return the entry at exactly `path`, without following symbolic links."""
        return self._entries.get(path)

    def find(self, path: str) -> str | None:
        """Return `path` with all symbolic links resolved, or None if the result does not exist."""
        real = self.resolve(path)
        return real if real in self._entries else None

    def resolve(self, path: str) -> str | None:
        """Return `path` with all symbolic links resolved, or None if the links form a loop.

        The result does not have to exist.
        """
        return self._walk(posixpath.normpath(path), _MAX_LINKS)

    def _walk(self, path: str, links_left: int) -> str | None:
        """Resolve the parent of `path`, and then its last component, if that is a link."""
        if path in self._resolved:
            return self._resolved[path]
        parent, name = posixpath.split(path)
        real_parent = self._walk(parent, links_left)
        real: str | None = None
        if real_parent is not None:
            unresolved = posixpath.join(real_parent, name)
            entry = self._entries.get(unresolved)
            if entry is None or not entry.is_link:
                real = unresolved
            elif links_left:
                target = posixpath.normpath(posixpath.join(real_parent, entry.target))
                real = self._walk(target, links_left - 1)
        # A walk that began with fewer links left may have given up too early, so it is not cached.
        if links_left == _MAX_LINKS:
            self._resolved[path] = real
        return real


def from_tar(archive: tarfile.TarFile) -> Tree:
    """Return the tree in an uncompressed tar archive, which must stay open while it is used."""
    entries: dict[str, TreeEntry] = {}
    for member in archive:
        path = posixpath.normpath(posixpath.join("/", member.name))
        if member.islnk():
            linked = entries.get(posixpath.normpath(posixpath.join("/", member.linkname)))
            if linked is not None:
                entries[path] = linked
            continue
        entries[path] = _tar_entry(archive, member)
    return Tree(entries)


_TAR_TYPES = {
    tarfile.DIRTYPE: stat.S_IFDIR,
    tarfile.SYMTYPE: stat.S_IFLNK,
    tarfile.CHRTYPE: stat.S_IFCHR,
    tarfile.BLKTYPE: stat.S_IFBLK,
    tarfile.FIFOTYPE: stat.S_IFIFO,
}


def _tar_entry(archive: tarfile.TarFile, member: tarfile.TarInfo) -> TreeEntry:
    capability = member.pax_headers.get(f"SCHILY.xattr.{CAPABILITY_XATTR}", "")
    return TreeEntry(
        _TAR_TYPES.get(member.type, stat.S_IFREG) | (member.mode & 0o7777),
        open=(lambda: cast(BinaryIO, archive.extractfile(member))) if member.isreg() else None,
        target=member.linkname if member.issym() else "",
        owner=(member.uid, member.gid),
        capability=capability.encode("utf-8", "surrogateescape"),
    )
