"""Minimal gRPC stubs for the etcd API. Unlike the client library, `call` never retries."""

import asyncio
from typing import Any

import grpc

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from services.etcd.client.methods import Method, Q, R
from services.etcd.client.retry import Effect, Verdict, judge

_RETRY_INTERVAL = 0.02


def channel(endpoint: str, certificate: bytes = b"") -> grpc.aio.Channel:
    """Open a channel with a short reconnect backoff.

    Use TLS if a trusted `certificate` is given.
    """
    options = (
        ("grpc.initial_reconnect_backoff_ms", 50),
        ("grpc.max_reconnect_backoff_ms", 500),
        ("grpc.use_local_subchannel_pool", 1),
    )
    if certificate:
        credentials = grpc.ssl_channel_credentials(certificate)
        return grpc.aio.secure_channel(endpoint, credentials, options)
    return grpc.aio.insecure_channel(endpoint, options)


def may_be_applied(error: grpc.aio.AioRpcError) -> bool:
    """Return whether our client would report the outcome of this failed write as unknown."""
    return judge(Effect.ONCE, error.code(), error.details() or "") is Verdict.UNKNOWN


def prefix_end(prefix: str) -> bytes:
    """Return the `range_end` for a prefix that ends with a slash."""
    return prefix[:-1].encode() + b"0"


class Stub:
    """The etcd API of one member."""

    def __init__(self, grpc_channel: grpc.aio.Channel) -> None:
        self._channel = grpc_channel

    async def call(self, method: Method[Q, R], request: Q, timeout: float) -> R:
        """Make one unary call.

        Raises:
            AioRpcError: the call failed.
        """
        call = self._channel.unary_unary(
            method.path,
            request_serializer=method.request.SerializeToString,
            response_deserializer=method.response.FromString,
        )
        response = await call(request, timeout=timeout)
        assert isinstance(response, method.response)
        return response

    async def put_until_acknowledged(self, key: bytes, value: bytes) -> None:
        """Start a new put every 20 ms until one of them is acknowledged."""
        attempts: set[asyncio.Task[rpc_pb2.PutResponse]] = set()
        request = rpc_pb2.PutRequest(key=key, value=value)
        while not any(attempt.done() and attempt.exception() is None for attempt in attempts):
            # Attempts overlap, so that a request lost in a leader change does not delay the next.
            attempts.add(asyncio.create_task(self.call(methods.PUT, request, 10.0)))
            await asyncio.wait(
                attempts, timeout=_RETRY_INTERVAL, return_when=asyncio.FIRST_COMPLETED
            )
        for attempt in attempts:
            attempt.cancel()
        await asyncio.wait(attempts)

    async def renew(self, lease: int, timeout: float) -> int:
        """Renew a lease once, and return its TTL, or 0 if it is gone. Raises AioRpcError."""
        call = self._channel.stream_stream(
            methods.LEASE_KEEP_ALIVE.path,
            request_serializer=rpc_pb2.LeaseKeepAliveRequest.SerializeToString,
            response_deserializer=rpc_pb2.LeaseKeepAliveResponse.FromString,
        )(iter([rpc_pb2.LeaseKeepAliveRequest(ID=lease)]), timeout=timeout)
        ttls: list[int] = [response.TTL async for response in call]
        return max(ttls, default=0)

    def watch(self) -> Any:
        """Open a bidirectional `Watch.Watch` stream."""
        return self._channel.stream_stream(
            methods.WATCH.path,
            request_serializer=rpc_pb2.WatchRequest.SerializeToString,
            response_deserializer=rpc_pb2.WatchResponse.FromString,
        )()
