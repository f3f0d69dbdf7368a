"""Who may use which route: by the access file, and in a secure cluster by its certificates."""

from __future__ import annotations

import asyncio
import re
import ssl
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import replace

from services.fleet.api.access import Access, Role, is_tcp
from services.fleet.api.routes import Caller, RequestError, Route, worker_error
from services.fleet.registry.store import StoreError
from services.lib.machine.identity import ADMIN_NAME, MACHINE_PREFIX, PEER_NAME, USER_PREFIX
from services.lib.runtime.tasks import cancel
from services.lib.transport.http import HttpRequest, HttpResponse
from services.lib.transport.peer import Peer

_CLUSTER_CA = re.compile(r".* cluster CA [0-9a-f]{8}")
"""The common name of every CA that a cluster makes for itself."""


class OpenGate:
    """Grants the roles of the access file. It is the gate of an open cluster."""

    def __init__(self, access: Callable[[], Access] = Access) -> None:
        self._access = access

    async def admit(self, request: HttpRequest, role: Role, machines: bool = False) -> Caller:
        peer = request.peer
        granted = self._access().role(peer, request.header("authorization"))
        if granted < role:
            message = (
                f"the {role.name.lower()} role is required:"
                " present a token or certificate that grants it"
            )
            raise RequestError(403 if granted else 401, message)
        return Caller(granted, peer.common_name, "", _host(peer))

    def supervise(self, request: HttpRequest, route: Route, response: HttpResponse) -> HttpResponse:
        return response


class Users:
    """The current users of a secure cluster. The feature that manages them sets `role_of`."""

    def __init__(self) -> None:
        self.role_of: Callable[[Peer], Awaitable[Role]] = _only_root
        """Returns the role of a verified certificate, or NONE if it is unknown or revoked.

        A member has the role ADMIN, and a worker VIEWER. It may raise StoreError.
        """
        self.next_change = asyncio.Event()
        """Is set, and replaced, by `changed`."""

    def changed(self) -> None:
        """Announce that a user was removed or changed, so that open streams are checked again."""
        self.next_change.set()
        self.next_change = asyncio.Event()


async def _only_root(peer: Peer) -> Role:
    return Role.ADMIN if peer.common_name == ADMIN_NAME else Role.NONE


class ClusterGate:
    """Grants the roles of a secure cluster's users. Of the access file, only the tokens count."""

    def __init__(self, users: Users, access: Callable[[], Access] = Access) -> None:
        self._users = users
        self._access = access

    async def admit(self, request: HttpRequest, role: Role, machines: bool = False) -> Caller:
        peer = request.peer
        granted = Role.NONE
        if peer.common_name and _time_left(peer) > 0:
            granted = await self._users.role_of(peer)
        name = peer.common_name if granted else ""
        machine = name.removeprefix(MACHINE_PREFIX) if name.startswith(MACHINE_PREFIX) else ""
        if not granted:
            granted = self._access().token_role(request.header("authorization"))
        admitted_as_machine = machines and bool(machine)  # The route is open to all machines.
        if granted >= role or admitted_as_machine:
            return Caller(granted, name, machine, _host(peer))
        if not granted:
            raise RequestError(401, _why_unknown(peer))
        if machine:
            raise worker_error("a worker may not do this")
        raise RequestError(
            403, f"the {role.name.lower()} role is required, which {name or 'the token'} lacks"
        )

    def supervise(self, request: HttpRequest, route: Route, response: HttpResponse) -> HttpResponse:
        if isinstance(response.body, bytes):
            return response
        body = _until(response.body, lambda: self._wait_for_denial(request, route))
        return HttpResponse(response.status, response.headers, body)

    async def _wait_for_denial(self, request: HttpRequest, route: Route) -> None:
        """Return once the caller may no longer use the route, to end a streamed response."""
        with suppress(RequestError, StoreError):
            while True:  # Check again when the users change or the certificate expires.
                change = self._users.next_change
                caller = await self.admit(request, route.role, route.machines)
                until_expiry = _time_left(request.peer) if caller.name else None
                with suppress(TimeoutError):
                    async with asyncio.timeout(until_expiry):
                        await change.wait()


