"""An RPC client for one peer, with a pool of idle connections."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import Awaitable, Callable
from typing import Any

from services.etcd.daemon.errors import PeerError
from services.etcd.peers.strangers import refuse_upstream
from services.etcd.peers.stream import Stream, dial
from services.etcd.peers.wire import ConnectionPurpose, FrameKind, Hello

_RESPONSE_TIMEOUT = 5.0
_MAX_IDLE = 8


class RpcClient:
    """A pooled RPC client. Each connection carries one request at a time."""

    def __init__(self, connect: Callable[[], Awaitable[Stream]]) -> None:
        self._connect = connect
        self._idle: list[Stream] = []
        self._closed = False

    async def call(self, request: dict[str, Any]) -> dict[str, Any]:
        """Send a request and return the response.

        After an error, the peer may or may not have processed the request.

        Raises PeerError, OSError, TimeoutError.
        """
        stream = self._pooled() or await self._connect()
        try:
            response = await _exchange(stream, request)
        except BaseException:
            stream.close()
            raise
        if self._closed or len(self._idle) == _MAX_IDLE:
            stream.close()
        else:
            self._idle.append(stream)
        return response

    def _pooled(self) -> Stream | None:
        while self._idle:
            stream = self._idle.pop()
            if stream.usable:
                return stream
            stream.close()
        return None

    def close(self) -> None:
        """Close the idle connections and stop pooling."""
        self._closed = True
        while self._idle:
            self._idle.pop().close()


async def _exchange(stream: Stream, request: dict[str, Any]) -> dict[str, Any]:
    async with asyncio.timeout(_RESPONSE_TIMEOUT):
        await stream.send(FrameKind.REQUEST, json.dumps(request).encode())
        kind, body = await stream.next_frame()
    if kind is not FrameKind.RESPONSE:
        raise PeerError("expected a response")
    response: dict[str, Any] = json.loads(body)
    return response


async def call_url(
    url: str, request: dict[str, Any], context: ssl.SSLContext | None
) -> dict[str, Any]:
    """Send one request to a peer URL, without knowing the cluster ID or the member ID.

    Raises PeerError, OSError, TimeoutError.
    """
    try:
        stream = await dial(url, Hello(ConnectionPurpose.RPC, 0, 0, 0), context)
    except TimeoutError:
        # Upstream etcd never answers the handshake. If it is the peer, raise a clearer error.
        await refuse_upstream(url, context)
        raise
    try:
        return await _exchange(stream, request)
    finally:
        stream.close()
