"""The requests, nodes and events of the v2 store.

Paths and values are bytes, and need not be UTF-8. Times are nanoseconds since the Unix epoch. The
types are plain classes, because mypyc does not compile the constructor of a dataclass.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, final

GET: Final = "get"
SET: Final = "set"
CREATE: Final = "create"
UPDATE: Final = "update"
COMPARE_AND_SWAP: Final = "compareAndSwap"
DELETE: Final = "delete"
COMPARE_AND_DELETE: Final = "compareAndDelete"
EXPIRE: Final = "expire"

SECOND: Final = 1_000_000_000


@final
class Node:
    """A key or a directory. A field that is empty, zero or None is left out of the JSON.

    The exception is `value`, which is left out only if it is None.
    """

    __slots__ = ("created", "dir", "expiration", "key", "modified", "nodes", "ttl", "value")

    def __init__(
        self, key: bytes, value: bytes | None, is_dir: bool, modified: int, created: int
    ) -> None:
        self.key = key
        """The path, which is empty for the root."""
        self.value = value
        """None for a directory, and for the node of a deletion."""
        self.dir = is_dir
        self.modified = modified
        self.created = created
        self.expiration = 0
        """When the node expires, or 0 if it is permanent."""
        self.ttl = 0
        """The seconds from the time of the event until `expiration`, rounded up."""
        self.nodes: list[Node] | None = None
        """The children, sorted by key. The tree can be deeper than Python's recursion limit."""


@final
class Event:
    """The result of a request, or a change that is reported to a watch."""

    __slots__ = ("action", "index", "node", "previous")

    def __init__(self, action: str, node: Node, previous: Node | None, index: int) -> None:
        self.action: Final = action
        self.node: Final = node
        self.previous: Final = previous
        self.index: Final = index
        """The store's index, for the `X-Etcd-Index` header."""

    @property
    def is_created(self) -> bool:
        """Whether the request made a new node, which HTTP reports with status 201."""
        return self.action == CREATE or (self.action == SET and self.previous is None)


@final
class Write:
    """A PUT, POST or DELETE request. The fields are the parameters of `/v2/keys`."""

    __slots__ = (
        "action",
        "dir",
        "may_expire_children",
        "method",
        "path",
        "prev_exist",
        "prev_index",
        "prev_value",
        "recursive",
        "refresh",
        "ttl",
        "value",
    )

    def __init__(
        self,
        method: str,
        path: bytes,
        value: bytes = b"",
        *,
        dir: bool = False,  # noqa: A002
        ttl: int | None = None,
        refresh: bool = False,
        recursive: bool = False,
        prev_exist: bool | None = None,
        prev_value: bytes = b"",
        prev_index: int = 0,
        may_expire_children: bool = True,
    ) -> None:
        self.method: Final = method
        self.path: Final = clean(path)
        self.value: Final = value
        self.dir: Final = dir
        self.ttl: Final = ttl
        self.refresh: Final = refresh
        self.recursive: Final = recursive
        self.prev_exist: Final = prev_exist
        self.prev_value: Final = prev_value
        self.prev_index: Final = prev_index
        self.may_expire_children: Final = may_expire_children
        """Whether the sender may change the TTL of a directory, and so delete its children."""
        self.action: Final = _action(method, prev_exist, prev_index > 0 or len(prev_value) > 0)


def _action(method: str, prev_exist: bool | None, compares: bool) -> str:
    """Return the action that a write's method and conditions select."""
    if method == "DELETE":
        return COMPARE_AND_DELETE if compares else DELETE
    if method == "POST" or prev_exist is False:
        return CREATE
    if compares:
        return COMPARE_AND_SWAP
    return UPDATE if prev_exist else SET


def is_clean(key: bytes) -> bool:
    """Return whether a key starts with a slash and has no empty, `.` or `..` component."""
    if not key.startswith(b"/") or key.endswith(b"/") or key.find(b"//") >= 0:
        return False
    return key.find(b"/.") < 0 or not any(name in (b".", b"..") for name in key.split(b"/"))


def clean(path: bytes) -> bytes:
    """Return the canonical form of a path, which is its v3 key. The root is empty."""
    if is_clean(path):
        return path
    names = [b""]
    for name in path.split(b"/"):
        if name == b"..":
            if len(names) > 1:
                names.pop()
        elif name and name != b".":
            names.append(name)
    return b"/".join(names)


def along(key: bytes, paths: Collection[bytes]) -> Iterator[bytes]:
    """Yield those of `paths` that are `key` or one of its ancestors.

    A v3 key can have so many components that looking up each ancestor would take minutes.
    """
    if key.count(b"/") > len(paths):
        for path in paths:
            if key == path or (key.startswith(path) and key.startswith(b"/", len(path))):
                yield path
        return
    slash = key.find(b"/")
    while slash >= 0:
        if key[:slash] in paths:
            yield key[:slash]
        slash = key.find(b"/", slash + 1)
    if key in paths:
        yield key
