"""The contents of an initrd: its directories, and programs of the image with their libraries."""

from __future__ import annotations

import io
import posixpath
import stat
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath

from tools.elf.loader import find_library
from tools.elf.model import ElfInfo
from tools.elf.reader import read_elf
from tools.elf.tree import Tree
from tools.image.boot.cpio import Member, directory
from tools.image.errors import ImageError

_BIN_DIRECTORIES = ("/usr/bin", "/usr/sbin")
_ELF = b"\x7fELF"
_MERGED_USR_LINKS = ("bin", "lib", "lib64", "sbin")
_DIRECTORIES = ("dev", "proc", "run", "sys", "sysroot")


def skeleton() -> list[Member]:
    """Return the mount points of an initrd, and its links into /usr."""
    return [
        *(directory(path) for path in _DIRECTORIES),
        *(Member(name, stat.S_IFLNK | 0o777, f"usr/{name}".encode()) for name in _MERGED_USR_LINKS),
    ]


def members(tree: Tree, names: Iterable[str]) -> list[Member]:
    """Return cpio members for the named programs, their libraries, interpreters and directories.

    Every file is stored at its real path. Other names by which it is requested become symbolic
    links.

    Raises:
        ImageError: a program or one of its dependencies is not in the tree.
    """
    closure = _Closure(tree)
    for name in names:
        closure.add(closure.program(name))
    return list(closure.members())


class _Closure:
    """A collector of programs and of all files that they need in order to start."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._files: dict[str, bytes] = {}
        self._links: dict[str, str] = {}
        self._infos: dict[str, ElfInfo | None] = {}

    def program(self, name: str) -> str:
        """Return the path of a program in /usr/bin or /usr/sbin."""
        for bin_directory in _BIN_DIRECTORIES:
            if self._tree.find(f"{bin_directory}/{name}"):
                return f"{bin_directory}/{name}"
        raise ImageError(f"the image has no program {name}")

    def add(self, requested: str) -> None:
        """Add the file at a path and, recursively, its interpreter and libraries."""
        real = self._tree.find(requested)
        if real is None:
            raise ImageError(f"the image has no {requested}")
        link_path = self._resolve_parent(requested)
        if link_path != real:
            self._links[link_path] = real
        if real in self._files:
            return
        self._files[real] = self._content(real)
        info = self._info(real)
        if info is None:
            return
        if info.interpreter:
            self.add(info.interpreter)
        for name in info.needed:
            library = find_library(self._tree, self._info, real, info, name)
            if library is None:
                raise ImageError(f"{real} needs {name}, which the image does not have")
            # `library` is the real file. Adding it by its needed name also adds the link to it.
            self.add(posixpath.join(posixpath.dirname(library), name))

    def members(self) -> Iterator[Member]:
        """Yield the collected files and symbolic links, and their parent directories."""
        paths = (*self._files, *self._links)
        folders = {str(parent)[1:] for path in paths for parent in PurePosixPath(path).parents}
        yield from (directory(folder) for folder in sorted(folders - {""}))
        for path, data in sorted(self._files.items()):
            yield Member(path[1:], stat.S_IFREG | 0o755, data)
        for path, real in sorted(self._links.items()):
            yield Member(path[1:], stat.S_IFLNK | 0o777, real.encode())

    def _resolve_parent(self, requested: str) -> str:
        """Resolve the symbolic links in all but the last component of a path."""
        folder = self._tree.resolve(posixpath.dirname(requested))
        return posixpath.join(folder or "/", posixpath.basename(requested))

    def _content(self, path: str) -> bytes:
        entry = self._tree.get(path)
        if entry is None or entry.open is None:
            raise ImageError(f"{path} is not a regular file in the image")
        with entry.open() as stream:
            return stream.read()

    def _info(self, path: str) -> ElfInfo | None:
        if path not in self._infos:
            data = self._files.get(path) or self._content(path)
            is_elf = data.startswith(_ELF)
            self._infos[path] = read_elf(io.BytesIO(data), path) if is_elf else None
        return self._infos[path]
