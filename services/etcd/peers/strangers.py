"""Recognizes upstream etcd as a peer, and clients that use the peer port by mistake."""

from __future__ import annotations

import asyncio
import logging
import re
import ssl
from functools import lru_cache

from services.etcd.daemon.errors import UpstreamPeerError
from services.etcd.urls import address_of

log = logging.getLogger("strake.etcd.peers")

_REQUEST = re.compile(rb"(?:GET|HEAD|PUT|POST|DELETE|OPTIONS|PRI) ([/*]\S*)")
"""The start of an HTTP request, with its path. HTTP/2 connections begin with `PRI *`."""
_UPSTREAM = (
    "this peer is upstream etcd, and a cluster cannot mix its members with this implementation's",
    "start all members with one implementation, and with a new discovery token; "
    "move existing data with a snapshot or with etcdctl import",
)
_UPSTREAM_PATHS = (b"/raft", b"/downgrade/", b"/members/", b"/leases")
"""The paths that members of upstream etcd request from their peers."""
_PROBE_SECONDS = 2.0
_CLIENT = ("this is a peer URL, which serves no clients", "use a client URL, usually on port 2379")


def refuse_http(data: bytes, host: str) -> bytes:
    """Return the response if a connection begins with an HTTP request, and otherwise b""."""
    request = _REQUEST.match(data)
    if request is None:
        return b""
    path = request[1]
    message, hint = _UPSTREAM if path.startswith(_UPSTREAM_PATHS) else _CLIENT
    if path != b"/version":  # Upstream's members ask for it too, so it may not be a client.
        _warn_once(host, message, hint)
    body = f"{message}; {hint}\n"
    head = f"HTTP/1.1 404 Not Found\r\nContent-Length: {len(body)}\r\nConnection: close"
    return f"{head}\r\nContent-Type: text/plain\r\n\r\n{body}".encode()


async def refuse_upstream(url: str, context: ssl.SSLContext | None) -> None:
    """Raise UpstreamPeerError if upstream etcd serves a peer URL.

    Upstream etcd reads our handshake as an incomplete HTTP request and never responds, so this
    function identifies it by its response to `GET /version`.
    """
    address = address_of(url)
    if address.path:
        return
    try:
        async with asyncio.timeout(_PROBE_SECONDS):
            tls = context if address.tls else None
            reader, writer = await asyncio.open_connection(address.host, address.port, ssl=tls)
            try:
                writer.write(b"GET /version HTTP/1.0\r\n\r\n")
                await reader.readuntil(b'"etcdserver"')
            finally:
                writer.close()
    except (OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
        return
    raise UpstreamPeerError(*_UPSTREAM)


@lru_cache(256)
def _warn_once(host: str, message: str, hint: str) -> None:
    log.warning("refusing connections from %s: %s", host, message, extra={"fields": {"hint": hint}})
