"""Choose how to reach a host, and connect to the Unix socket or the TLS port."""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Mapping
from contextlib import suppress
from functools import cache, partial
from pathlib import Path

from services.containers.api.errors import Forbidden, Invalid, Unreachable
from services.containers.client import ssh
from services.containers.client.http_transport import HttpTransport
from services.containers.client.locator import TLS_PORT, Host
from services.lib.http.tls import client_context

SOCKET = "/run/gear.sock"
CA = "ca.crt"
CERTIFICATE = "client.crt"
KEY = "client.key"
CONNECT_TIMEOUT_S = 10
_KEEPALIVE_S = 15
_KEEPALIVE_PROBES = 3


def transport_to(host: Host, default: str, tls_directory: str) -> HttpTransport:
    """Return a transport that connects when it is first used."""
    if host.is_local:
        return HttpTransport(connect_unix)
    scheme = host.scheme or ("https" if host.port == TLS_PORT else default)
    if scheme == "https":
        return HttpTransport(partial(connect_tls, host, certificates(tls_directory)), f"{host}: ")
    settings = cache(partial(ssh.configuration, host))

    def connect() -> socket.socket:
        # A deployment's hosts often include this machine, which rarely has an ssh key to itself. So
        # try the Unix socket first, unless the host names a scheme or another user.
        if (
            not host.scheme
            and host.user in ("", os.environ.get("USER"))
            and _is_this_machine(settings())
        ):
            with suppress(Forbidden, Unreachable):
                return connect_unix()
        return ssh.connect(host, settings())

    return HttpTransport(connect, f"{host}: ")


def certificates(given: str = "") -> Path:
    """Return the directory of the user's CA and client certificate."""
    config = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return Path(given or os.environ.get("GEAR_TLS_DIR") or f"{config}/gear/tls")


def connect_unix() -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    try:
        connection.connect(SOCKET)
    except PermissionError:
        connection.close()
        raise Forbidden(
            f"only root and the group docker may use {SOCKET}", "run the command with sudo"
        ) from None
    except OSError as error:
        connection.close()
        raise Unreachable(
            f"cannot connect to {SOCKET}: {error.strerror}",
            "run the command with sudo, or enable the socket",
            command="sudo gear daemon --enable",
        ) from None
    return connection


def connect_tls(host: Host, directory: Path) -> socket.socket:
    try:
        context = client_context(
            ca_file=str(directory / CA),
            cert_file=str(directory / CERTIFICATE),
            key_file=str(directory / KEY),
        )
    except OSError as error:
        raise Invalid(
            f"https needs {CA}, {CERTIFICATE} and {KEY} in {directory}: {error.strerror}",
            "pass --tls-dir, or create them with `gear tls enable HOST`",
        ) from None
    port = host.port or TLS_PORT
    try:
        plain = socket.create_connection((host.name, port), CONNECT_TIMEOUT_S)
        connection = context.wrap_socket(plain, server_hostname=host.name)
    except ssl.SSLCertVerificationError as error:
        raise Unreachable(
            f"the server's certificate is not valid: {error.verify_message.rstrip('.')}",
            "issue a new one with `gear tls enable HOST --san NAME`",
        ) from None
    except (OSError, UnicodeError) as error:
        raise Unreachable(
            f"cannot connect to port {port}: {getattr(error, 'strerror', None) or error}",
            "check the address, and that `gear tls enable HOST` has opened the port",
        ) from None
    # A job may be silent for a long time, so keepalives detect a dead host.
    connection.settimeout(None)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in (
        (socket.TCP_NODELAY, 1),
        (socket.TCP_KEEPIDLE, _KEEPALIVE_S),
        (socket.TCP_KEEPINTVL, _KEEPALIVE_S),
        (socket.TCP_KEEPCNT, _KEEPALIVE_PROBES),
    ):
        connection.setsockopt(socket.IPPROTO_TCP, option, value)
    return connection


def _is_this_machine(settings: Mapping[str, str]) -> bool:
    """Whether ssh would connect straight to port 22 at one of this machine's own addresses."""
    if settings.get("port") != "22" or {"proxyjump", "proxycommand"} & settings.keys():
        return False
    with suppress(OSError, UnicodeError):
        found = socket.getaddrinfo(settings["hostname"], 22, type=socket.SOCK_DGRAM)
        return all(_is_own(family, address) for family, *_, address in found)
    return False


def _is_own(family: int, address: tuple[object, ...]) -> bool:
    # Connecting a UDP socket sends nothing. It only looks up the route and its source address.
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect(address)
        source = probe.getsockname()[0]
    return bool(source == address[0] or str(address[0]).startswith("127."))
