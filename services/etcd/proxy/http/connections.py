"""HTTP/1.1 connections to members, with a timeout for each dial, write and read."""

from __future__ import annotations

import asyncio
import ssl
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass

from services.etcd.peers.stream import configure_socket
from services.etcd.urls import address_of
from services.lib.http.http1 import READ_BYTES, Response, ResponseParser

_MAX_IDLE = 128
"""The maximum number of idle connections to one URL."""


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Timeouts in seconds. None disables a timeout."""

    dial: float | None
    write: float | None
    read: float | None


class Connection:
    """A connection for one request at a time. Its methods raise OSError."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, timeouts: Timeouts
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._timeouts = timeouts
        self._parser = ResponseParser()
        self._unread = b""
        """The start of the body, which arrived together with the response's headers."""
        self.reused = False
        """Whether the connection has carried an earlier request."""

    @property
    def open(self) -> bool:
        """Whether neither side has closed the connection."""
        return not (self._reader.at_eof() or self._writer.is_closing())

    @property
    def reusable(self) -> bool:
        """Whether the response is complete, and the server accepts another request."""
        response = self._parser.response
        closing = response is None or "close" in response.headers.get("connection", "")
        return self._parser.complete and not closing and self.open

    async def send(self, request: bytes) -> Response:
        """Send a request, and return the response without its body."""
        self._parser = ResponseParser(None)  # No size limit, because a watch streams without end.
        self._writer.write(request)
        async with asyncio.timeout(self._timeouts.write):
            await self._writer.drain()
        while self._parser.response is None:
            self._unread = await self._receive()
        return self._parser.response

    async def read(self) -> bytes:
        """Return the next part of the response body. It is empty at the end."""
        part, self._unread = self._unread, b""
        while not part and not self._parser.complete:
            part = await self._receive()
        return part

    async def read_all(self) -> bytes:
        """Return the rest of the response body."""
        parts = []
        while part := await self.read():
            parts.append(part)
        return b"".join(parts)

    def close(self) -> None:
        self._writer.transport.abort()

    async def _receive(self) -> bytes:
        async with asyncio.timeout(self._timeouts.read):
            return self._parser.feed(await self._reader.read(READ_BYTES))


class Connections:
    """A dialer with a pool of idle connections. `tls` returns the context for a TLS dial."""

    def __init__(self, tls: Callable[[], ssl.SSLContext], timeouts: Timeouts) -> None:
        self._tls = tls
        self._timeouts = timeouts
        self._idle = defaultdict[str, list[Connection]](list)

    async def get(self, url: str) -> Connection:
        """Return an idle connection to `url`, or a new one. Raises OSError."""
        idle = self._idle[url]
        while idle:
            connection = idle.pop()
            if connection.open:
                return connection
            connection.close()
        return await self._dial(url)

    def release(self, url: str, connection: Connection) -> None:
        """Keep the connection for a later request if possible. Otherwise close it."""
        if connection.reusable and len(self._idle[url]) < _MAX_IDLE:
            connection.reused = True
            self._idle[url].append(connection)
        else:
            connection.close()

    def close(self, url: str = "") -> None:
        """Close the idle connections to `url`, or to all URLs."""
        for idle_url in [url] if url else list(self._idle):
            for connection in self._idle.pop(idle_url, ()):
                connection.close()

    async def _dial(self, url: str) -> Connection:
        try:
            address = address_of(url)
            tls = self._tls() if address.tls else None
            async with asyncio.timeout(self._timeouts.dial):
                if address.path:
                    name = "localhost" if tls else None
                    reader, writer = await asyncio.open_unix_connection(
                        address.path, ssl=tls, server_hostname=name
                    )
                else:
                    reader, writer = await asyncio.open_connection(
                        address.host, address.port, ssl=tls
                    )
        except ValueError as error:  # an invalid URL or host name, or a rejected certificate
            raise OSError(str(error)) from error
        # TCP keepalives end a long poll whose member has lost power.
        configure_socket(writer.get_extra_info("socket"))
        return Connection(reader, writer, self._timeouts)


def host_header(url: str) -> str:
    """Return the value of the Host header for a request to `url`."""
    scheme, _, authority = url.partition("://")
    return authority.rstrip("/").rpartition("@")[2] if scheme.startswith("http") else "localhost"
