"""The keys API, `/v2/keys`."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from typing import NamedTuple
from urllib.parse import urlencode

from services.etcd.v2.client import wire
from services.etcd.v2.client.errors import ClientError, KeysError, TransportError
from services.etcd.v2.client.failover import FailoverClient
from services.etcd.v2.client.transport import Request
from services.lib.http.http1 import Response

_REPOLL_DELAY_S = 0.05
_KEY_NOT_FOUND = 100
_HISTORY_CLEARED = 401

_Parameters = Mapping[str, str | int | bool | None]


class Node(NamedTuple):
    """A key or a directory. `expiration` is an RFC 3339 time, or empty."""

    key: str
    value: str
    dir: bool
    nodes: tuple[Node, ...]
    created_index: int
    modified_index: int
    expiration: str
    ttl: int


class Result(NamedTuple):
    """The result of an operation, or a watch event. `etcd_index` is the X-Etcd-Index header."""

    action: str
    node: Node
    prev_node: Node | None
    etcd_index: int


class Keys:
    """Operations on keys. They raise KeysError if the server rejects them, or else ClientError.

    A `ttl` or `prev_index` of 0 and an empty `prev_value` are not sent.
    """

    def __init__(self, cluster: FailoverClient) -> None:
        self._cluster = cluster

    def get(
        self, key: str, *, recursive: bool = False, sort: bool = False, quorum: bool = False
    ) -> Result:
        """Read a key or list a directory."""
        query = {"recursive": recursive, "sorted": sort, "quorum": quorum}
        return _result(self._cluster.send(_request("GET", key, query)))

    def set(
        self,
        key: str,
        value: str | None,
        *,
        ttl: int = 0,
        prev_value: str = "",
        prev_index: int = 0,
        prev_exist: bool | None = None,
    ) -> Result:
        """Write a key, or a directory if `value` is None."""
        query: _Parameters = {
            "dir": True if value is None else None,
            "prevValue": prev_value or None,
            "prevIndex": prev_index or None,
            "prevExist": prev_exist,
        }
        request = _request("PUT", key, query, {"value": value, "ttl": ttl or None})
        return _result(self._cluster.send(request, once=prev_exist is False))

    def create_in_order(self, directory: str, value: str, *, ttl: int = 0) -> Result:
        """Create a key whose name sorts after the names of all keys created this way before."""
        request = _request("POST", directory, {}, {"value": value, "ttl": ttl or None})
        return _result(self._cluster.send(request, once=True))

    def delete(
        self,
        key: str,
        *,
        directory: bool = False,
        recursive: bool = False,
        prev_value: str = "",
        prev_index: int = 0,
    ) -> Result:
        """Delete a key. `directory` also allows an empty directory, and `recursive` any."""
        query = {
            "dir": directory or None,
            "recursive": recursive or None,
            "prevValue": prev_value or None,
            "prevIndex": prev_index or None,
        }
        return _result(self._cluster.send(_request("DELETE", key, query), once=True))

    def watch(
        self,
        key: str,
        *,
        after_index: int = 0,
        recursive: bool = False,
        on_gap: Callable[[KeysError], None] | None = None,
    ) -> Iterator[Result]:
        """Yield each change after `after_index` or, if that is 0, from now on.

        The watch resumes where it was when its member fails. If the history from there is gone, it
        raises KeysError. With `on_gap`, it calls that instead, yields a `set` for each key that has
        changed since, and goes on. An `after_index` that is too old from the start always raises.
        """
        position = _Position(after_index + 1 if after_index else 0)
        started = False
        while True:
            query = {"wait": True, "waitIndex": position.index, "recursive": recursive}
            query |= {"stream": True, "allEvents": True}
            response, body = self._cluster.wait(_request("GET", key, query))
            try:
                with closing(body):
                    if response.status != 200:
                        _result(response)  # raises the server's error
                    started = True
                    yield from position.follow(response, body)
            except TransportError:
                self._cluster.leave()
            except KeysError as error:
                if error.code != _HISTORY_CLEARED or not started:
                    raise
                # The cleared index may be just the one whose events have already arrived.
                if position.seen:
                    position = _Position(position.index + 1)
                    continue
                if on_gap is None:
                    raise
                on_gap(error)
                changes, index = self._changed_since(key, recursive, position.index)
                yield from changes
                position = _Position(index + 1)
            if not position.advanced:
                time.sleep(_REPOLL_DELAY_S)

    def _changed_since(self, key: str, recursive: bool, index: int) -> tuple[list[Result], int]:
        """Return a `set` for each key that was written from `index` on, and the store's index."""
        try:
            found = self.get(key, recursive=recursive, quorum=True)
        except KeysError as error:
            if error.code != _KEY_NOT_FOUND:
                raise
            return [], error.index
        nodes = [found.node]
        if recursive:
            for node in nodes:  # the list grows during the loop, until it has all descendants
                nodes += node.nodes
        changed = (node for node in nodes if not node.dir and node.modified_index >= index)
        ordered = sorted(changed, key=lambda node: node.modified_index)
        return [Result("set", node, None, found.etcd_index) for node in ordered], found.etcd_index


