"""A peer port that accepts connections with and without TLS.

A cluster moves from http to https peer URLs on the same port while its members listen like this.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress

_TLS_HANDSHAKE = b"\x16"
"""The first byte of a TLS connection. A plain one starts with a short frame's length, or `GET`."""
_FIRST_BYTE_SECONDS = 5.0
_RETRY_SECONDS = 1.0


async def accept_mixed(
    sock: socket.socket, backlog: int, protocol: Callable[[], asyncio.Protocol], tls: ssl.SSLContext
) -> None:
    """Accept connections on a bound socket until cancelled, then close it."""
    loop = asyncio.get_running_loop()
    with sock:
        sock.setblocking(False)
        sock.listen(backlog)
        async with asyncio.TaskGroup() as handshakes:
            while True:
                try:
                    connection, _ = await loop.sock_accept(sock)
                except OSError:  # for example, no file descriptor is free
                    await asyncio.sleep(_RETRY_SECONDS)
                else:
                    handshakes.create_task(_serve(connection, protocol, tls))


async def _serve(
    connection: socket.socket, protocol: Callable[[], asyncio.Protocol], tls: ssl.SSLContext
) -> None:
    """Peek at a connection's first byte, and start the protocol with or without TLS."""
    loop = asyncio.get_running_loop()
    with connection, suppress(OSError):
        readable = asyncio.Event()
        loop.add_reader(connection.fileno(), readable.set)
        try:
            await asyncio.wait_for(readable.wait(), _FIRST_BYTE_SECONDS)
        finally:
            loop.remove_reader(connection.fileno())
        context = tls if connection.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE else None
        # The transport gets a duplicate, because the `with` statement closes the original.
        await loop.connect_accepted_socket(protocol, connection.dup(), ssl=context)
