"""Accept connections, with one thread for each, until stopped or idle."""

from __future__ import annotations

import logging
import os
import selectors
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from services.containers.api import jobs, routes, tls
from services.containers.api.errors import ApiError, Busy, Forbidden
from services.containers.api.session import Session

MAX_CONNECTIONS = 256
MAX_HANDSHAKES = 64
HANDSHAKE_S = 10
_TICK_S = 0.2
_PLAIN_HTTP_REPLY = b"HTTP/1.0 400 Bad Request\r\n\r\nThis port needs HTTPS and a certificate.\n"

log = logging.getLogger(__name__)


class Server:
    """Unix sockets rely on their file permissions. Every other listener gets mutual TLS."""

    def __init__(
        self,
        listeners: Sequence[socket.socket],
        tls_directory: Path = tls.DIRECTORY,
        table: Sequence[routes.Route] = routes.ROUTES,
        jobs_directory: Path = jobs.DIRECTORY,
    ) -> None:
        self._listeners = listeners
        self._certificates = tls.Certificates(tls_directory)
        self._routes = table
        self._jobs = jobs.Jobs(partial(routes.handle, routes=table), jobs_directory)
        self._lock = threading.Lock()
        self._connections: set[socket.socket] = set()
        self._handshakes: dict[socket.socket, None] = {}
        """The connections that have not shown a certificate yet, oldest first."""
        self._last_active = time.monotonic()
        self._stopping = False

    def stop(self) -> None:
        """Make `run` return when the jobs have finished. A signal handler may call this."""
        self._stopping = True

    def run(self, idle_s: float = float("inf")) -> None:
        """Serve until stopped, or until there has been no connection and no job for `idle_s`.

        Only this thread accepts, so a client that arrives during the exit waits in the socket's
        backlog, and systemd starts the next server for it.
        """
        with selectors.DefaultSelector() as selector:
            for listener in self._listeners:
                listener.setblocking(False)
                selector.register(listener, selectors.EVENT_READ, listener)
            while not self._stopping:
                for key, _ in selector.select(_TICK_S):
                    self._accept(key.data)
                if self._connections or self._jobs.busy:
                    self._last_active = time.monotonic()
                elif time.monotonic() - self._last_active > idle_s:
                    return
        self._drain()

    def _drain(self) -> None:
        """Wait for the jobs, then give their clients a moment to receive the results."""
        deadline = time.monotonic() + 1
        while self._jobs.busy or (self._connections and time.monotonic() < deadline):
            if self._jobs.busy:
                deadline = time.monotonic() + 1
            time.sleep(0.02)

    def _accept(self, listener: socket.socket) -> None:
        try:
            connection, address = listener.accept()
        except BlockingIOError:
            return
        except OSError as error:
            log.warning("cannot accept a connection: %s", error)
            time.sleep(_TICK_S)
            return
        self._last_active = time.monotonic()
        try:
            if listener.family != socket.AF_UNIX:
                connection = self._wrap(connection)
            with self._lock:
                self._connections.add(connection)
            threading.Thread(target=self._serve, args=(connection, address), daemon=True).start()
        except (ApiError, OSError, RuntimeError) as error:
            log.warning("dropped a connection: %s", error)
            self._close(connection)

    def _wrap(self, plain: socket.socket) -> ssl.SSLSocket:
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        plain.settimeout(HANDSHAKE_S)
        context = self._certificates.context()
        connection = context.wrap_socket(plain, server_side=True, do_handshake_on_connect=False)
        with self._lock:
            # Dropping the oldest keeps silent strangers from locking out a real client.
            if len(self._handshakes) >= MAX_HANDSHAKES:
                oldest = next(iter(self._handshakes))
                del self._handshakes[oldest]
                with suppress(OSError):
                    # SSLSocket.shutdown would also drop the TLS state that another thread uses.
                    socket.socket.shutdown(oldest, socket.SHUT_RDWR)
            self._handshakes[connection] = None
        return connection

    def _serve(self, connection: socket.socket, address: tuple[str, int]) -> None:
        try:
            if isinstance(connection, ssl.SSLSocket):
                client, admit = self._authenticate(connection, address[0])
            else:
                client = f"uid {_peer_uid(connection)}"
                admit = self._check_capacity
            Session(connection, client, self._routes, self._jobs, admit)
        except OSError:
            pass  # The client has left, or its handshake failed.
        finally:
            self._close(connection)

    def _authenticate(
        self, connection: ssl.SSLSocket, address: str
    ) -> tuple[str, Callable[[], None]]:
        """Do the handshake. Return the client's name for the log, and a check for each request."""
        ca_at_handshake = self._certificates.trusted()
        try:
            connection.do_handshake()
        except ssl.SSLError as error:
            log.info("refused %s: %s", address, getattr(error, "verify_message", error.reason))
            if error.reason == "HTTP_REQUEST":
                os.write(connection.fileno(), _PLAIN_HTTP_REPLY)
            _linger(connection)
            raise
        try:
            name = tls.client_name(connection)
        except Forbidden as error:
            log.info("refused %s: %s", address, error)
            # It stays among the handshakes, so that it cannot use up the connections either.
            return address, partial(_refuse, error)
        with self._lock:
            self._handshakes.pop(connection, None)

        def admit() -> None:
            if self._certificates.trusted() != ca_at_handshake:
                raise Forbidden("the server's CA has changed", "connect again")
            self._check_capacity()

        return f"{name!r} at {address}", admit

    def _check_capacity(self) -> None:
        if self._stopping:
            raise ConnectionResetError  # The client tries again, and reaches the next server.
        if len(self._connections) - len(self._handshakes) > MAX_CONNECTIONS:
            raise Busy(f"the server has {MAX_CONNECTIONS} open connections", "try again later")

    def _close(self, connection: socket.socket) -> None:
        with self._lock:
            self._handshakes.pop(connection, None)
            self._connections.discard(connection)
            connection.close()


def _refuse(error: ApiError) -> None:
    raise error


def _linger(connection: ssl.SSLSocket) -> None:
    """Read what the client has sent, so that it gets the TLS alert and not a reset."""
    socket.socket.shutdown(connection, socket.SHUT_WR)
    connection.settimeout(1)
    for _ in range(8):
        if not socket.socket.recv(connection, 65536):
            return


def _peer_uid(connection: socket.socket) -> int:
    ucred = struct.Struct("iII")
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, ucred.size)
    _pid, uid, _gid = ucred.unpack(credentials)
    return int(uid)
