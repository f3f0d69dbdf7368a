"""Forwarding of gRPC calls to a member. Messages are passed on without being parsed."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc.aio

from services.etcd.client.config import ClientConfig, Tls
from services.etcd.client.endpoints import Endpoint
from services.etcd.client.errors import ConfigError
from services.etcd.client.links import Link
from services.etcd.proxy.http.credentials import Credentials
from services.etcd.proxy.http.endpoints import Endpoints
from services.etcd.proxy.http.forwarder import LOOP, no_endpoints, no_response
from services.etcd.proxy.http.metrics import Metrics
from services.lib.transport.errors import CallEnded, GrpcError, Status
from services.lib.transport.grpc import Metadata
from services.lib.transport.stream_calls import StreamCall

_FORWARDED = ("token", "authorization", "hasleader", "client-api-version", "via")
"""The metadata that members and other proxies read."""
_IGNORE_COMMON_NAME = ("grpcgateway-accept", "application/grpc")
"""Metadata that keeps a member from taking the proxy's certificate for the caller's."""
_LOOP_DETECTED = "httpproxy: proxy loop detected"


class GrpcRelay:
    """Forwards calls to the first available endpoint, over one `Link` (a gRPC channel) for each.

    `name` identifies this proxy in the metadata `via`, where it reveals a forwarding loop.

    A member without the v3 API still serves HTTP, so failures here never count for `endpoints`.
    """

    def __init__(
        self,
        name: str,
        credentials: Credentials,
        endpoints: Endpoints,
        dial_timeout: float | None,
        metrics: Metrics,
    ) -> None:
        self._name = name
        self._credentials = credentials
        self._members = endpoints
        """The list that HTTP requests use. `_endpoints` follows it, with failures of its own."""
        self._metrics = metrics
        self._endpoints = endpoints.for_another_protocol()
        ca, certificate, key = (
            Path(file) if file else None
            for file in (credentials.ca, credentials.certificate, credentials.key)
        )
        self._config = ClientConfig(
            tls=Tls(ca, certificate, key, skip_verify=credentials.skip_verify),
            dial_timeout=dial_timeout or 120.0,
        )
        self._links: dict[str, Link] = {}

    async def forward(self, call: StreamCall, request: bytes | None) -> None:
        """Forward a call, given its request, or None if the client streams its requests.

        Once a call has reached a member, it is not tried elsewhere. gRPC clients retry by
        themselves where that is safe. Raises GrpcError.
        """
        if ("via", self._name) in call.metadata:
            raise GrpcError(Status.UNAVAILABLE, _LOOP_DETECTED)
        self._metrics.received("POST")
        await self._close_old_links()
        self._endpoints.update(self._members.available())
        urls = self._endpoints.available()
        for url in urls:
            reason = await self._attempt(url, call, request)
            if not reason:
                return
            self._endpoints.failed(url, reason)
            self._metrics.attempt_failed("POST")
            if reason == LOOP and request is None:
                break  # some of the client's requests have been consumed
        self._metrics.gave_up("POST", had_endpoints=bool(urls))
        error = no_response(len(urls)) if urls else no_endpoints()
        raise GrpcError(Status.UNAVAILABLE, f"httpproxy: {error.message}")

    async def close(self) -> None:
        """Close all connections."""
        for link in list(self._links.values()):
            await link.close()

    def _link(self, url: str) -> Link:
        if url not in self._links:
            self._links[url] = Link(Endpoint.parse(url), self._config)
        return self._links[url]

    async def _close_old_links(self) -> None:
        """Close the links to members that have left."""
        old = [self._links.pop(url) for url in self._links.keys() - self._members.urls]
        for link in old:
            await link.close()

    async def _attempt(self, url: str, call: StreamCall, request: bytes | None) -> str:
        """Forward the call to `url`. If it did not reach a member, return the reason."""
        loop = asyncio.get_running_loop()
        began = time.monotonic()
        try:
            link = self._link(url)
            connected = await link.connected(loop.time() + self._config.dial_timeout)
        except ConfigError as error:
            return error.message
        if not connected:
            self._links.pop(url, None)  # a new link reads the certificates again
            return "cannot connect for gRPC"
        metadata = [(name, value) for name, value in call.metadata if name in _FORWARDED]
        metadata.append(("via", self._name))
        if not self._credentials.identifies(call.peer):
            metadata.append(_IGNORE_COMMON_NAME)
        outgoing = _start(link.channel, call, request, tuple(metadata))
        responded = False
        try:
            async for response in outgoing:
                if not responded:
                    responded = True
                    self._metrics.handled("POST", 200, time.monotonic() - began)
                await call.send(response)
        except grpc.aio.AioRpcError as error:
            if error.details() == _LOOP_DETECTED:
                return LOOP
            status_number, _ = error.code().value
            status = Status(status_number)
            if status is Status.UNAVAILABLE:
                self._endpoints.demote(url)
            raise GrpcError(status, error.details() or "") from None
        except asyncio.CancelledError:
            if not responded:
                self._endpoints.demote(url)
            # If the client is still there, the link was closed, and it should try again.
            call.fail(Status.UNAVAILABLE, "httpproxy: the member has left the cluster")
            raise
        finally:
            outgoing.cancel()  # also when the client has gone, or its deadline has passed
        return ""


def _start(channel: Any, call: StreamCall, request: bytes | None, metadata: Metadata) -> Any:
    """Start the outgoing call. Without serializers, a channel sends and receives bytes."""
    if request is None:
        return channel.stream_stream(call.method.path)(_requests(call), metadata=metadata)
    return channel.unary_stream(call.method.path)(request, metadata=metadata)


async def _requests(call: StreamCall) -> AsyncIterator[bytes]:
    with contextlib.suppress(CallEnded):
        async for message in call:
            yield message
