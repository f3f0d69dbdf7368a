"""In-memory model of a file tree.

A tree is a dict that maps paths to `Node`s. Paths are relative to the root, such as "usr/bin/env".
They have no leading or trailing slash and no symlinks among their parents. The root itself is "".

Owners are numeric IDs. `Node.owner` keeps the user and group names from the package until the
image's user database is known.
"""

from __future__ import annotations

import enum
import hashlib
import io
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from services.lib.files import sha256
from tools.image.errors import ImageError


class Kind(enum.Enum):
    """The file types that an image can contain. Devices and sockets are created at run time."""

    DIRECTORY = "dir"
    FILE = "file"
    SYMLINK = "link"
    HARDLINK = "hard"


@dataclass(frozen=True, slots=True)
class Blob:
    """The content of a file: either bytes in memory, or `size` bytes at `offset` in `path`."""

    size: int
    sha256: str
    content: bytes | None = None
    path: Path | None = None
    offset: int = 0

    @classmethod
    def of(cls, content: bytes) -> Blob:
        """Return a blob that holds `content` in memory."""
        return cls(len(content), hashlib.sha256(content).hexdigest(), content)

    @classmethod
    def of_file(cls, path: Path) -> Blob:
        """Return a blob for a file, which is hashed now and read again on demand."""
        return cls(path.stat().st_size, sha256(path), path=path)

    def read(self) -> bytes:
        """Return the content."""
        if self.content is not None:
            return self.content
        assert self.path is not None
        with self.path.open("rb") as stream:
            stream.seek(self.offset)
            return stream.read(self.size)

    def open(self) -> BinaryIO:
        """Return the content as a seekable stream."""
        return io.BytesIO(self.read())


@dataclass(frozen=True, slots=True)
class Node:
    """A file, directory or link in a tree.

    Attributes:
        mode: the permission bits, without the file type.
        origin: the package or other source that provided the node.
        target: the target of a symlink, or the path of the node that holds a hard link's content.
        owner: the user and group names, or empty strings if only the IDs are known.
        xattrs: the extended attributes, as sorted (name, value) pairs.
    """

    path: str
    kind: Kind
    mode: int
    uid: int = 0
    gid: int = 0
    origin: str = ""
    target: str = ""
    blob: Blob | None = None
    owner: tuple[str, str] = ("", "")
    xattrs: tuple[tuple[str, bytes], ...] = field(default=())


def directory(path: str, origin: str, mode: int = 0o755) -> Node:
    """Return a directory node that is owned by root."""
    return Node(path, Kind.DIRECTORY, mode, origin=origin)


def file(path: str, content: bytes, origin: str, mode: int = 0o644) -> Node:
    """Return a file node that is owned by root and holds its content in memory."""
    return Node(path, Kind.FILE, mode, origin=origin, blob=Blob.of(content))


def symlink(path: str, target: str, origin: str) -> Node:
    """Return a symlink node."""
    return Node(path, Kind.SYMLINK, 0o777, origin=origin, target=target)


def parents(path: str) -> Iterator[str]:
    """Yield the ancestors of `path`, from its parent up to the root, which is the empty string."""
    while path:
        path = path.rpartition("/")[0]
        yield path


def content(tree: Mapping[str, Node], path: str) -> bytes:
    """Return the content of a regular file or hard link.

    Raises:
        ImageError: there is no such file.
    """
    node = tree.get(path)
    if node is not None and node.kind is Kind.HARDLINK:
        node = tree.get(node.target)
    if node is None or node.blob is None:
        raise ImageError(f"the tree has no file {path}")
    return node.blob.read()


def real_path(tree: Mapping[str, Node], path: str, limit: int = 40) -> str | None:
    """Resolve all symlinks in `path` within the tree. The result does not have to exist.

    Return None if the symlinks form a loop, or if an intermediate component is not a directory.
    """
    todo = _as_stack(path)
    done: list[str] = []
    while todo:
        part = todo.pop()
        if part == "..":
            done = done[:-1]
            continue
        done.append(part)
        node = tree.get("/".join(done))
        if node is None or node.kind is Kind.DIRECTORY:
            continue
        if node.kind is not Kind.SYMLINK:
            if todo:
                return None
            continue
        if limit == 0:
            return None
        limit -= 1
        done = [] if node.target.startswith("/") else done[:-1]
        todo += _as_stack(node.target)
    return "/".join(done)


def _as_stack(path: str) -> list[str]:
    return [part for part in reversed(path.split("/")) if part not in ("", ".")]


def add_node(tree: dict[str, Node], node: Node) -> None:
    """Add a node to the tree, and create its missing parent directories.

    Raises:
        ImageError: an ancestor exists but is not a directory.
    """
    for parent in parents(node.path):
        found = tree.get(parent)
        if found is None:
            tree[parent] = directory(parent, node.origin)
        elif found.kind is not Kind.DIRECTORY:
            raise ImageError(
                f"/{node.path} ({node.origin}) is under /{parent} ({found.origin}),"
                " which is not a directory",
                f"put it under {found.target}" if found.target else "",
            )
    tree[node.path] = node


def from_directory(root: Path, origin: str) -> Iterator[Node]:
    """Yield nodes for everything under a source directory, in a deterministic order.

    The nodes are owned by root. A file's mode is 0755 if it is executable and 0644 otherwise, so
    the umask of the checkout has no effect. BUILD files, .gitkeep files and __pycache__ directories
    are skipped.
    """
    for folder, names, files in os.walk(root):
        names.sort()
        names[:] = [name for name in names if name != "__pycache__"]
        base = Path(folder).relative_to(root).as_posix()
        for name in sorted((*names, *files)):
            path = name if base == "." else f"{base}/{name}"
            if node := _from_source(Path(folder, name), path, origin):
                yield node


def _from_source(source: Path, path: str, origin: str) -> Node | None:
    if source.is_symlink():
        return symlink(path, os.readlink(source), origin)
    if source.is_dir():
        return directory(path, origin)
    if source.name in ("BUILD", ".gitkeep"):
        return None
    mode = 0o755 if source.stat().st_mode & 0o100 else 0o644
    return Node(path, Kind.FILE, mode, origin=origin, blob=Blob.of_file(source))