class SharedGate:
    """The gate of a secure cluster's further sockets, whose `api_cafile` may trust its CA.

    A certificate of the cluster gets no more there than on the cluster's own port. `issuers`
    returns the common names of the CAs that the cluster trusts now.
    """

    def __init__(
        self, users: Users, access: Callable[[], Access], issuers: Callable[[], Collection[str]]
    ) -> None:
        self._open = OpenGate(access)
        self._cluster = ClusterGate(users, access)
        self._issuers = issuers

    async def admit(self, request: HttpRequest, role: Role, machines: bool = False) -> Caller:
        caller = await self._open.admit(request, role, machines)
        if not self._is_of_cluster(request.peer):
            return caller
        if _issuer(request.peer) not in self._issuers():
            raise RequestError(401, "the certificate is from a CA that the cluster has retired")
        limited = await self._cluster.admit(request, role, machines)
        return replace(limited, role=min(caller.role, limited.role))

    def supervise(self, request: HttpRequest, route: Route, response: HttpResponse) -> HttpResponse:
        gate: ClusterGate | OpenGate
        gate = self._cluster if self._is_of_cluster(request.peer) else self._open
        return gate.supervise(request, route, response)

    def _is_of_cluster(self, peer: Peer) -> bool:
        """Return whether a certificate claims to be the cluster's, by its name or by its issuer.

        The issuer may be a CA that the cluster has retired. `admit` then refuses the certificate.
        """
        if not peer.certificate:
            return False
        name = peer.common_name
        issuer = _issuer(peer)
        reserved = name == PEER_NAME or name.startswith((MACHINE_PREFIX, USER_PREFIX))
        return reserved or issuer in self._issuers() or bool(_CLUSTER_CA.fullmatch(issuer))


def _issuer(peer: Peer) -> str:
    names = (pair for part in peer.certificate.get("issuer", ()) for pair in part)
    return next((str(value) for key, value in names if key == "commonName"), "")


async def _until(
    chunks: AsyncIterator[bytes], end: Callable[[], Awaitable[None]]
) -> AsyncIterator[bytes]:
    """Yield chunks until `end` returns."""
    ended = asyncio.ensure_future(end())
    chunk = asyncio.ensure_future(anext(chunks, None))
    try:
        while True:
            await asyncio.wait((chunk, ended), return_when=asyncio.FIRST_COMPLETED)
            if ended.done():
                return
            data = chunk.result()
            if data is None:
                return
            yield data
            chunk = asyncio.ensure_future(anext(chunks, None))
    finally:
        await cancel(ended, chunk)
        if isinstance(chunks, AsyncGenerator):
            await chunks.aclose()


def _time_left(peer: Peer) -> float:
    """Return the seconds for which a certificate is still valid. A connection can outlive it."""
    now = time.time()
    if now < ssl.cert_time_to_seconds(peer.certificate["notBefore"]):
        return 0.0
    return ssl.cert_time_to_seconds(peer.certificate["notAfter"]) - now


def _why_unknown(peer: Peer) -> str:
    name = peer.common_name
    if not name:
        return "this cluster requires a client certificate"
    if _time_left(peer) <= 0:
        start = peer.certificate["notBefore"]
        end = peer.certificate["notAfter"]
        return f"the certificate of {name} is valid only from {start} to {end}"
    if name.startswith(MACHINE_PREFIX):
        return f"{name} is not part of this cluster: it has been evicted, or has never joined"
    return f"{name} is not a user of this cluster, or its certificate has been revoked"


def _host(peer: Peer) -> str:
    return peer.address.rpartition(":")[0].strip("[]") if is_tcp(peer) else ""
