"""Lease renewals.

The renewals of all clients with the same credentials travel on one stream to the member, and
clients that renew the same lease share a request. The proxy renews a lease only when a client asks
for it, and each response comes from a renewal that began after the client's request.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial

from services.etcd.api import rpc_pb2
from services.etcd.proxy.grpc.coalescing import Coalescer, Pipeline
from services.etcd.proxy.grpc.connection import Connection
from services.etcd.proxy.grpc.stream import Interrupted
from services.etcd.proxy.grpc.upstream import ATTEMPTS, RETRY_DELAY, Upstream, credentials
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.grpc import Metadata
from services.lib.transport.stream_calls import StreamCall

KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"

_PAUSE = 0.1
"""The minimum number of seconds between two renewals of one lease."""
_IDLE = 60.0
"""A stream is closed after an interval of this many seconds without a renewal."""


class _RenewalStream:
    """A LeaseKeepAlive call to a member, which answers the requests in order."""

    def __init__(
        self, connection: Connection, token: Metadata, on_closed: Callable[[], object]
    ) -> None:
        self._connection = connection
        self._on_closed = on_closed
        self._waiting: deque[asyncio.Future[bytes]] = deque()
        self._stream = connection.open(KEEP_ALIVE, token, self._on_response, self.close)
        self._used = False
        self._timer = asyncio.get_running_loop().call_later(_IDLE, self._close_if_idle)

    def renew(self, lease: int) -> asyncio.Future[bytes]:
        """Return the member's serialised response. The future may raise GrpcError."""
        self._used = True
        self._waiting.append(asyncio.get_running_loop().create_future())
        request = rpc_pb2.LeaseKeepAliveRequest(ID=lease)
        self._connection.send(self._stream, request.SerializeToString())
        return self._waiting[-1]

    def close(self, error: GrpcError | None = None) -> None:
        """End the call, and fail the renewals that have no response yet."""
        self._connection.cancel(self._stream)
        self._timer.cancel()
        self._on_closed()
        for waiter in self._waiting:
            if not waiter.cancelled():
                waiter.set_exception(error or Interrupted("the renewal was interrupted"))

    def _on_response(self, response: bytes) -> None:
        if not self._waiting:
            return
        waiter = self._waiting.popleft()
        if not waiter.cancelled():
            waiter.set_result(response)

    def _close_if_idle(self) -> None:
        if self._used:
            self._used = False
            self._timer = asyncio.get_running_loop().call_later(_IDLE, self._close_if_idle)
        else:
            self.close()


class Keepalives:
    """The handler of LeaseKeepAlive."""

    def __init__(self, cluster: Upstream) -> None:
        self.renewals = Coalescer(self._renew, _PAUSE)
        """Gives the serialised response for (credentials, lease ID)."""
        self._cluster = cluster
        self._streams: dict[Metadata, _RenewalStream] = {}
        cluster.on_switch.append(self._close_streams)

    async def serve(self, call: StreamCall) -> None:
        """Answer a client's renewals in order, until it closes the stream."""
        token = credentials(call.metadata)
        pipeline = Pipeline()
        call.add_done_callback(pipeline.clear)
        with self._cluster.fail_on_leader_loss(call):
            async for raw in call:
                lease = rpc_pb2.LeaseKeepAliveRequest.FromString(raw).ID
                renewal = self.renewals.join((token, lease))
                await pipeline.add(renewal, partial(_respond, call, renewal))
                await call.drain()
            await pipeline.finish()

    async def _renew(self, token_and_lease: tuple[Metadata, int]) -> bytes:
        token, lease = token_and_lease
        for _ in range(ATTEMPTS - 1):
            stream = await self._stream(token)
            try:
                return await stream.renew(lease)
            except GrpcError as error:
                if error.status is not Status.UNAVAILABLE:
                    raise
            await asyncio.sleep(RETRY_DELAY)
        stream = await self._stream(token)
        return await stream.renew(lease)

    async def _stream(self, token: Metadata) -> _RenewalStream:
        connection = await self._cluster.connected()
        if token not in self._streams:
            forget = partial(self._streams.pop, token)
            self._streams[token] = _RenewalStream(connection, token, forget)
        return self._streams[token]

    def _close_streams(self) -> None:
        for stream in list(self._streams.values()):
            stream.close()


def _respond(call: StreamCall, renewal: asyncio.Future[bytes | GrpcError]) -> None:
    result = renewal.result()
    if isinstance(result, GrpcError):
        call.fail(result.status, result.message)
    else:
        call.write(result)
