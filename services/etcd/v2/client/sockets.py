"""Blocking sockets with deadlines. Failures are described as Go's `net` package describes them.

A deadline is a value of `time.monotonic`, or None for no limit. When it passes, the functions raise
a TimeoutError for which `is_deadline` is true.
"""

from __future__ import annotations

import socket
import time
from urllib.parse import SplitResult, unquote

from services.etcd.client.errors import EXPIRED_HINT, OTHER_CA_HINT
from services.etcd.v2.client.errors import TransportError
from services.lib.http import http1
from services.lib.http.http1 import ProtocolError

DEFAULT_PORTS = {"http": 80, "https": 443, "unix": 0, "unixs": 0}
_KEEPALIVE_S = 30
"""The TCP keepalive period. It lets a watch notice that the server's machine is gone."""

_CERTIFICATE_PROBLEMS = {
    **dict.fromkeys((2, 18, 19, 20, 21), "certificate signed by unknown authority"),
    **dict.fromkeys((9, 10), "certificate has expired or is not yet valid"),
}
"""Go's messages for OpenSSL's verification results."""

_Address = str | tuple[object, ...]


def describe_os_error(error: OSError) -> str:
    """Return the reason for a failed system call, in lowercase as in Go."""
    text = error.strerror or str(error)
    return text[:1].lower() + text[1:]


def authority(url: SplitResult) -> str:
    """Return the host and port of a URL, without the user."""
    return url.netloc.rpartition("@")[2]


def dial(url: SplitResult, deadline: float) -> socket.socket:
    """Connect to the first address of the URL's host that accepts. Report the first failure."""
    failures = []
    for family, address in _addresses(url):
        try:
            return _connected(family, address, deadline)
        except TimeoutError:
            raise
        except OSError as error:
            network = "unix" if family == socket.AF_UNIX else "tcp"
            failures.append(f"dial {network} {_show(address)}: connect: {describe_os_error(error)}")
    raise TransportError(failures[0], sent=False, unreachable=True)


def _addresses(url: SplitResult) -> list[tuple[int, _Address]]:
    if url.scheme.startswith("unix"):
        return [(socket.AF_UNIX, authority(url))]
    host = unquote(url.hostname or "")
    port = url.port or DEFAULT_PORTS[url.scheme]
    try:
        # A name in bytes saves the import of the IDNA codec.
        name = host.encode("ascii" if host.isascii() else "idna")
        found = socket.getaddrinfo(name, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        message = f"dial tcp: lookup {host}: no such host"
        raise TransportError(message, sent=False, unreachable=True) from error
    return [(family, address) for family, _, _, _, address in found]


def _connected(family: int, address: _Address, deadline: float) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        if family != socket.AF_UNIX:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_S)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_S)
        sock.settimeout(time_left(deadline))
        sock.connect(address)
    except OSError:
        sock.close()
        raise
    return sock


def receive(sock: socket.socket, deadline: float | None) -> bytes:
    """Return the next bytes, or none if the peer has closed the connection."""
    sock.settimeout(time_left(deadline))
    return sock.recv(http1.READ_BYTES)


def time_left(deadline: float | None) -> float | None:
    """Return the socket timeout for a deadline."""
    if deadline is None:
        return None
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError
    return left


def is_deadline(error: OSError) -> bool:
    """Return whether our timeout expired. The kernel's ETIMEDOUT has an error number."""
    return isinstance(error, TimeoutError) and error.errno is None


def _show(address: _Address) -> str:
    if isinstance(address, str):
        return address
    host, port = address[:2]
    return f"[{host}]:{port}" if ":" in str(host) else f"{host}:{port}"


def route_of(sock: socket.socket) -> str:
    """Describe a connection, as in `tcp 127.0.0.1:50000->127.0.0.1:2379`."""
    network = "unix" if sock.family == socket.AF_UNIX else "tcp"
    try:
        return f"{network} {_show(sock.getsockname())}->{_show(sock.getpeername())}"
    except OSError:
        return network


def transport_error(error: OSError, route: str, *, sent: bool) -> TransportError:
    """Translate a failure on the established connection that `route` describes."""
    import ssl

    if isinstance(error, ssl.SSLCertVerificationError):
        problem = _CERTIFICATE_PROBLEMS.get(error.verify_code, error.verify_message)
        hint = OTHER_CA_HINT if "unknown authority" in problem else ""
        return TransportError(f"x509: {problem}", sent=sent, hint=hint)
    if isinstance(error, ssl.SSLEOFError):
        return TransportError("EOF", sent=sent)
    if isinstance(error, ssl.SSLError):
        reason = (error.reason or "handshake failure").lower().replace("_", " ")
        if reason == "wrong version number":
            reason = "first record does not look like a TLS handshake"
        _, alert, name = reason.partition(" alert ")
        hint = {"certificate expired": EXPIRED_HINT, "unknown ca": OTHER_CA_HINT}.get(name, "")
        return TransportError(
            f"remote error: tls: {name}" if alert else f"tls: {reason}", sent=sent, hint=hint
        )
    if isinstance(error, ProtocolError):
        return TransportError(f"net/http: HTTP/1.x transport connection broken: {error}", sent=sent)
    message = f"read {route}: read: {describe_os_error(error)}"
    return TransportError(message, sent=sent, unreachable=True)