class _Position:
    """Where a watch resumes. One index can have the events of several keys.

    Attributes:
        index: the `waitIndex`, or 0 for the server's next index.
        seen: the keys whose events at `index` have been delivered.
        advanced: whether the last response had an event.
    """

    def __init__(self, index: int) -> None:
        self.index = index
        self.advanced = False
        self.seen: set[str] = set()

    def follow(self, response: Response, body: Iterable[bytes]) -> Iterator[Result]:
        """Yield the new events of a response with status 200.

        Our etcd answers `allEvents=true` with `X-Etcd-Stream: complete`, which promises that
        the stream skips nothing. Without that header, stop after the first events.
        """
        etcd_index = response.headers.get("x-etcd-index", "")
        if not self.index and etcd_index.isdecimal():
            self.index = int(etcd_index) + 1
        self.advanced = False
        for lines in _lines(body):
            for line in lines:
                event = _result(response._replace(body=line))
                index = event.node.modified_index
                key = event.node.key
                if index != self.index:
                    self.index = index
                    self.seen = set()
                self.advanced = True
                if key not in self.seen:
                    self.seen.add(key)
                    yield event
            if response.headers.get("x-etcd-stream") != "complete":
                # Upstream's stream can fall silent after an event, so it serves as a long poll.
                self.index += 1
                self.seen = set()
                return


def _lines(body: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Yield the complete lines that have arrived together."""
    rest = b""
    for part in body:
        *lines, rest = (rest + part).split(b"\n")
        if documents := [line for line in lines if line.strip()]:
            yield documents
    if rest.strip():
        yield [rest]


def _request(method: str, key: str, query: _Parameters, form: _Parameters | None = None) -> Request:
    path = wire.escape_path(key) if key else ""
    target = f"/v2/keys{path}?{_encode(query)}".removesuffix("?")
    if form is None:
        return Request(method, target)
    return Request(method, target, _encode(form).encode(), "application/x-www-form-urlencoded")


def _encode(parameters: _Parameters) -> str:
    """Encode a query or a form. A parameter whose value is None is left out."""
    pairs = [
        (name, str(value).lower() if isinstance(value, bool) else value)
        for name, value in sorted(parameters.items())
        if value is not None
    ]
    return urlencode(pairs, errors="surrogateescape")


def _result(response: Response) -> Result:
    if response.status in (200, 201) and not response.body:
        raise ClientError("client: response body is empty")
    document = wire.decode(response)
    if response.status not in (200, 201):
        raise KeysError(
            wire.field(document, "errorCode", 0),
            wire.field(document, "message", ""),
            wire.field(document, "cause", ""),
            wire.field(document, "index", 0),
        )
    index = response.headers.get("x-etcd-index") or "0"
    if document.get("node") is None or not index.isdecimal():
        raise ClientError(wire.INVALID_JSON)
    previous: wire.Document = wire.field(document, "prevNode", {})
    return Result(
        wire.field(document, "action", ""),
        _node(wire.field(document, "node", {})),
        _node(previous) if previous else None,
        int(index),
    )


def _node(document: wire.Document) -> Node:
    return Node(
        wire.field(document, "key", ""),
        wire.field(document, "value", ""),
        wire.field(document, "dir", False),
        tuple(map(_node, wire.items(document, "nodes", dict))),
        wire.field(document, "createdIndex", 0),
        wire.field(document, "modifiedIndex", 0),
        wire.field(document, "expiration", ""),
        wire.field(document, "ttl", 0),
    )
