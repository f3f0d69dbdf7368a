"""Connect to a host many times with one DNS lookup.

Each request to a mirror opens a connection of its own, and a build sends hundreds at once. A
resolver may drop some queries of such a burst, and the C library repeats a lost query only after
five seconds.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

_AddressInfo = tuple[socket.AddressFamily, socket.SocketKind, int, str, Any]
"""One result of `socket.getaddrinfo`."""


class AddressCache:
    """Remembers the addresses of each host, until none of them accepts a connection.

    Threads may share it. It has no lock, so that a slow lookup delays only its own thread.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[str, int], Sequence[_AddressInfo]] = {}

    def connect(self, host_and_port: tuple[str, int], timeout: float | None) -> socket.socket:
        """Like `socket.create_connection`, try each address in turn. Raises the last OSError."""
        addresses = self._known.get(host_and_port)
        if addresses is None:
            addresses = socket.getaddrinfo(*host_and_port, type=socket.SOCK_STREAM)
            self._known[host_and_port] = addresses
        for address in addresses[:-1]:
            with suppress(OSError):
                return _connect(address, timeout)
        try:
            return _connect(addresses[-1], timeout)
        except OSError:
            self._known.pop(host_and_port, None)  # The host may have moved.
            raise


def _connect(address: _AddressInfo, timeout: float | None) -> socket.socket:
    family, kind, protocol, _, socket_address = address
    sock = socket.socket(family, kind, protocol)
    try:
        sock.settimeout(timeout)
        sock.connect(socket_address)
    except BaseException:
        sock.close()
        raise
    return sock
