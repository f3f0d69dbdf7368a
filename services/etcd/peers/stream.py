"""Framed connections between members."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import closing

from services.etcd.daemon.errors import PeerError, RemovedError
from services.etcd.peers.certificate_names import check_names
from services.etcd.peers.wire import (
    MAX_FRAME,
    VERSION,
    FrameKind,
    FrameReader,
    Hello,
    decode_welcome,
    frame,
)
from services.etcd.urls import address_of

_READ = 1 << 18
_HANDSHAKE_SECONDS = 5.0


class Stream:
    """A framed connection on asyncio streams, for uses that need no `asyncio.Protocol`."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self.writer = writer
        self._frames = FrameReader()

    def allow_large(self) -> None:
        """Raise the frame size limit after the handshake."""
        self._frames.limit = MAX_FRAME

    async def send(self, kind: FrameKind, body: bytes = b"") -> None:
        """Send a frame and wait for the write buffer to drain. Raises OSError."""
        self.writer.write(frame(kind, body))
        await self.writer.drain()

    async def frames(self) -> AsyncIterator[tuple[FrameKind, bytes]]:
        """Yield frames until the peer closes the connection. Raises PeerError, OSError."""
        while data := await self._reader.read(_READ):
            with closing(self._frames.feed(data)) as frames:
                for item in frames:
                    yield item

    async def next_frame(self) -> tuple[FrameKind, bytes]:
        """Return the next frame. Raises PeerError, OSError."""
        # The first pass feeds nothing, and finds a frame that is already buffered. Closing the
        # generator removes the returned frame from the buffer, and leaves any later ones there.
        data = b""
        while True:
            with closing(self._frames.feed(data)) as frames:
                for found in frames:
                    return found
            if not (data := await self._reader.read(_READ)):
                raise PeerError("the connection was closed")

    @property
    def usable(self) -> bool:
        """Whether the connection still appears to be open."""
        return not self._reader.at_eof() and not self.writer.is_closing()

    def close(self) -> None:
        """Close the connection."""
        self.writer.close()


async def dial(url: str, hello: Hello, context: ssl.SSLContext | None) -> Stream:
    """Connect to a peer and perform the handshake.

    Raises PeerError, OSError, TimeoutError, or RemovedError if this member was removed.
    """
    try:
        address = address_of(url)
    except ValueError as error:
        raise PeerError(str(error)) from None
    tls = context if address.tls else None
    if address.tls and tls is None:
        raise PeerError(f"{url} requires TLS, but no peer certificate is configured")
    async with asyncio.timeout(_HANDSHAKE_SECONDS):
        if address.path:
            name = None if tls is None else "localhost"
            reader, writer = await asyncio.open_unix_connection(
                address.path, ssl=tls, server_hostname=name
            )
        else:
            reader, writer = await asyncio.open_connection(address.host, address.port, ssl=tls)
        configure_socket(writer.get_extra_info("socket"))
        stream = Stream(reader, writer)
        try:
            await _handshake(stream, hello, url)
        except BaseException:
            writer.close()
            raise
    stream.allow_large()
    return stream


async def _handshake(stream: Stream, hello: Hello, url: str) -> None:
    await _check_names(stream)
    await stream.send(FrameKind.HELLO, hello.encode())
    kind, body = await stream.next_frame()
    if kind is FrameKind.GONE:
        raise RemovedError(f"{url} refused: {body.decode('utf-8', 'replace')}")
    if kind is FrameKind.REFUSED:
        raise PeerError(f"{url} refused: {body.decode('utf-8', 'replace')}")
    if kind is not FrameKind.WELCOME or not 0 < decode_welcome(body) <= VERSION:
        raise PeerError(f"{url} sent an invalid handshake response")


async def _check_names(stream: Stream) -> None:
    """If the peer's certificate has no allowed name, tell the peer and raise PeerError."""
    try:
        check_names(stream.writer.get_extra_info("ssl_object"))
    except PeerError:
        await stream.send(FrameKind.REFUSED)
        raise


def configure_socket(sock: socket.socket | None) -> None:
    """Disable Nagle's algorithm, and set TCP keepalives that detect a dead peer within seconds."""
    if sock is None or sock.family not in (socket.AF_INET, socket.AF_INET6):
        return
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 3)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 6000)
