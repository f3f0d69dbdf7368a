"""Copying between two sockets, with back pressure and half-close."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import cast


class End(asyncio.Protocol):
    """One socket of a relayed connection. It writes what it reads to its `other` end."""

    def __init__(self, on_connected: Callable[[End], None]) -> None:
        self._on_connected = on_connected
        self._other: End | None = None
        self._early = b""
        """What arrived before the other end existed."""
        self._read_eof = False
        self.transport: asyncio.Transport

    def join(self, other: End) -> None:
        """Start to copy in both directions."""
        self._other = other
        other._other = self
        if self.transport.is_closing():
            other.transport.close()
            return
        self.transport.resume_reading()
        early, self._early = self._early, b""
        other.transport.write(early)
        if self._read_eof:
            other.transport.write_eof()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._on_connected(self)

    def data_received(self, data: bytes) -> None:
        if self._other is None:
            self._early += data
            self.transport.pause_reading()
        elif not self._other.transport.is_closing():
            self._other.transport.write(data)

    def eof_received(self) -> bool:
        """Pass the EOF on. Return True to keep this socket open for writing."""
        self._read_eof = True
        other = self._other
        if other is None:
            return True
        if other._read_eof or other.transport.is_closing():
            return False
        other.transport.write_eof()
        return True

    def pause_writing(self) -> None:
        if self._other is not None and not self._other._read_eof:
            self._other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self._other is not None and not self._other._read_eof:
            self._other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._other is not None:
            self._other.transport.close()
            self._other = None
