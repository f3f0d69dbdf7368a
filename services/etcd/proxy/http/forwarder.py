"""Forwarding of one HTTP request to a cluster, with failover."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from http import HTTPStatus

from services.etcd.proxy.errors import describe
from services.etcd.proxy.http.connections import Connection, Connections, host_header
from services.etcd.proxy.http.endpoints import Endpoints
from services.lib.http.http1 import Response, encode_request
from services.lib.transport.errors import GrpcError, HttpError, Status
from services.lib.transport.http import HttpResponse

LOOP = "the endpoint leads back to this proxy; members must advertise reachable client URLs"

_STRUGGLING = (500, 503, 504)
"""The statuses of a member that is cut off from the leader."""
_HOP_BY_HOP = frozenset(
    "connection keep-alive proxy-authenticate proxy-authorization proxy-connection te trailer "
    "trailers transfer-encoding upgrade content-length".split()
)


class ForwardError(HttpError):
    """No endpoint responded."""


@dataclass(frozen=True, slots=True)
class Outgoing:
    """A request to forward. Header names are lowercase."""

    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes = b""
    repeatable: bool = False
    """Whether it may be sent again although a member may already have applied it."""

    def encode(self, url: str) -> bytes:
        has_body = bool(self.body) or self.method in ("PUT", "POST")
        headers = {"host": host_header(url), **self.headers}
        return encode_request(self.method, self.target, headers, self.body if has_body else None)


def end_to_end(headers: Mapping[str, str]) -> dict[str, str]:
    """Remove the headers that apply to one connection only (RFC 9110, 7.6.1)."""
    named = {name.strip().lower() for name in headers.get("connection", "").split(",")}
    return {name: value for name, value in headers.items() if name not in _HOP_BY_HOP | named}


def no_endpoints() -> ForwardError:
    return ForwardError(503, "zero endpoints currently available")


def no_response(tried: int) -> ForwardError:
    return ForwardError(502, f"unable to get response from {tried} endpoint(s)")


class Forwarder:
    """Sends requests to the available endpoints. `on_failure` is called for each failed attempt."""

    def __init__(
        self,
        endpoints: Endpoints,
        connections: Connections,
        on_failure: Callable[[Outgoing], None] = lambda request: None,
    ) -> None:
        self._endpoints = endpoints
        self._connections = connections
        self._on_failure = on_failure

    async def send(self, request: Outgoing) -> HttpResponse:
        """Return the response of the first endpoint that gives one.

        A body of unknown length, such as that of a watch, is streamed. Raises ForwardError.
        """
        urls = self._endpoints.available()
        if not urls:
            raise no_endpoints()
        for tried, url in enumerate(urls, 1):
            maybe_applied = False
            try:
                connection = await self._connections.get(url)
                maybe_applied = True
                response = await self._exchange(url, connection, request)
                if response.status in _STRUGGLING:
                    self._endpoints.demote(url)
                if response.status != HTTPStatus.LOOP_DETECTED:
                    return response
                maybe_applied = False  # The request came back to a proxy, and reached no member.
                reason = LOOP
            except OSError as error:
                reason = describe(error)
            except asyncio.CancelledError:  # the client has given up waiting
                self._endpoints.demote(url)
                raise
            self._endpoints.failed(url, reason)
            self._connections.close(url)
            self._on_failure(request)
            if maybe_applied and not request.repeatable:
                raise no_response(tried)
        raise no_response(len(urls))

    async def _exchange(self, url: str, connection: Connection, request: Outgoing) -> HttpResponse:
        try:
            head = await connection.send(request.encode(url))
            body = await self._body(url, connection, request, head)
        except BaseException as error:
            connection.close()
            if isinstance(error, ConnectionError) and connection.reused and request.repeatable:
                # The member may just have closed its idle connections.
                self._connections.close(url)
                return await self._exchange(url, await self._connections.get(url), request)
            raise
        headers = end_to_end(head.headers)
        headers.pop("date", None)  # the server adds its own
        return HttpResponse(head.status, tuple(headers.items()), body)

    async def _body(
        self, url: str, connection: Connection, request: Outgoing, head: Response
    ) -> bytes | AsyncIterator[bytes]:
        if request.method == "HEAD":
            connection.close()  # the parser would wait for a body
            length = head.headers.get("content-length", "")
            # A placeholder of zeros, because the response to HEAD has only the body's length.
            return bytes(int(length) if length.isdecimal() else 0)
        # A connection that is already reusable has received the whole body along with the headers,
        # so there is nothing to stream.
        if "content-length" not in head.headers and not connection.reusable:
            return self._stream(url, connection)
        body = await connection.read_all()
        self._connections.release(url, connection)
        return body

    async def _stream(self, url: str, connection: Connection) -> AsyncIterator[bytes]:
        between_lines = True
        try:
            while part := await connection.read():
                between_lines = part.endswith(b"\n")
                yield part
        except OSError as error:
            # Each event is one line, and clients restart a watch that ends between events. In the
            # middle of a line, the response is aborted, so that it cannot pass for complete.
            if not between_lines:
                raise GrpcError(Status.UNAVAILABLE, describe(error)) from error
        finally:
            self._connections.release(url, connection)
