"""How a founder tells the other founders that it has no data, before its etcd may start.

A new cluster may start only if most founders have no data, so each asks the others with `GET
/members` at etcd's peer port. While a founder waits for the others, its own etcd does not run yet.
This server then responds in etcd's place, with an empty list.

Client and server must both have a certificate of the cluster's CA.
"""

from __future__ import annotations

import socket
import ssl
import threading
from contextlib import suppress

from services.lib.machine.identity import PEER_PORT, Paths

_RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n[]"
_TIMEOUT_S = 2.0
_POLL_S = 0.2


class BootstrapProbeServer:
    """A listener in a thread. Starting or stopping it twice does no harm."""

    def __init__(self, paths: Paths, port: int = PEER_PORT, host: str = "") -> None:
        self._paths = paths
        self._port = port
        self._host = host
        self._thread: threading.Thread | None = None
        self._stopping = threading.Event()

    def start(self) -> None:
        """Raises OSError."""
        if self._thread is None:
            both = not self._host and socket.has_dualstack_ipv6()
            family = socket.AF_INET6 if both else socket.AF_INET
            listener = socket.create_server(
                (self._host, self._port), family=family, dualstack_ipv6=both
            )
            listener.settimeout(_POLL_S)
            self._stopping.clear()
            self._thread = threading.Thread(target=self._serve, args=(listener,), daemon=True)
            self._thread.start()

    def stop(self) -> None:
        """Leave the port to etcd."""
        if self._thread is not None:
            self._stopping.set()
            self._thread.join()
            self._thread = None

    def _serve(self, listener: socket.socket) -> None:
        with listener:
            while not self._stopping.is_set():
                with suppress(OSError), listener.accept()[0] as plain:
                    plain.settimeout(_TIMEOUT_S)
                    with self._context().wrap_socket(plain, server_side=True) as sock:
                        if sock.recv(4096).startswith(b"GET /members "):
                            sock.sendall(_RESPONSE)

    def _context(self) -> ssl.SSLContext:
        """Load the files for each connection, because each attempt to join renews them."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(self._paths.ca)
        context.load_cert_chain(self._paths.peer_certificate, self._paths.key)
        return context
