"""The JSON documents of `/v2/keys`, with upstream's order of fields. Each ends with a newline."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from services.etcd.v2.responses import format_time, json_bytes, json_text
from services.etcd.v2.store.errors import V2Error
from services.etcd.v2.store.model import Event, Node

_PARTS_PER_PAUSE: Final = 2000


def event_document(event: Event, pause: Callable[[], None] | None = None) -> bytes:
    """Encode the result of a request, or a change that a watch reports.

    `pause` is `Keyspace.pause`, which a long operation has to call at intervals.
    """
    node = _tree(event.node, pause)
    action = event.action.encode()
    previous = event.previous
    if previous is None:
        return b'{"action":"%b","node":%b}\n' % (action, node)
    return b'{"action":"%b","node":%b,"prevNode":%b}\n' % (action, node, _leaf(previous))


def action_document(event: Event) -> bytes:
    """Encode an event without its nodes, for `noValueOnSuccess`."""
    return b'{"action":"%b"}\n' % event.action.encode()


def error_document(error: V2Error) -> bytes:
    """Encode an error."""
    code = error.code
    cause = f'"cause":{json_text(error.cause)},' if error.cause else ""
    text = (
        f'{{"errorCode":{code.number},"message":"{code.message}",{cause}"index":{error.index}}}\n'
    )
    return text.encode()


def _tree(top: Node, pause: Callable[[], None] | None) -> bytes:
    """Encode a node and its descendants. A tree can be too deep for recursion."""
    if not top.nodes:
        return _leaf(top)
    out: list[bytes] = []
    todo: list[Node | bytes] = [top]  # a stack of nodes, and of text to emit between them
    while todo:
        if pause is not None and len(out) % _PARTS_PER_PAUSE == 0:
            pause()
        item = todo.pop()
        if isinstance(item, bytes):
            out.append(item)
        elif not item.nodes:
            out.append(_leaf(item))
        else:
            out.append(b'{%b,"nodes":[' % _attributes(item))
            todo.append(b"]%b}" % _indexes(item))
            for child in reversed(item.nodes):
                todo.append(child)
                todo.append(b",")
            todo.pop()  # no comma before the first child
    return b"".join(out)


def _leaf(node: Node) -> bytes:
    return b"{%b%b}" % (_attributes(node), _indexes(node))


def _attributes(node: Node) -> bytes:
    """Encode the fields that come before `nodes`."""
    if not node.key:  # the root
        return b'"dir":true'
    text = b'"key":' + json_bytes(node.key)
    if node.value is not None:
        text += b',"value":' + json_bytes(node.value)
    if node.dir:
        text += b',"dir":true'
    if node.expiration:
        text += b',"expiration":"%b"' % format_time(node.expiration).encode()
    if node.ttl:
        text += b',"ttl":%d' % node.ttl
    return text


def _indexes(node: Node) -> bytes:
    """Encode the fields that come after `nodes`. The root has none."""
    if not node.modified:
        return b""
    return b',"modifiedIndex":%d,"createdIndex":%d' % (node.modified, node.created)
