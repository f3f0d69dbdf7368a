"""A reference model of the v2 store: a dictionary of nodes, without MVCC or concurrency.

Results have the form of `testkit.plain`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from services.etcd.v2.store.model import SECOND, Write


@dataclass
class Entry:
    """A key, or a directory if `value` is None."""

    value: bytes | None
    modified: int
    created: int
    expiration: int = 0


class Rejected(Exception):
    """The arguments are the error code, the cause and the index."""


class Model:
    """The nodes by path, and the events that watches should see."""

    def __init__(self) -> None:
        self.index = 1
        self.nodes = {b"": Entry(None, 0, 0)}
        self.events: list[Any] = []

    def get(self, path: bytes, recursive: bool) -> Any:
        """Return the event or the error for a read."""
        try:
            self._find(path)
        except Rejected as error:
            return error.args
        return "get", self._show(path, 1000 if recursive else 1), None, self.index

    def write(self, request: Write, now: int) -> Any:
        """Apply a write, and return its event or its error."""
        expiration = 0 if request.ttl is None else now + request.ttl * SECOND
        path = request.path
        action = request.action
        if request.method == "POST":
            path += b"/%020d" % (self.index + 1)
        try:
            if not path and action != "compareAndDelete":
                raise self._error(107, b"/")
            if action in ("set", "create"):
                event = self._create(request, path, expiration)
            elif request.method == "DELETE":
                event = self._delete(request, path)
            else:
                event = self._update(request, path, expiration)
        except Rejected as error:
            return error.args
        self.index += 1
        if not request.refresh or action == "create":
            self.events.append(event)
        return event

    def expire(self, now: int) -> None:
        """Delete the nodes that have expired, in order."""
        while due := [(n.expiration, p) for p, n in self.nodes.items() if 0 < n.expiration <= now]:
            self.events.append(self._remove("expire", min(due)[1]))
            self.index += 1

    def _create(self, request: Write, path: bytes, expiration: int) -> Any:
        index = self.index + 1
        value = request.value
        if request.refresh and request.action == "set":
            value = self._find(path).value or b""
        for ancestor in _ancestors(path):
            if ancestor in self.nodes and self.nodes[ancestor].value is not None:
                raise self._error(104, ancestor)
        previous = self._show(path) if path in self.nodes else None
        if previous and request.action == "create":
            raise self._error(105, path)
        if previous and self.nodes[path].value is None:
            raise self._error(102, path)
        for ancestor in _ancestors(path):
            self.nodes.setdefault(ancestor, Entry(None, index, index))
        self.nodes[path] = Entry(None if request.dir else value, index, index, expiration)
        return request.action, self._show(path), previous, index

    def _update(self, request: Write, path: bytes, expiration: int) -> Any:
        node = self._find(path)
        index = self.index + 1
        if node.value is None and (request.value or request.action != "update"):
            raise self._error(102, path)
        self._compare(request, node)
        previous = self._show(path)
        node.expiration = expiration
        if node.value is not None:
            node.modified = index
            node.value = node.value if request.refresh else request.value
        shown = path, node.value, node.value is None, index, node.created, expiration, list[Any]()
        return request.action, shown, previous, index

    def _delete(self, request: Write, path: bytes) -> Any:
        node = self._find(path)
        if node.value is None:
            if request.action != "delete" or not (request.dir or request.recursive):
                raise self._error(102, path)
            if not request.recursive and any(path in _ancestors(other) for other in self.nodes):
                raise self._error(108, path)
        self._compare(request, node)
        return self._remove(request.action, path)

    def _remove(self, action: str, path: bytes) -> Any:
        node = self.nodes[path]
        previous = self._show(path)
        index = self.index + 1
        self.nodes = {p: n for p, n in self.nodes.items() if path not in (p, *_ancestors(p))}
        return action, (path, None, node.value is None, index, node.created, 0, []), previous, index

    def _compare(self, request: Write, node: Entry) -> None:
        causes = []
        if request.prev_value not in (b"", node.value):
            causes.append(b"[%s != %s]" % (request.prev_value, node.value))
        if request.prev_index not in (0, node.modified):
            causes.append(b"[%d != %d]" % (request.prev_index, node.modified))
        if causes:
            raise self._error(101, b" ".join(causes))

    def _find(self, path: bytes) -> Entry:
        for step in (*_ancestors(path), path):
            if step not in self.nodes:
                raise self._error(100, step)
            if step != path and self.nodes[step].value is not None:
                raise self._error(104, step)
        return self.nodes[path]

    def _show(self, path: bytes, depth: int = 0) -> Any:
        node = self.nodes[path]
        children = [
            self._show(child, depth - 1)
            for child in sorted(self.nodes if depth else ())
            if child and child.rpartition(b"/")[0] == path and child[len(path) + 1 :][:1] != b"_"
        ]
        is_dir = node.value is None
        return path, node.value, is_dir, node.modified, node.created, node.expiration, children

    def _error(self, code: int, cause: bytes) -> Rejected:
        return Rejected(code, cause.decode(), self.index)


def _ancestors(path: bytes) -> list[bytes]:
    return [path[:at] for at in range(1, len(path)) if path[at : at + 1] == b"/"]
