"""The v3 keys at one revision, seen as a tree of v2 keys and directories.

A directory exists if it has a metadata key, or if any v3 key starts with its path and a slash. v3
allows a key at the path of a directory. That path is then a key, and is not listed as a directory.
A directory without a metadata key is called *implied*. A name that starts with "_" is *hidden*.

The character after the slash is "0", so the keys below `path` end before `path + b"0"`.
"""

from __future__ import annotations

from typing import Final, final

from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.record import create_revision, mod_revision, value
from services.etcd.mvcc.versions import at_revision
from services.etcd.v2.store.errors import Code, V2Error
from services.etcd.v2.store.layout import DIRS, KEYS, describes, read_metadata
from services.etcd.v2.store.model import SECOND, Node

_PAUSE_INTERVAL: Final = 500
_MAX_IMPLIED_BYTES: Final = 64 << 20
"""The total length of the implied directories that one request may pass through.

Their paths grow with the square of a key's depth, so one v3 key can imply hundreds of gigabytes.
"""


@final
class Tree:
    """The nodes at `revision`. Paths must be clean. The nodes are returned without their `ttl`."""

    __slots__ = ("_implied_bytes", "_keyspace", "_steps", "revision")

    def __init__(self, keyspace: Keyspace, revision: int) -> None:
        self._keyspace = keyspace
        self._steps = 0
        self._implied_bytes = 0
        self.revision: Final = revision

    # --- v3 keys

    def record(self, key: bytes) -> bytes | None:
        """Return the record of a v3 key, or None."""
        keyspace = self._keyspace
        if self.revision == keyspace.revision:
            return keyspace.get(key)
        entry = keyspace.index.entries.get(key)
        return None if entry is None else at_revision(entry, self.revision)

    def first_below(self, key: bytes) -> bytes | None:
        """Return the record of the first v3 key that starts with `key` and a slash, or None."""
        keyspace = self._keyspace
        start = key + b"/"
        end = key + b"0"
        if self.revision == keyspace.revision:
            first = keyspace.index.first(start, end)
            return None if first is None else keyspace.get(first)
        for part in keyspace.index.scan(start, end):
            for name in part:
                record = self.record(name)
                if record is not None:
                    return record
        return None

    # --- nodes

    def key(self, path: bytes) -> Node | None:
        """Return the key at `path`, or None."""
        record = self.record(path)
        if record is None:
            return None
        modified = mod_revision(record)
        node = Node(path, value(record), is_dir=False, modified=modified, created=modified)
        stored = self.record(KEYS + path)
        if stored is not None and describes(stored, record):
            metadata = read_metadata(stored)
            if metadata is not None:
                node.modified = mod_revision(stored)  # A refresh writes only the metadata.
                node.created = metadata.created or node.modified
                node.expiration = metadata.expiration
        return node

    def directory(self, path: bytes) -> Node | None:
        """Return the directory at `path` without its children, or None."""
        if not path:
            return Node(path, None, is_dir=True, modified=0, created=0)
        stored = self.record(DIRS + path)
        record = self.first_below(path) if stored is None else stored
        if record is None:
            return None
        # As upstream, the modifiedIndex of a directory never changes.
        metadata = None if stored is None else read_metadata(stored)
        recorded_index = 0 if metadata is None else metadata.created
        created = recorded_index or create_revision(record)
        node = Node(path, None, is_dir=True, modified=created, created=created)
        if metadata is not None:
            node.expiration = metadata.expiration
        return node

    def node(self, path: bytes) -> Node | None:
        """Return the key or the directory at `path`, or None."""
        return self.key(path) or self.directory(path)

    def find(self, path: bytes) -> Node:
        """Like `node`, but raise a V2Error that names the first component at fault."""
        node = self.node(path)
        if node is not None:
            return node
        slash = path.find(b"/", 1)
        while slash > 0:
            ancestor = path[:slash]
            if self.record(DIRS + ancestor) is None:
                if self.record(ancestor) is not None:
                    raise self.error(Code.NOT_DIR, ancestor)
                if self.first_below(ancestor) is None:
                    raise self.error(Code.KEY_NOT_FOUND, ancestor)
                self._pass_implied(ancestor)
            self._step()
            slash = path.find(b"/", slash + 1)
        raise self.error(Code.KEY_NOT_FOUND, path)

    def error(self, code: Code, cause: bytes) -> V2Error:
        """Return an error with this tree's index."""
        return V2Error(code, cause, self.revision)

    # --- listings, which need the current revision

    def fill(self, directory: Node, recursive: bool, now: int) -> None:
        """Add a directory's children, or with `recursive` its descendants, unless hidden."""
        pending = [directory]
        while pending:
            parent = pending.pop()
            paths: set[bytes] = set()
            self._add_children(b"", parent.key, paths)
            self._add_children(DIRS, parent.key, paths)
            children: list[Node] = []
            for path in sorted(paths):
                child = self.node(path)
                if child is None:
                    continue
                set_ttl(child, now)
                children.append(child)
                if recursive and child.dir:
                    if self.record(DIRS + path) is None:
                        self._pass_implied(path)
                    pending.append(child)
                self._step()
            parent.nodes = children

    def _add_children(self, prefix: bytes, path: bytes, paths: set[bytes]) -> None:
        """Collect the visible children of `path` under `prefix`, skipping their subtrees."""
        index = self._keyspace.index
        start = prefix + path + b"/"
        end = prefix + path + b"0"
        name_at = len(start)
        key = index.first(start, end)
        while key is not None:
            slash = key.find(b"/", name_at)
            child = key if slash < 0 else key[:slash]
            name = child[name_at:]
            if name and not name.startswith(b"_") and name != b"." and name != b"..":
                paths.add(child[len(prefix) :])
            self._step()
            # Continue just after a key, or after everything below a directory.
            resume_at = child + (b"\0" if slash < 0 else b"0")
            key = index.first(resume_at, end)

    def _pass_implied(self, directory: bytes) -> None:
        self._implied_bytes += len(directory)
        if self._implied_bytes > _MAX_IMPLIED_BYTES:
            raise self.error(Code.RAFT_INTERNAL, b"v3 keys imply too many directories")

    def _step(self) -> None:
        self._steps += 1
        if not self._steps % _PAUSE_INTERVAL:
            self._keyspace.pause()


def set_ttl(node: Node, now: int) -> None:
    """Set the node's `ttl` as of `now`. As upstream, it is negative if the expiry is overdue."""
    if node.expiration:
        node.ttl = -((now - node.expiration) // SECOND)  # The seconds left, rounded up.
