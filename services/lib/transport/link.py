"""The asyncio protocol of a client socket: protocol detection, TLS and backpressure."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, Protocol, cast

from services.lib.transport.connection import Connection
from services.lib.transport.http1_session import Http1Session
from services.lib.transport.peer import Peer
from services.lib.transport.router import Router
from services.lib.transport.sniff import WireProtocol, sniff
from services.lib.transport.tls import TlsError, TlsLayer, TlsSource

log = logging.getLogger("strake.etcd.transport")

_PLAIN_ON_TLS = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
_SMALL_REQUEST: Final = 4096
"""An incomplete request of up to this size costs less than its connection, and is not counted."""
_REVERIFY_GRACE: Final = 2.0
"""Seconds that requests get to finish on a connection whose client must connect again."""


class LinkOwner(Protocol):
    """The registry of open connections, which `Server` implements."""

    def admit(self, link: Link) -> bool: ...
    def hold(self, link: Link, size: int) -> None: ...
    def forget(self, link: Link) -> None: ...


class Link(asyncio.Protocol):
    """An accepted socket, linked through optional TLS to an HTTP/1.1 or HTTP/2 session.

    `tls` is the listener's TLS configuration. `plain` allows clients that do not use TLS.
    """

    def __init__(
        self, owner: LinkOwner, router: Router, tls: TlsSource | None, plain: bool
    ) -> None:
        self._owner = owner
        self._router = router
        self._dispatcher = router.dispatcher
        self._tls_source = tls
        self._allow_plaintext = plain
        self._tls: TlsLayer | None = None
        self._session: Connection | Http1Session | None = None
        self._transport: asyncio.Transport | None = None
        self._address = ""
        self._first_bytes = b""
        self._feed: Callable[[bytes, float], None] = self._sniff
        """Where input goes: first to `_sniff`, and then to `_decrypt` or to the session."""
        self._opened = self._dispatcher.loop.time()
        self._stalled_since: float | None = None
        self._paused = False
        self._dirty = False
        self._draining = False
        self._linger_until: float | None = None
        self._incomplete_bytes = 0
        self._distrusted_since: float | None = None
        """When the link noticed that a CA was removed, so that the client must connect again."""

    # --- asyncio.Protocol callbacks

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        limits = self._dispatcher.limits
        self._transport.set_write_buffer_limits(high=limits.socket_high_water)
        self._address = _address(transport)
        if not self._owner.admit(self):
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        self._dispatcher.read(self, self._feed, data)
        self._report_incomplete()

    def eof_received(self) -> bool:
        """Close the connection on EOF, unless an HTTP/1.1 client may still wait for responses."""
        session = self._session
        if not isinstance(session, Http1Session) or self._linger_until is not None:
            return False
        session.end_input()
        return True

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        self._owner.forget(self)
        if self._session is not None:
            self._session.abort()
        if isinstance(self._session, Http1Session):
            self._session.discard_input()

    def pause_writing(self) -> None:
        self._stalled_since = self._dispatcher.loop.time()
        if self._session is not None:
            self._session.set_socket_ready(False)
        self._check_reading()

    def resume_writing(self) -> None:
        self._stalled_since = None
        if self._session is not None:
            self._session.set_socket_ready(True)
        self._check_reading()

    # --- for the dispatcher and the server

    def flush(self) -> None:
        """Write the session's pending output, and close the socket if the session has finished."""
        self._dirty = False
        transport = self._transport
        session = self._session
        if transport is None or session is None or transport.is_closing():
            return
        self._write(session.data_to_send())
        if not session.finished():
            self._check_reading()
            self._report_incomplete()
        elif isinstance(session, Http1Session) and session.expects_input() and not self._draining:
            self._linger(transport)
        else:
            self.close()

    def drain(self) -> None:
        """Begin a graceful shutdown."""
        self._draining = True
        if self._session is not None:
            self._session.drain()
        else:
            self.close()

    def finish_drain(self) -> None:
        """Stop accepting requests, after the peer has had time to notice the shutdown."""
        if self._session is not None:
            self._session.finish_drain()

    def close(self) -> None:
        """Close the socket after its write buffer has been flushed."""
        if self._transport is None:
            return
        self._end_tls(self._transport)
        self._transport.close()

    def kill(self) -> None:
        """Close the socket immediately, and discard unsent data."""
        if self._transport is not None:
            self._transport.abort()

    def check_timeouts(self, now: float) -> None:
        """Abort the connection if its write, handshake, idle or keepalive timeout has passed."""
        limits = self._dispatcher.limits
        stalled = self._stalled_since
        if stalled is not None and now - stalled > limits.stall_timeout:
            self.kill()
        elif self._distrusted_since is not None:
            if now - self._distrusted_since > _REVERIFY_GRACE:
                self.kill()
        elif self._tls is not None and self._tls.needs_reverifying:
            self._distrusted_since = now
            self.drain()
        elif self._session is None:
            if now - self._opened > limits.handshake_timeout:
                self.kill()
        elif self._session.timed_out(now):
            self.kill()
        elif self._linger_until is not None and now > self._linger_until:
            self.close()

    # --- internals

    def _report_incomplete(self) -> None:
        session = self._session
        if isinstance(session, Http1Session) and self._transport is not None:
            size = session.incomplete_bytes()
            if size <= _SMALL_REQUEST:
                size = 0
            if size != self._incomplete_bytes:
                self._incomplete_bytes = size
                self._owner.hold(self, size)

    def _linger(self, transport: asyncio.Transport) -> None:
        """End the output but keep reading. Closing with unread input would reset the connection."""
        if self._linger_until is None:
            self._end_tls(transport)
            self._linger_until = self._dispatcher.loop.time() + self._dispatcher.limits.linger
            self._feed = lambda data, now: None
            transport.write_eof()
            self._check_reading()

    def _end_tls(self, transport: asyncio.Transport) -> None:
        if self._tls is not None and self._tls.established and self._linger_until is None:
            self._tls.close()
            transport.write(self._tls.take())

    def _sniff(self, data: bytes, now: float) -> None:
        self._first_bytes += data
        protocol = sniff(self._first_bytes)
        if protocol is None:
            return
        data, self._first_bytes = self._first_bytes, b""
        if protocol is WireProtocol.TLS and self._tls_source is not None and self._tls is None:
            self._tls = TlsLayer(self._tls_source)
            self._feed = self._decrypt
            self._decrypt(data, now)
        elif protocol is WireProtocol.TLS or (self._tls is None and not self._allow_plaintext):
            # Refuse TLS on a plain port, TLS inside TLS, and plaintext on a port that needs TLS.
            if protocol is WireProtocol.HTTP1 and self._transport is not None:
                self._transport.write(_PLAIN_ON_TLS)
            self.close()
        else:
            self._start(protocol, data, now)

    def _start(self, protocol: WireProtocol, data: bytes, now: float) -> None:
        certificate = {} if self._tls is None else self._tls.certificate
        peer = Peer(self._address, self._tls is not None, certificate)
        kind: type[Connection | Http1Session] = (
            Connection if protocol is WireProtocol.HTTP2 else Http1Session
        )
        session = kind(self._router, peer, self._wake, now)
        self._session = session
        if kind is Http1Session and self._transport is not None:
            self._transport.set_write_buffer_limits(high=self._dispatcher.limits.http_high_water)
        if self._tls is None:
            self._feed = session.receive
        if self._draining:
            session.drain()
        session.receive(data, now)

    def _decrypt(self, data: bytes, now: float) -> None:
        tls = self._tls
        assert tls is not None
        try:
            plain = tls.receive(data)
        except TlsError as error:
            extra = {"fields": {"remote-addr": self._address, "error": error.message}}
            log.warning("rejected connection on client endpoint", extra=extra)
            if self._transport is not None:
                self._transport.write(tls.take())
                self._transport.close()
            return
        records = tls.take()
        if records and self._transport is not None:
            self._transport.write(records)
        if plain and self._session is None:
            self._sniff(plain, now)
        elif plain and self._session is not None:
            self._session.receive(plain, now)
        if tls.ended and not self.eof_received():
            self.close()

    def _wake(self) -> None:
        if not self._dirty:
            self._dirty = True
            self._dispatcher.mark_dirty(self)

    def _write(self, data: bytes) -> None:
        if not data or self._transport is None:
            return
        self._dispatcher.bytes_out += len(data)
        if self._tls is not None:
            try:
                self._tls.send(data)
            except TlsError:
                self.kill()
                return
            data = self._tls.take()
        self._transport.write(data)

    def _check_reading(self) -> None:
        """Pause reading while output is stalled or input piles up, and resume it afterwards."""
        if self._transport is None or self._transport.is_closing():
            return
        session = self._session
        pause = self._stalled_since is not None or (session is not None and not session.reading())
        if pause and not self._paused:
            self._transport.pause_reading()
        elif self._paused and not pause:
            self._transport.resume_reading()
        self._paused = pause


def _address(transport: asyncio.BaseTransport) -> str:
    name = transport.get_extra_info("peername")
    if isinstance(name, tuple):
        host, port = name[:2]
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    return str(name or "")
