"""Printing, and the `simple`, `extended` and `json` formats of `--output`."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from typing import TextIO

from services.etcd.ctl.v2.errors import CommandError
from services.etcd.v2.client.keys import Node, Result
from services.etcd.v2.client.wire import encode_json


def print_out(*lines: str) -> None:
    """Print lines on stdout at once. The encoding is UTF-8 in every locale."""
    try:
        _write(sys.stdout, lines)
    except BrokenPipeError:
        raise
    except OSError as error:
        # Drop the buffered output, or the interpreter's final flush would fail again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        raise CommandError(f"cannot write the output: {error.strerror}") from error


def print_err(*lines: str) -> None:
    """Print lines on stderr."""
    _write(sys.stderr, lines)


def _write(stream: TextIO | None, lines: tuple[str, ...]) -> None:
    if stream is not None:  # Python sets a stream to None if its descriptor is closed.
        stream.buffer.write("".join(f"{line}\n" for line in lines).encode(errors="surrogateescape"))
        stream.buffer.flush()


def print_result(result: Result, output: str) -> None:
    """Print the result of an operation on a key, or a watch event."""
    if output == "simple":
        print_out(_previous_value(result) if result.action == "delete" else result.node.value)
    elif output == "extended":
        print_out(*_extended(result))
    elif output == "json":
        previous = _node_json(result.prev_node) if result.prev_node else None
        document = {"action": result.action, "node": _node_json(result.node), "prevNode": previous}
        print_out(encode_json(document))
    else:
        # The operation has succeeded, so upstream keeps the exit status at 0.
        print_err(f"Unsupported output format: {output}")


def _previous_value(result: Result) -> str:
    return f"PrevNode.Value: {result.prev_node.value if result.prev_node else ''}"


def _extended(result: Result) -> Iterator[str]:
    node = result.node
    yield f"Key: {node.key}"
    yield f"Created-Index: {node.created_index}"
    yield f"Modified-Index: {node.modified_index}"
    if result.prev_node:
        yield _previous_value(result)
    yield f"TTL: {node.ttl}"
    yield f"Index: {result.etcd_index}"
    if result.action != "delete":
        yield f"\n{node.value}"


def _node_json(node: Node) -> dict[str, object]:
    fields = {
        "key": node.key,
        "dir": node.dir,
        "value": node.value,
        "nodes": [_node_json(child) for child in node.nodes] or None,
        "createdIndex": node.created_index,
        "modifiedIndex": node.modified_index,
        "expiration": node.expiration,
        "ttl": node.ttl,
    }
    optional = ("dir", "expiration", "ttl")
    return {name: value for name, value in fields.items() if value or name not in optional}
