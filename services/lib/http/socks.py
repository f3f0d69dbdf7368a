"""The client side of SOCKS 4, 4a and 5 (RFC 1928), with user and password (RFC 1929).

The schemes are curl's: with `socks4a` and `socks5h`, the proxy resolves the host name. Plain
`socks` means `socks4`.
"""

from __future__ import annotations

import ipaddress
import socket
import struct

SCHEMES = ("socks", "socks4", "socks4a", "socks5", "socks5h")

_NO_LOGIN = 0
_PASSWORD = 2
_CONNECT = 1
_IPV4 = 1
_NAME = 3
_IPV6 = 4
_GRANTED_4 = 90
_LOGIN_VERSION = b"\1"
_FAILURES_5 = {
    2: "its rules forbid the connection",
    3: "the network is unreachable",
    4: "the host is unreachable",
    5: "the host refused the connection",
    6: "the connection timed out",
}


class SocksError(OSError):
    """The proxy refused the connection, or does not speak SOCKS."""


def connect(
    proxy: socket.socket, scheme: str, host: str, port: int, login: tuple[str, str] | None = None
) -> None:
    """Ask the proxy at the other end of a socket to connect it to a host.

    Raises:
        OSError: the connection failed. SocksError, a subclass: the proxy refused, or the host
            name is unknown.
    """
    if scheme in ("socks", "socks4", "socks5"):
        family = socket.AF_UNSPEC if scheme == "socks5" else socket.AF_INET
        try:
            candidates = socket.getaddrinfo(host, port, family, socket.SOCK_STREAM)
        except socket.gaierror as error:
            raise SocksError(f"{host} does not resolve here; socks5h resolves it there") from error
        # Which addresses the proxy can reach is unknown, and IPv4 is the safer guess.
        _, _, _, _, address = min(candidates, key=lambda entry: entry[0] != socket.AF_INET)
        host = str(address[0])
    if scheme.startswith("socks5"):
        _log_in(proxy, login)
        _connect_5(proxy, host, port)
    else:
        _connect_4(proxy, host, port, login[0] if login else "")


def _connect_4(proxy: socket.socket, host: str, port: int, user: str) -> None:
    try:
        address = ipaddress.IPv4Address(host).packed
        name = b""
    except ValueError:
        address = b"\0\0\0\1"  # In SOCKS 4a, this address says that a host name follows.
        name = host.encode("idna") + b"\0"
    proxy.sendall(struct.pack(">BBH", 4, _CONNECT, port) + address + user.encode() + b"\0" + name)
    version, result = _receive(proxy, 8)[:2]
    if version != 0:  # The reply of SOCKS 4 begins with 0, and not with 4.
        raise SocksError("it is not a SOCKS 4 proxy")
    if result != _GRANTED_4:
        raise SocksError(f"it refused the connection with code {result}")


def _log_in(proxy: socket.socket, login: tuple[str, str] | None) -> None:
    methods = bytes([_NO_LOGIN, _PASSWORD] if login else [_NO_LOGIN])
    proxy.sendall(b"\5" + _counted(methods))
    version, method = _receive(proxy, 2)
    if version != 5:
        raise SocksError("it is not a SOCKS 5 proxy")
    if method == _PASSWORD and login:
        proxy.sendall(_LOGIN_VERSION + b"".join(_counted(part.encode()) for part in login))
        _, result = _receive(proxy, 2)
        if result != 0:
            raise SocksError("it rejected the user name or the password")
    elif method != _NO_LOGIN:
        raise SocksError(f"it requires {'another kind of' if login else 'a'} login")


def _connect_5(proxy: socket.socket, host: str, port: int) -> None:
    try:
        address = ipaddress.ip_address(host)
        target = bytes([_IPV4 if address.version == 4 else _IPV6]) + address.packed
    except ValueError:
        target = bytes([_NAME]) + _counted(host.encode("idna"))
    proxy.sendall(bytes([5, _CONNECT, 0]) + target + struct.pack(">H", port))
    _, result, _, kind = _receive(proxy, 4)
    if result != 0:
        raise SocksError(_FAILURES_5.get(result, f"it refused the connection with code {result}"))
    # Skip the address and the port that end the reply. A name comes after its length.
    address_bytes = {_IPV4: 4, _IPV6: 16}.get(kind) or _receive(proxy, 1)[0]
    _receive(proxy, address_bytes + 2)


def _counted(data: bytes) -> bytes:
    """Put a length byte before the data."""
    if len(data) > 255:
        raise SocksError("a name or a password is longer than 255 bytes")
    return bytes([len(data)]) + data


def _receive(proxy: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        if not (more := proxy.recv(count - len(data))):
            raise SocksError("it closed the connection")
        data += more
    return data
