"""The DNS server's sockets. systemd holds them while fleetd restarts, so no query is lost."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from typing import Any

from services.cluster.dns import wire
from services.cluster.dns.zone import Zone
from services.lib.errors import StrakeError
from services.lib.systemd import passed_sockets

ADDRESS, PORT = "127.0.0.1", 553
"""Only root can bind this port, and it leaves port 53 to the machine's owner."""
_STORED_NAME = f"{passed_sockets.STORED}dns"
_IDLE_S = 10.0
_MAX_CONNECTIONS = 32
_MAX_QUERY_BYTES = 4096


def open_sockets(address: str = ADDRESS, port: int = PORT) -> list[socket.socket]:
    """Return the previous process's UDP and TCP sockets, or bind new ones. Raises StrakeError."""
    if sockets := passed_sockets.take(lambda name: name == _STORED_NAME):
        return sockets
    try:
        with ExitStack() as stack:
            udp = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            udp.bind((address, port))
            sockets = [udp, stack.enter_context(socket.create_server((address, port)))]
            for sock in sockets:
                passed_sockets.store(_STORED_NAME, sock)
            stack.pop_all()
    except OSError as error:
        raise StrakeError(f"cannot serve DNS on {address}:{port}: {error.strerror}") from error
    return sockets


async def serve(zone: Zone, sockets: Sequence[socket.socket]) -> None:
    """Answer queries until cancelled. The sockets stay open."""
    # systemd may pass the two sockets in either order.
    udp, tcp = sorted(sockets, key=lambda sock: sock.type != socket.SOCK_DGRAM)
    loop = asyncio.get_running_loop()
    connections: dict[asyncio.StreamWriter, None] = {}  # Used as a set, with the oldest first.

    async def converse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(connections) >= _MAX_CONNECTIONS:  # Idle clients must not lock others out.
            oldest = next(iter(connections))
            del connections[oldest]
            oldest.transport.abort()
        connections[writer] = None
        try:
            with suppress(OSError, EOFError):
                while await _answer_next(zone, reader, writer):
                    await asyncio.sleep(0)  # Pipelined queries must not hold up fleetd.
        finally:
            connections.pop(writer, None)
            writer.close()

    # asyncio closes the sockets that it is given, so it gets duplicates.
    transport, _ = await loop.create_datagram_endpoint(lambda: _Datagrams(zone), sock=udp.dup())
    with closing(transport), closing(await asyncio.start_server(converse, sock=tcp.dup())):
        try:
            await loop.create_future()
        finally:
            for writer in list(connections):
                writer.close()


async def _answer_next(
    zone: Zone, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> bool:
    """Answer one query over TCP, and return whether the connection may be used again."""
    async with asyncio.timeout(_IDLE_S):
        length = int.from_bytes(await reader.readexactly(2))
        if length > _MAX_QUERY_BYTES:
            return False
        if response := wire.respond(await reader.readexactly(length), zone.look_up, tcp=True):
            writer.write(len(response).to_bytes(2) + response)
            await writer.drain()
    return bool(response)


class _Datagrams(asyncio.DatagramProtocol):
    _transport: asyncio.DatagramTransport

    def __init__(self, zone: Zone) -> None:
        self._zone = zone

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        if response := wire.respond(data, self._zone.look_up, tcp=False):
            self._transport.sendto(response, addr)
