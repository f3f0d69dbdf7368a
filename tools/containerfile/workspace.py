"""A tree as a directory on disk, in which commands run.

All files on disk belong to one user and have the same time. Their real owners stay in the tree.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from tools.containerfile.errors import ContainerfileError
from tools.image.tree import layers
from tools.image.tree.layers import Tree
from tools.image.tree.nodes import Blob, Kind, Node

_KINDS = {stat.S_IFDIR: Kind.DIRECTORY, stat.S_IFREG: Kind.FILE, stat.S_IFLNK: Kind.SYMLINK}


class Workspace:
    """A directory that follows a tree. The caller must be able to override file permissions."""

    def __init__(self, root: Path) -> None:
        root.mkdir(parents=True)
        self.root = root
        self._tree = layers.empty()
        # Each path's `_stamp` after the last `write`, by which `read` finds the changed files.
        self._stamps: dict[str, tuple[int, ...]] = {}

    def write(self, tree: Mapping[str, Node]) -> None:
        """Make the directory equal to `tree`. Only what differs is written."""
        self._remove_outdated(tree)
        link_sources: dict[tuple[object, ...], Path] = {}
        for path in sorted(tree.keys() - self._tree.keys()):
            self._create(tree[path], link_sources)
        for path, node in tree.items():
            if node.kind is Kind.DIRECTORY:
                (self.root / path).chmod(node.mode)
            os.utime(self.root / path, (layers.EPOCH, layers.EPOCH), follow_symlinks=False)
        self._tree = dict(tree)
        self._stamps = {path: _stamp(os.lstat(self.root / path)) for path in tree}

    def _remove_outdated(self, tree: Mapping[str, Node]) -> None:
        for path in sorted(self._tree.keys() - {""}, reverse=True):
            old = self._tree[path]
            new = tree.get(path)
            if old.kind is not Kind.DIRECTORY and layers.signature(old) != layers.signature(new):
                (self.root / self._tree.pop(path).path).unlink()
            elif new is None or new.kind is not old.kind:
                (self.root / self._tree.pop(path).path).rmdir()

    def _create(self, node: Node, link_sources: dict[tuple[object, ...], Path]) -> None:
        """Create a node. `link_sources` has the first path of each group of hard links."""
        place = self.root / node.path
        if node.kind is Kind.DIRECTORY:
            place.mkdir()
        elif node.blob is None:
            place.symlink_to(node.target)
        elif node.target and _file_of(node) in link_sources:
            os.link(link_sources[_file_of(node)], place, follow_symlinks=False)
        else:
            if node.target:  # For a regular file, `target` names its group of hard links.
                link_sources[_file_of(node)] = place
            place.write_bytes(node.blob.read())
            place.chmod(node.mode)

    def read(self, user: tuple[int, int], chowned: Mapping[int, tuple[int, int]]) -> Tree:
        """Return the tree that is on disk now. New files belong to `user`.

        `chowned` has the owners that a command asked for, by inode. An ID of -1 means no change.
        """
        tree = {"": self._tree[""]}
        for path, status in self._walk(""):
            node = self._tree.get(path)
            if node is None or _stamp(status) != self._stamps[path]:
                node = self._node(path, status, user)
            if owner := chowned.get(status.st_ino):
                uid, gid = owner
                node = replace(node, uid=node.uid if uid < 0 else uid)
                node = replace(node, gid=node.gid if gid < 0 else gid)
            tree[path] = node
        self._tree = dict(tree)
        return tree

    def _walk(self, folder: str) -> Iterator[tuple[str, os.stat_result]]:
        for name in sorted(os.listdir(self.root / folder)):
            path = os.path.join(folder, name)
            status = os.lstat(self.root / path)
            if stat.S_ISSOCK(status.st_mode):
                (self.root / path).unlink()
                continue
            if stat.S_IFMT(status.st_mode) not in _KINDS or name.startswith(layers.WHITEOUT):
                raise ContainerfileError(
                    f"/{path} cannot be stored in the image", "remove it in the same RUN"
                )
            yield path, status
            if stat.S_ISDIR(status.st_mode):
                yield from self._walk(path)

    def _node(self, path: str, status: os.stat_result, user: tuple[int, int]) -> Node:
        """Return the node of a new or changed path.

        The disk has neither its owner nor its extended attributes. It keeps its earlier owner if it
        is of the same kind as before, and its attributes if its content is the same.
        """
        kind = _KINDS[stat.S_IFMT(status.st_mode)]
        old = self._tree.get(path)
        uid, gid = (old.uid, old.gid) if old and old.kind is kind else user
        node = Node(path, kind, stat.S_IMODE(status.st_mode), uid, gid)
        if kind is Kind.SYMLINK:
            return replace(node, target=os.readlink(self.root / path))
        if kind is Kind.FILE:
            link_group = f"{self.root}:{status.st_ino}" if status.st_nlink > 1 else ""
            node = replace(node, blob=Blob.of_file(self.root / path), target=link_group)
        if old and _sha256(old) == _sha256(node):
            return replace(node, xattrs=old.xattrs)
        return node


def _sha256(node: Node) -> str | None:
    return node.blob.sha256 if node.blob else None


def _file_of(node: Node) -> tuple[object, ...]:
    """Return a key that is equal for the nodes that can be hard links to one file."""
    return node.target, *layers.signature(node)


def _stamp(status: os.stat_result) -> tuple[int, ...]:
    """Return values that change whenever a command changes the file."""
    return status.st_ino, status.st_mode, status.st_size, status.st_mtime_ns, status.st_ctime_ns
