"""The API's listening sockets: Unix, TCP, TLS, or sockets passed by systemd socket activation."""

from __future__ import annotations

import os
import socket
from dataclasses import dataclass
from urllib.parse import urlsplit

from services.lib.errors import StrakeError
from services.lib.systemd import passed_sockets
from services.lib.transport.errors import TransportError
from services.lib.transport.http import HttpHandler
from services.lib.transport.methods import MethodTable
from services.lib.transport.server import Server
from services.lib.transport.sockets import Sockets, bind, bind_unix
from services.lib.transport.tls import TlsConfig

_MODE = 0o660


class ListenError(StrakeError):
    """The API cannot listen on a URL."""


@dataclass(frozen=True, slots=True)
class Listener:
    """Listening sockets, and whether they use TLS."""

    sockets: Sockets
    tls: bool = False


def listen(url: str) -> Listener:
    """Listen on `unix:///PATH`, `http://HOST:PORT` or `https://HOST:PORT`.

    Raises:
        ListenError: the URL is invalid, or the socket cannot be bound.
    """
    hint = "use a URL such as unix:///run/fleet.sock, http://127.0.0.1:49153 or https://…"
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError as error:
        raise ListenError(f"cannot listen on {url}: {error}", hint) from error
    try:
        if parts.scheme == "unix" and not parts.netloc and parts.path:
            sockets = bind_unix(parts.path)
            os.chmod(parts.path, _MODE)
            return Listener(sockets)
        if parts.scheme in ("http", "https") and port is not None:
            return Listener(bind(parts.hostname or "", port), parts.scheme == "https")
    except TransportError as error:
        raise ListenError(error.message, error.hint) from error
    raise ListenError(f"cannot listen on {url}", hint)


def activated(tls: bool) -> list[Listener]:
    """Return the sockets passed by systemd; see sd_listen_fds(3). `tls` applies to TCP only."""
    # Take those of socket units, and leave those that an earlier process has stored with systemd.
    sockets = passed_sockets.take(lambda name: not name.startswith(passed_sockets.STORED))
    return [Listener((sock,), tls and sock.family != socket.AF_UNIX) for sock in sockets]


async def serve(
    handler: HttpHandler, listeners: list[Listener], tls: TlsConfig | None = None
) -> Server:
    """Start serving on all listeners. Raises ListenError, or TlsError for invalid TLS files."""
    if tls is None and any(listener.tls for listener in listeners):
        raise ListenError("https needs a certificate", "pass --cert-file and --key-file")
    server = Server(MethodTable(()), handler)
    for listener in listeners:
        await server.serve(listener.sockets, tls if listener.tls else None)
    return server
