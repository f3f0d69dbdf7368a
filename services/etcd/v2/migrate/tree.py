"""A model of upstream's v2 store, with just enough behavior to replay its log.

A log holds requests, not results, so a request that failed upstream has to fail here. The index
must also advance as it did upstream, because `prevIndex` and the names of in-order keys depend on
it. A request that fails returns False.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count

_MIN_EXPIRATION = 946_684_800 * 10**9
"""Upstream treats a time before the year 2000 as no expiration."""
_READ_ONLY = ((), (b"0",), (b"1",))

Parts = tuple[bytes, ...]
"""The segments of a clean path."""


@dataclass(slots=True, eq=False)
class Node:
    """A key, or a directory if `children` is not None. `expiration` is in nanoseconds, or 0."""

    value: bytes = b""
    children: dict[bytes, Node] | None = None
    created: int = 0
    modified: int = 0
    expiration: int = 0


def split(path: bytes) -> Parts:
    """Return the segments of a path, after resolving `.` and `..`."""
    parts: list[bytes] = []
    for part in path.split(b"/"):
        if part == b"..":
            del parts[-1:]
        elif part not in (b"", b"."):
            parts.append(part)
    return tuple(parts)


def walk(top: Node) -> Iterator[tuple[Parts, Node]]:
    """Yield the nodes below `top`, each directory before its contents."""
    pending: list[tuple[Parts, Node]] = [((), top)]
    while pending:
        parts, node = pending.pop()
        if parts:
            yield parts, node
        pending += (((*parts, name), child) for name, child in (node.children or {}).items())


class Tree:
    """The whole store: `/0` holds the members, `/1` the keys, and `/2` the users and roles."""

    def __init__(self, root: Node | None = None, index: int = 0) -> None:
        self.root = root or Node(children={b"0": Node(children={}), b"1": Node(children={})})
        self.index = index
        self._expiring: list[tuple[int, int, Parts, Node]] = []
        """A heap of (expiration, tie-breaker, path, node). Outdated entries stay until popped."""
        self._order = count()
        for parts, node in walk(self.root):
            self._schedule(parts, node)

    def find(self, parts: Parts) -> Node | None:
        """Return the node at a path."""
        node = self.root
        for name in parts:
            if not node.children or name not in node.children:
                return None
            node = node.children[name]
        return node

    def children(self, *parts: bytes) -> dict[bytes, Node]:
        """Return the contents of a directory, or nothing if there is no such directory."""
        node = self.find(parts)
        return {} if node is None or node.children is None else node.children

    def create(
        self, parts: Parts, value: bytes | None, expiration: int = 0, *, replace: bool = False
    ) -> bool:
        """Create a key, or a directory if `value` is None, and the directories above it."""
        if parts in _READ_ONLY:
            return False
        index = self.index + 1
        siblings = self.children()
        for name in parts[:-1]:
            parent = siblings.setdefault(name, Node(children={}, created=index, modified=index))
            if parent.children is None:
                return False
            siblings = parent.children
        old = siblings.get(parts[-1])
        if old is not None:
            may_replace = replace and old.children is None  # a directory is never replaced
            if not may_replace:
                return False
        expiration = expiration if expiration >= _MIN_EXPIRATION else 0
        node = Node(value or b"", {} if value is None else None, index, index, expiration)
        siblings[parts[-1]] = node
        self.index = index
        self._schedule(parts, node)
        return True

    def update(self, parts: Parts, value: bytes, expiration: int = 0) -> bool:
        """Change the value and expiration of a key, or the expiration of a directory."""
        node = self.find(parts)
        if node is None or parts in _READ_ONLY or (node.children is not None and value):
            return False
        self.index += 1
        if node.children is None:
            node.value = value
            node.modified = self.index
        node.expiration = expiration
        self._schedule(parts, node)
        return True

    def delete(self, parts: Parts, *, directory: bool = False, recursive: bool = False) -> bool:
        """Delete a key, with `directory` also an empty directory, with `recursive` any node."""
        node = self.find(parts)
        if node is None or parts in _READ_ONLY:
            return False
        if node.children is not None:
            may_delete = recursive or (directory and not node.children)
            if not may_delete:
                return False
        del self.children(*parts[:-1])[parts[-1]]
        self.index += 1
        return True

    def expire(self, now: int) -> None:
        """Delete the nodes that expire at or before `now`, earliest first."""
        while self._expiring and self._expiring[0][0] <= now:
            expiration, _, parts, node = heapq.heappop(self._expiring)
            if node.expiration == expiration and self.find(parts) is node:
                self.delete(parts, recursive=True)

    def _schedule(self, parts: Parts, node: Node) -> None:
        if node.expiration:
            heapq.heappush(self._expiring, (node.expiration, next(self._order), parts, node))
