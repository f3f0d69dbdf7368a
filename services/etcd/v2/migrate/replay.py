"""Applies upstream's Raft entries to a `Tree`. This module does no I/O.

Membership changes are replayed too: upstream keeps its members in the v2 store, so they use up
indexes. *Upstream* is the original etcd, which wrote the entries.

The cluster's own data is below `/0`. A member's peer URLs and its learner flag are JSON at
`/0/members/ID/raftAttributes`. A SYNC request carries the leader's time, and makes nodes expire.
"""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from services.etcd.state.wire import signed
from services.etcd.v2.migrate.messages import Message
from services.etcd.v2.migrate.tree import Parts, Tree, split
from services.etcd.v2.migrate.wal import Entry

MEMBERS = (b"0", b"members")
_REMOVED = (b"0", b"removed_members")
_RAFT_ATTRIBUTES = b"raftAttributes"
_METHODS = (b"GET", b"QGET", b"PUT", b"POST", b"DELETE", b"SYNC")

# The field numbers of `ConfChange`, and two values of its type.
_TYPE_FIELD = 2
_NODE_FIELD = 3
_CONTEXT_FIELD = 4
_REMOVE_NODE = 1
_UPDATE_NODE = 2


class Request(NamedTuple):
    """A v2 request. `prev_exist` is None if the client did not send it."""

    method: bytes
    parts: Parts
    value: bytes
    is_dir: bool
    prev_value: bytes
    prev_index: int
    prev_exist: bool | None
    expiration: int
    recursive: bool
    time: int
    refresh: bool

    @property
    def writes_keys(self) -> bool:
        """Whether a client asked to change a key, a user or a role."""
        return self.method in (b"PUT", b"POST", b"DELETE") and self.parts[:1] != (b"0",)

    @property
    def depends_on_index(self) -> bool:
        """Whether the result depends on the exact value of the store's index."""
        return self.method == b"POST" or self.prev_index > 0


def decode(entry: Entry) -> Request | None:
    """Return the v2 request in an entry, if it has one. Raises ValueError.

    Field 2 is the method of a bare request, or the request itself inside an `InternalRaftRequest`.
    """
    if entry.is_conf_change:
        return None
    message = Message(entry.data)
    if not message.has(2):
        return None
    if message.data(2) not in _METHODS:
        message = Message(message.data(2))
    return Request(
        method=message.data(2),
        parts=split(message.data(3)),
        value=message.data(4),
        is_dir=bool(message.number(5)),
        prev_value=message.data(6),
        prev_index=message.number(7),
        prev_exist=bool(message.number(8)) if message.has(8) else None,
        expiration=signed(message.number(9)),
        recursive=bool(message.number(12)),
        time=signed(message.number(15)),
        refresh=bool(message.number(17)),
    )


def apply(tree: Tree, entry: Entry) -> Request | None:
    """Apply an entry, and return its v2 request if it has one. Raises ValueError."""
    if entry.is_conf_change:
        _change_members(tree, Message(entry.data))
    elif request := decode(entry):
        if request.method == b"SYNC":
            tree.expire(request.time)
        elif request.method == b"POST":
            name = b"%020d" % (tree.index + 1)
            value = None if request.is_dir else request.value
            tree.create((*request.parts, name), value, request.expiration)
        elif request.method == b"PUT":
            _put(tree, request)
        elif request.method == b"DELETE" and _comparison_holds(tree, request):
            tree.delete(request.parts, directory=request.is_dir, recursive=request.recursive)
        return request
    return None


def _comparison_holds(tree: Tree, request: Request) -> bool:
    if not (request.prev_index or request.prev_value):
        return True
    node = tree.find(request.parts)
    return (
        node is not None
        and node.children is None
        and request.prev_index in (0, node.modified)
        and request.prev_value in (b"", node.value)
    )


def _put(tree: Tree, request: Request) -> None:
    parts = request.parts
    old = tree.find(request.parts)
    value = old.value if request.refresh and old else request.value
    if request.prev_exist is False:
        tree.create(parts, None if request.is_dir else request.value, request.expiration)
    elif request.prev_exist or request.prev_index or request.prev_value:
        if _can_update(tree, request):
            tree.update(parts, value, request.expiration)
    elif parts[:2] == MEMBERS and tree.find(parts[:3]) is None:
        return  # A member published its attributes after it was removed.
    elif old or not request.refresh:
        tree.create(parts, None if request.is_dir else value, request.expiration, replace=True)


def _can_update(tree: Tree, request: Request) -> bool:
    old = tree.find(request.parts)
    is_directory = old is not None and old.children is not None
    always_fails = is_directory and _is_3_5(tree)
    return _comparison_holds(tree, request) and not always_fails


def _is_3_5(tree: Tree) -> bool:
    """Return whether the cluster ran etcd 3.5, in which every update of a directory fails."""
    version = tree.find((b"0", b"version"))
    return version is not None and version.value.startswith(b"3.5.")


def _change_members(tree: Tree, change: Message) -> None:
    """Apply a `ConfChange`, unless upstream would have rejected it."""
    kind = change.number(_TYPE_FIELD)
    name = b"%x" % change.number(_NODE_FIELD)
    members = {
        member_id: _object(node.value)
        for member_id in tree.children(*MEMBERS)
        if (node := tree.find((*MEMBERS, member_id, _RAFT_ATTRIBUTES)))
    }
    if name in tree.children(*_REMOVED):
        return
    if kind == _REMOVE_NODE:
        if tree.delete((*MEMBERS, name), recursive=True):
            tree.create((*_REMOVED, name), b"")
        return
    _set_member(tree, kind, name, change.data(_CONTEXT_FIELD), members)


def _set_member(
    tree: Tree, kind: int, name: bytes, context: bytes, members: dict[bytes, dict[str, Any]]
) -> None:
    """Add, promote or update a member. `context` describes it, as JSON."""
    wanted = _object(context)
    path = (*MEMBERS, name, _RAFT_ATTRIBUTES)
    if wanted.get("isPromote"):
        if members.get(name, {}).get("isLearner"):
            tree.update(path, json.dumps({**members[name], "isLearner": False}).encode())
        return
    others = [member for member_id, member in members.items() if member_id != name]
    taken_urls = [url for member in others for url in member.get("peerURLs") or ()]
    if any(url in taken_urls for url in wanted.get("peerURLs") or ()):
        return
    if kind == _UPDATE_NODE:
        tree.update(path, context)
        return
    is_second_learner = wanted.get("isLearner") and any(
        member.get("isLearner") for member in others
    )
    if not is_second_learner:  # Upstream allows only one learner.
        tree.create(path, context)


def _object(text: bytes) -> dict[str, Any]:
    document = json.loads(text)
    if not isinstance(document, dict):
        raise ValueError("a member is not a JSON object")
    return document
