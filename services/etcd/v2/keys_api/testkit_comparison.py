"""Sends the same requests to upstream etcd and to this server, and compares the responses."""

from __future__ import annotations

import json
import re
import socket
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from http.client import HTTPResponse
from random import Random

from services.etcd.v2.keys_api.testkit_requests import NAMES, ODD_NAMES, Request, random_request
from services.etcd.v2.testkit import TIMEOUT, send

_VARYING = ("Date", "X-Etcd-Cluster-Id", "X-Raft-Index", "X-Raft-Term")
_FRAMING = ("Content-Length", "Transfer-Encoding")
"""Upstream sends a body of more than 2 KiB in chunks."""
_EXPIRATION = re.compile(rb'"expiration":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{0,8}[1-9])?Z"')
_TTL = re.compile(rb'"ttl":(\d+)')
_CHUNK_FRAMING = re.compile(rb"[0-9a-f]+\r\n(.+?)\r\n", re.DOTALL)
_BUG_OF_3_5 = b'"cause":"nodePath '
"""Unlike etcd 3.4, etcd 3.5 fails to update a directory."""


@dataclass(slots=True)
class _Response:
    """A response without the parts that vary. The body of a watch grows as events arrive."""

    status: int
    headers: list[tuple[str, str]]
    body: bytes
    watch: socket.socket | None = None

    def read_events(self) -> bytes:
        assert self.watch is not None
        with suppress(BlockingIOError):
            while data := self.watch.recv(1 << 16):
                self.body += data
        return _without_times(_CHUNK_FRAMING.sub(rb"\1", self.body))


def compare_round(upstream: str, ours: str, seed: int, requests: int) -> None:
    """Empty both servers, and assert that they answer a seed's random requests alike."""
    first_index = index = _align(upstream, ours)
    rng = Random(seed)
    history: list[Request] = []
    watches: list[tuple[Request, _Response, _Response]] = []
    with ExitStack() as sockets:
        for _ in range(requests):
            request = random_request(rng, first_index + 1, max(index, first_index + 1))
            if request.method == "GET":
                got = _fetch(sockets, ours, request, may_watch=True)
                expected = _fetch(sockets, upstream, request, may_watch=got.watch is not None)
            else:
                expected = _fetch(sockets, upstream, request, may_watch=False)
                if _BUG_OF_3_5 in expected.body:
                    continue
                got = _fetch(sockets, ours, request, may_watch=False)
            history.append(request)
            same = (expected.status, expected.headers) == (got.status, got.headers)
            assert same and _same_body(expected.body, got.body, request), _report(
                seed, history, request, expected, got
            )
            if expected.watch is not None:
                watches.append((request, expected, got))
            index = max(index, int(dict(expected.headers).get("X-Etcd-Index", 0)))
        for request, expected, got in watches:
            deadline = time.monotonic() + TIMEOUT
            while not _same_events(expected.read_events(), got.read_events(), request):
                assert time.monotonic() < deadline, _report(seed, history, request, expected, got)
                time.sleep(0.01)


def _report(
    seed: int, history: list[Request], request: Request, expected: _Response, got: _Response
) -> str:
    sent = "\n".join(f"  {r.method} {r.target[:150]} {r.body[:150]}" for r in history)
    return f"seed {seed}:\n{sent}\nrequest: {request}\nupstream: {expected}\nours: {got}"


def _align(upstream: str, ours: str) -> int:
    """Delete all keys, and write until both servers have the same index. Return that index."""
    indexes = {}
    for server in (upstream, ours):
        for name in (*NAMES, *ODD_NAMES):
            send(server, "DELETE", f"/v2/keys/{name}?recursive=true")
        for node in send(server, "GET", "/v2/keys").json()["node"].get("nodes", ()):
            send(server, "DELETE", f"/v2/keys{node['key']}?recursive=true")
        indexes[server] = int(send(server, "GET", "/v2/keys").headers["x-etcd-index"])
    highest = max(indexes.values())
    for server, index in indexes.items():
        for _ in range(highest - index):
            send(server, "PUT", "/v2/keys/_padding")
    return highest


def _fetch(sockets: ExitStack, server: str, request: Request, may_watch: bool) -> _Response:
    """Send a request. With `may_watch`, a chunked response is a watch and is left open."""
    host, _, port = server.rpartition(":")
    sock = sockets.enter_context(socket.create_connection((host, int(port)), TIMEOUT))
    head = f"{request.method} {request.target} HTTP/1.1\r\nHost: etcd\r\n"
    head += f"Content-Type: {request.content_type}\r\nContent-Length: {len(request.body)}\r\n"
    sock.sendall(f"{head}\r\n{request.body}".encode("latin-1"))
    with HTTPResponse(sock, method=request.method) as response:
        if "wait=" in request.target:
            response.fp = sock.makefile("rb", 1)  # the events must stay in the socket
        response.begin()
        headers = [
            (name, "" if name in _VARYING else value)
            for name, value in response.getheaders()
            if name not in _FRAMING
        ]
        if may_watch and response.chunked:
            sock.setblocking(False)
            return _Response(response.status, headers, b"", sock)
        return _Response(response.status, headers, _without_times(response.read()))


def _without_times(body: bytes) -> bytes:
    body = _EXPIRATION.sub(b'"expiration":""', body)
    return _TTL.sub(lambda ttl: b'"ttl":%d' % round(int(ttl[1]), -3), body)


def _same_body(expected: bytes, got: bytes, request: Request) -> bool:
    """Compare byte for byte, except that upstream lists in random order unless it must sort."""
    if expected == got:
        return True
    if b'"nodes"' not in expected or re.findall("sorted=([^&]*)", request.target) == ["true"]:
        return False
    return len(expected) == len(got) and _sorted(expected) == _sorted(got)


def _same_events(expected: bytes, got: bytes, request: Request) -> bool:
    """Compare byte for byte, except for two bugs in upstream's streams.

    They repeat the deletion of the watched node, and stall after an event from the history.
    """
    expected = b"".join(dict.fromkeys(expected.splitlines(keepends=True)))
    if expected and "stream=" in request.target and "waitIndex=" in request.target:
        return got.startswith(expected)
    return got == expected


def _sorted(body: bytes) -> object:
    def sort(node: dict[str, list[object]]) -> object:
        node.get("nodes", []).sort(key=repr)
        return node

    return json.loads(body, object_hook=sort)
