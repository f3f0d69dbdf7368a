"""A machine in memory: a writable layer over a real machine or an inventory, which never change."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import PurePosixPath
from typing import Protocol

from services.config.machine import Node, Volume
from services.config.predict import accounts
from services.config.predict.accounts import Account, Accounts
from services.config.predict.inventory import UNKNOWN, UNLISTED
from services.config.writable_paths import within

MAX_TEXT = 256 << 10
"""Larger files are data, not settings, and are not examined."""

_WRITABLE = (
    "/etc",
    "/var",
    "/run",
    "/tmp",
    "/media",
    "/mnt",
    "/dev",
    "/boot",
    "/state",
    "/usr/local",
)
"""The mount points of writable file systems."""
_BIND_MOUNTS = ("/media", "/mnt")
"""These show the directory of the same name in /var."""
_MAX_LINKS = 40
_NAME_MAX = 255
_PATH_MAX = 4095


class LowerLayer(Protocol):
    """The lower layer. It is asked only about paths that contain no symlinks."""

    def node(self, path: str) -> Node | None:
        """Return the node at `path`, or None if it does not exist."""

    def content(self, path: str) -> bytes:
        """Return the content of a file."""

    def readlink(self, path: str) -> str:
        """Return the target of a symlink."""

    def listdir(self, directory: str) -> list[str]:
        """List a directory."""

    def volume(self, device: str) -> Volume | None:
        """Probe a block device."""


def failure(code: int) -> OSError:
    """Return the exception for an error number."""
    return OSError(code, os.strerror(code))


class Simulation:
    """A `MachineView` that can be changed without touching the system."""

    def __init__(self, base: LowerLayer) -> None:
        self._base = base
        self._nodes: dict[str, Node | None] = {}
        """The changes, and the cached answers of `base`, by real path. None means no such file."""
        self._data: dict[str, bytes] = {}
        self._children: dict[str, set[str]] = {}
        """The names that were changed in each directory, including those that were removed."""
        self._base_children: dict[str, list[str]] = {}
        self._resolved: dict[str, str] = {}
        """A cache of the real paths of directories. It is cleared when a symlink changes."""
        self._removed: list[str] = []
        self.denied: set[str] = set()
        """The paths that this process may not read. A prediction about them is a guess."""
        self.mounts: list[str] = []
        """The mount points that the config's steps have added to `_WRITABLE`."""
        self.accounts = self._read_accounts()

    def node(self, path: str) -> Node | None:
        """Return the node at `path`, without following a symlink in the last component."""
        return self._node(self.resolve(path, follow=False))

    def stat(self, path: str) -> Node | None:
        """Return the node at `path`, following symlinks."""
        node = self._node(self.resolve(path))
        return None if node is None or node.kind == "link" else node

    def content(self, path: str) -> bytes:
        """Return the content of a file, `UNKNOWN`, or nothing if there is no such file."""
        real = self.resolve(path)
        node = self._node(real)
        if node is None or node.kind != "file":
            return b""
        if real in self._data:
            return self._data[real]
        try:
            return self._base.content(real)
        except OSError:
            self.denied.add(real)
            return UNKNOWN

    def text(self, path: str) -> str:
        """Return the content of a text file, or "" if it is missing, binary, huge or unknown."""
        data = self.content(path)
        return "" if len(data) > MAX_TEXT or b"\0" in data else data.decode(errors="replace")

    def readlink(self, path: str) -> str:
        """Return the target of a symlink."""
        return self._target(self.resolve(path, follow=False))

    def listdir(self, directory: str) -> list[str]:
        """Return the sorted entries of a directory, or nothing if it does not exist."""
        real = self.resolve(directory)
        if self._node(real) is None:
            return []
        if real not in self._base_children:
            try:
                self._base_children[real] = self._base.listdir(real)
            except (OSError, ValueError) as error:
                self._base_children[real] = []
                if isinstance(error, PermissionError):
                    self.denied.add(real)
        names = {*self._base_children[real], *self._children.get(real, ())} - {UNLISTED}
        return sorted(name for name in names if self._node(f"{real.rstrip('/')}/{name}"))

    def glob(self, pattern: str) -> list[str]:
        """Return the sorted paths that match an absolute shell pattern."""
        paths = [""]
        for part in pattern.strip("/").split("/"):
            if any(letter in part for letter in "*?["):
                found = ((path, name) for path in paths for name in self.listdir(path or "/"))
                paths = [f"{path}/{name}" for path, name in found if fnmatchcase(name, part)]
            else:
                paths = [f"{path}/{part}" for path in paths]
        return [path for path in paths if self.node(path)]

    def is_read_only(self, path: str) -> bool:
        """Return whether `path` is on a read-only file system."""
        return not self.mount_point(path)

    def mount_point(self, path: str) -> str:
        """Return the mount point of the writable file system that holds `path`, or ""."""
        real = self.resolve(path, follow=False)
        return max((p for p in (*_WRITABLE, *self.mounts) if within(real, p)), key=len, default="")

    def uid(self, name: str) -> int | None:
        """Return the UID of a user, or None if the user does not exist."""
        return self.accounts.uid(name)

    def gid(self, name: str) -> int | None:
        """Return the GID of a group, or None if the group does not exist."""
        return self.accounts.gid(name)

    def volume(self, device: str) -> Volume | None:
        """Probe a block device. If this process cannot, assume that it is empty."""
        try:
            return self._base.volume(device)
        except (OSError, ValueError):
            return Volume()

    def is_missing(self, path: str) -> bool:
        """Return whether it is certain that nothing exists at `path`."""
        real = self.resolve(path)
        if self.stat(real) or real in self.denied:
            return False
        # It may still exist if the inventory does not list the nearest directory above it.
        parent = next(str(p) for p in PurePosixPath(real).parents if self._node(str(p)))
        return self._node(f"{parent.rstrip('/')}/{UNLISTED}") is None

    def resolve(self, path: str, *, follow: bool = True) -> str:
        """Resolve the symlinks in a path. In a loop, the remaining links are left as they are."""
        directory, _, last = path.rpartition("/")
        if directory not in self._resolved:
            self._resolved[directory] = self._walk("", f"{directory}/.", follow=True)
        return self._walk(self._resolved[directory], last, follow=follow) or "/"

    def _walk(self, real: str, relative: str, *, follow: bool) -> str:
        """Resolve `relative` from the directory `real`, which has no links. The root is ""."""
        pending = relative.split("/")[::-1]  # a stack, with the next name on top
        links = 0
        while pending:
            name = pending.pop()
            if name == "..":
                real = real.rpartition("/")[0]
            elif name not in ("", "."):
                parent = f"/var{real}" if real in _BIND_MOUNTS else real
                real = f"{parent}/{name}"
                node = self._node(real) if follow or pending else None
                if node and node.kind == "link" and links < _MAX_LINKS:
                    target = self._target(real)
                    real = "" if target.startswith("/") else parent
                    links += 1
                    pending += target.split("/")[::-1]
            if len(real) > _PATH_MAX:
                break
        return real

    def walk_up(self, path: str, *, follow: bool = True) -> Iterator[tuple[str, Node]]:
        """Yield the existing directories above `path`, from the nearest to the root."""
        for parent in map(str, PurePosixPath(self.resolve(path, follow=follow)).parents):
            if node := self._node(parent):
                yield parent, node

    def obstacle(self, user: Account, path: str, bits: int) -> str:
        """Return the path whose mode denies `user` the access `bits` (r=4, x=1), or ""."""
        gids = {user.gid, *self.accounts.groups_of(user).values()}
        needed = [(parent, node, os.X_OK) for parent, node in self.walk_up(path)][::-1]
        if target := self.stat(path):
            needed.append((self.resolve(path), target, bits))
        if user.uid == 0:
            return ""
        for name, node, wanted in needed:
            if node.uid == user.uid:
                granted = (node.mode & 0o700) >> 6
            elif node.gid in gids:
                granted = (node.mode & 0o070) >> 3
            else:
                granted = node.mode & 0o007
            if wanted & ~granted:
                return name
        return ""

    def put(self, path: str, node: Node | None, data: bytes | None = None) -> None:
        """Create, change or remove a node. `data` is a file's content or a symlink's target.

        Raises:
            OSError: the path is read-only or too long.
        """
        real = self.resolve(path, follow=False)
        parent, _, name = real.rpartition("/")
        if len(name.encode(errors="replace")) > _NAME_MAX or len(real) > _PATH_MAX:
            raise failure(errno.ENAMETOOLONG)
        if self.is_read_only(real):
            raise failure(errno.EROFS)
        if any(version and version.kind == "link" for version in (node, self._node(real))):
            self._resolved.clear()
        self._nodes[real] = node
        self._children.setdefault(parent, set()).add(name)
        if data is not None:
            self._data[real] = data
            if real in accounts.FILES:
                self.accounts = self._read_accounts()

    def remove_tree(self, path: str) -> None:
        """Remove a directory with everything in it."""
        real = self.resolve(path)
        self._removed.append(real)
        self._resolved.clear()
        self._nodes = {name: n for name, n in self._nodes.items() if not within(name, real)}

    def make_directories(self, path: str, uid: int = 0, gid: int = 0) -> None:
        """Create a directory and its missing parents, like `mkdir -p`. Raises OSError."""
        if len(path) > _PATH_MAX:
            raise failure(errno.ENAMETOOLONG)
        missing = []
        for directory in map(str, (PurePosixPath(path), *PurePosixPath(path).parents)):
            node = self.stat(directory)
            if node and node.kind == "directory":
                break
            missing.append(directory)
        for directory in reversed(missing):
            if self.node(directory):
                raise OSError(errno.ENOTDIR, f"{directory} is not a directory")
            self.put(directory, Node("directory", 0o755, uid, gid))

    def _node(self, real: str) -> Node | None:
        if real not in self._nodes:
            if any(within(real, directory) for directory in self._removed):
                return None
            try:
                self._nodes[real] = self._base.node(real)
            except (OSError, ValueError) as error:  # a step that uses such a path reports it
                self._nodes[real] = None
                if isinstance(error, PermissionError):
                    self.denied.add(real)
        return self._nodes[real]

    def _target(self, real: str) -> str:
        return os.fsdecode(self._data[real]) if real in self._data else self._base.readlink(real)

    def _read_accounts(self) -> Accounts:
        return Accounts.parse(lambda path: self.content(path).decode(errors="replace"))
