"""Reads a `Tree` from JSON: a saved store, a snapshot of etcd 0.4, or the response to a GET.

The functions do no I/O. Malformed input raises one of `MALFORMED`.
"""

from __future__ import annotations

import base64
import json
import re
import zlib
from datetime import datetime
from typing import Any

from services.etcd.v2.migrate.tree import Node, Tree, split

MALFORMED = (ValueError, LookupError, TypeError, AttributeError, RecursionError)
SNAPSHOT_0_4 = re.compile(rb"([0-9a-f]{8})\n(?=\{)")
"""The first line of a snapshot of etcd 0.4: the CRC-32 of the JSON that follows."""

_TIME = re.compile(r"(.{19})(?:\.([0-9]{1,9}))?(Z|[+-][0-9:]{5})")


def from_store(document: Any) -> Tree:
    """Read the store as upstream saves it in a snapshot."""
    root = _stored_node(document["Root"])
    index = int(document["CurrentIndex"])
    top_names = set(root.children or ())
    if top_names in ({b"0", b"1"}, {b"0", b"1", b"2"}):  # the layout that `Tree` describes
        return Tree(root, index)
    # etcd 0.4 has its keys at the root, together with its own membership.
    tree = Tree(Node(children={b"1": root}), index)
    for name in (b"machines", b"config"):
        tree.delete((b"1", b"_etcd", name), recursive=True)
    tree.delete((b"1", b"_etcd"), directory=True)  # only if nothing else is in it
    return tree


def from_snapshot_0_4(data: bytes) -> Tree:
    """Read a `.ss` file: a checksum line, then JSON whose `state` is the store in base64."""
    checksum, _, body = data.partition(b"\n")
    if zlib.crc32(body) != int(checksum, 16):
        raise ValueError("checksum mismatch")
    return from_store(json.loads(base64.b64decode(json.loads(body)["state"])))


def from_listing(top: Any, now: int) -> Tree:
    """Read the `node` of a response. A `ttl` without an `expiration` counts from `now`."""
    tree = Tree()
    pending = [top]
    while pending:
        node = pending.pop()
        key = node.get("key", "") if node is top else node["key"]
        parts = (b"1", *split(_bytes(key)))  # a `Tree` has the keys below /1
        value = None if node.get("dir") else _bytes(node.get("value", ""))
        expiration = _expiration(node, now)
        tree.index = int(node.get("createdIndex", 1)) - 1  # `create` uses the next index
        created = tree.create(parts, value, expiration)
        is_top_directory = node is top and value is None  # it may be the root, which exists
        if not created and not is_top_directory:
            raise ValueError(f"{node.get('key')} is listed twice, or is below a key")
        pending += node.get("nodes") or ()
    return tree


def _expiration(node: Any, now: int) -> int:
    if node.get("expiration"):
        return _nanoseconds(node["expiration"])
    return now + int(node["ttl"]) * 10**9 if node.get("ttl") else 0


def _stored_node(stored: Any) -> Node:
    children = stored["Children"]
    if children is not None:
        children = {_name(name): _stored_node(child) for name, child in children.items()}
    indexes = int(stored["CreatedIndex"]), int(stored["ModifiedIndex"])
    return Node(_bytes(stored["Value"]), children, *indexes, _nanoseconds(stored["ExpireTime"]))


def _name(text: str) -> bytes:
    name = _bytes(text)
    if split(name) != (name,):
        raise ValueError(f"{text!r} is not the name of a key")
    return name


def _bytes(text: str) -> bytes:
    return text.encode(errors="surrogatepass")


def _nanoseconds(text: str) -> int:
    """Parse an RFC 3339 time. Go's zero time, which means no expiration, is 0."""
    match = _TIME.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a time")
    if text < "1970":
        return 0
    date_and_time, fraction, zone = match.groups()
    seconds = int(datetime.fromisoformat(date_and_time + zone).timestamp())
    return seconds * 10**9 + int((fraction or "").ljust(9, "0"))
