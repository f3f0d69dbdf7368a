"""Binding of TCP and Unix sockets, separate from serving on them.

A program binds its sockets first, so that it fails early if a port is in use. Once a socket
listens, the kernel queues connections until the program starts to serve.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
import stat
from collections.abc import Callable
from ssl import SSLContext

from services.lib.transport.errors import TransportError

Sockets = tuple[socket.socket, ...]

_KEEPALIVE_SECONDS = 30


def bind(host: str, port: int, reuse_port: bool = False) -> Sockets:
    """Bind one socket to each address of `host`, or to all interfaces if `host` is empty.

    An unavailable address, such as `::1` without IPv6, is skipped if another one can be bound.

    Raises:
        TransportError: the port cannot be bound.
    """
    sockets: list[socket.socket] = []
    try:
        addresses = socket.getaddrinfo(
            host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
        unavailable: OSError | None = None
        for family, _, _, _, address in dict.fromkeys(addresses):
            try:
                sockets.append(_bind_one(family, address, reuse_port))
            except OSError as error:
                if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                    raise
                unavailable = error
        if unavailable is not None and not sockets:
            raise unavailable
    except OSError as error:
        for sock in sockets:
            sock.close()
        raise TransportError(
            f"cannot listen on {host}:{port}: {error.strerror}", _bind_hint(host, error)
        ) from error
    return tuple(sockets)


def _bind_hint(host: str, error: OSError) -> str:
    """Return the likely cause of a failure to bind."""
    if isinstance(error, socket.gaierror):
        return f"the name {host} does not resolve: use an IP address"
    if error.errno == errno.EADDRNOTAVAIL:
        return f"this machine has no address {host}: use one from `ip address`, or 0.0.0.0 for all"
    if error.errno == errno.EAFNOSUPPORT:
        return "this machine has no IPv6: use an IPv4 address"
    if error.errno == errno.EACCES:
        return "only root may listen on ports below 1024"
    return "is another server running?"


def _bind_one(family: int, address: tuple[object, ...], reuse_port: bool) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if reuse_port:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        _configure_listener(sock)
        sock.bind(address)
    except OSError:
        sock.close()
        raise
    return sock


def bind_unix(path: str) -> Sockets:
    """Bind a Unix socket, replacing a stale socket file from an earlier run.

    Raises:
        TransportError: the path cannot be bound.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        with contextlib.suppress(FileNotFoundError):
            if stat.S_ISSOCK(os.stat(path).st_mode):
                os.unlink(path)
        sock.bind(path)
    except OSError as error:
        sock.close()
        raise TransportError(f"cannot listen on {path}: {error.strerror}") from error
    return (sock,)


def _configure_listener(sock: socket.socket) -> None:
    """Send small writes at once, and end an idle TCP connection if its peer has vanished.

    Connections inherit these options from their listener, which costs less than setting them.
    """
    if sock.family != socket.AF_UNIX:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_SECONDS)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_SECONDS)


async def accept(
    loop: asyncio.AbstractEventLoop,
    protocol: Callable[[], asyncio.BaseProtocol],
    sock: socket.socket,
    backlog: int,
    ssl: SSLContext | None = None,
) -> asyncio.Server:
    """Start accepting connections on a bound TCP or Unix socket."""
    _configure_listener(sock)  # It may come from systemd instead of `bind`.
    # `create_unix_server` would unlink the path on close, although systemd may still listen on it.
    return await loop.create_server(protocol, sock=sock, backlog=backlog, ssl=ssl)
