"""The sockets on which fleetd serves its API."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from services.fleet.api.access import Access
from services.fleet.api.gates import SharedGate, Users
from services.fleet.api.server import Listener, ListenError, listen, serve
from services.lib.machine.identity import API_PORT, Paths
from services.lib.transport.http import HttpHandler
from services.lib.transport.tls import TlsConfig, TlsError

log = logging.getLogger("strake.fleet")

_RETRY_DELAY_S = 1.0
_GRACE_S = 1.0
"""The time that requests get to finish when fleetd stops."""


async def serve_until_cancelled(
    api: HttpHandler, listeners: list[Listener], tls: TlsConfig | None
) -> None:
    """Serve `api`. Raises ListenError or TlsError."""
    server = await serve(api, listeners, tls)
    try:
        await asyncio.Event().wait()
    finally:
        await server.stop(_GRACE_S)


def shared_gate(users: Users, access: Callable[[], Access], paths: Paths) -> SharedGate:
    """Return the access check for the API's other sockets on a machine of a secure cluster.

    These are all sockets but `API_PORT`. They have access rules of their own, and may also trust
    the cluster's CA. A caller with a certificate of the cluster then gets the lower of two roles:
    the one that the socket's rules give, and the one that the certificate has on `API_PORT`. So a
    viewer's certificate cannot change units through another socket.
    """
    return SharedGate(users, access, partial(_ca_names, paths))


def _ca_names(paths: Paths) -> list[str]:
    """Return the common names of the CAs that the cluster trusts now."""
    # Imported late, to save memory in an open cluster.
    from services.cluster.ca import certificate, token

    with suppress(OSError, ValueError):
        cas = token.fingerprints(paths.ca.read_text()).values()
        return [certificate.read(pem).common_name for pem in cas]
    return []


def is_cluster_port(listener: Listener) -> bool:
    """Return whether a socket from systemd has the port on which a member serves the cluster."""
    sock = listener.sockets[0]
    return sock.family != socket.AF_UNIX and sock.getsockname()[1] == API_PORT


async def serve_cluster(api: HttpHandler, activated: list[Listener], paths: Paths) -> None:
    """Serve a member's API with the cluster's TLS, on the sockets from systemd or on its own.

    The handshake admits any client that has no certificate or an expired one, so that machines can
    join. `api` then decides what that client may do. A failure to listen is retried, and does not
    stop fleetd, which the units depend on.
    """
    tls = TlsConfig(
        str(paths.certificate), str(paths.key), str(paths.ca), accept_expired=True, reverify=True
    )
    listeners = [Listener(listener.sockets, tls=True) for listener in activated]
    logged = ""
    while True:
        try:
            listeners = listeners or [listen(f"https://:{API_PORT}")]
            await serve_until_cancelled(api, listeners, tls)
        except (ListenError, TlsError) as error:
            if error.message != logged:
                log.warning("cannot serve the cluster's API yet: %s", error)
            logged = error.message
            await asyncio.sleep(_RETRY_DELAY_S)
