"""A client for the API of a secure cluster's members, with this machine's certificate.

It reads the identity for each request, and also tries the hosts of the etcd servers that fleetd has
discovered, so it follows changes of the membership.
"""

from __future__ import annotations

import asyncio
import random
from contextlib import closing
from urllib.parse import urlsplit

from services.etcd.client.gateway import GatewayClient, keep_alive, reason
from services.fleet.client import wire
from services.fleet.client.errors import ApiError
from services.fleet.client.wire import Json
from services.fleet.registry.store import StoreError
from services.lib.http.http1 import AsyncConnection, Response
from services.lib.http.reloading_tls import ClientTls
from services.lib.machine import identity
from services.lib.machine.identity import API_PORT, PATHS, Paths
from services.lib.runtime.tasks import cancel

_CONNECT_TIMEOUT_S = 5.0
_TIMEOUT_S = 15.0
_HEAD_START_S = 0.5
"""A member that has not completed the handshake in this time competes with the next one."""
_NOT_FOUND = 404
_UNAVAILABLE = 503


class MemberError(StoreError):
    """A member has refused a request. `status` is the HTTP status code."""

    def __init__(self, refusal: ApiError) -> None:
        super().__init__(refusal.message, refusal.hint)
        self.status = refusal.code


class MemberClient:
    """Prefers the member that responded last. Requests fail over, so they must be repeatable."""

    def __init__(
        self, paths: Paths = PATHS, etcd: GatewayClient | None = None, port: int = API_PORT
    ) -> None:
        self._paths = paths
        self._etcd = etcd
        self._port = port
        self._tls = ClientTls(str(paths.ca), str(paths.certificate), str(paths.key))
        self._preferred = ""

    async def call(
        self, method: str, path: str, body: Json | None = None, *, skip_older: bool = False
    ) -> Json:
        """Request `/fleet/v1/PATH` and return the JSON object of the response.

        With `skip_older`, a member that lacks the route is passed over.

        Raises:
            MemberError: a member has refused the request.
            StoreError: no member can serve it.
        """
        request = wire.request(method, path, body)
        skipped = (_UNAVAILABLE, _NOT_FOUND) if skip_older else (_UNAVAILABLE,)
        response, connection = await self.send(request, _TIMEOUT_S, skipped)
        try:
            with closing(connection):
                async with asyncio.timeout(_TIMEOUT_S):
                    return await _read(response, connection)
        except OSError as error:
            raise StoreError(f"{self._preferred}: {reason(error)}") from error

    async def send(
        self, request: bytes, timeout: float, skipped: tuple[int, ...] = (_UNAVAILABLE,)
    ) -> tuple[Response, AsyncConnection]:
        """Return the first response whose status is not `skipped`, and its connection.

        The caller must close the connection. Raises StoreError.
        """
        hosts = self._hosts()
        errors: dict[str, str] = {}
        while True:
            untried = [host for host in hosts if host not in errors]
            connected = await self._connect(untried, errors)
            if connected is None:
                break
            host, connection = connected
            try:
                async with asyncio.timeout(timeout):
                    response = await connection.send(request, max_body_bytes=None)
                    if response.status not in skipped:
                        self._preferred = host
                        return response, connection
                    await _read(response, connection)  # This raises the member's error.
            except MemberError as error:
                errors[host] = error.message
            except OSError as error:
                errors[host] = reason(error)
            except BaseException:
                connection.close()
                raise
            connection.close()
        details = "; ".join(f"{host}: {text}" for host, text in sorted(errors.items()))
        raise StoreError(f"no member can serve the request: {details}")

    async def _connect(
        self, hosts: list[str], errors: dict[str, str]
    ) -> tuple[str, AsyncConnection] | None:
        """Return the first connection that succeeds, and add the failures to `errors`.

        The attempts start in order, each when one has failed or after `_HEAD_START_S`.
        """
        attempts: dict[asyncio.Task[AsyncConnection], str] = {}
        try:
            while hosts or attempts:
                if hosts:
                    host = hosts.pop(0)
                    attempts[asyncio.create_task(self._open(host))] = host
                done, _ = await asyncio.wait(
                    attempts,
                    timeout=_HEAD_START_S if hosts else None,
                    return_when=asyncio.FIRST_COMPLETED,
                )
                for attempt in done:
                    host = attempts.pop(attempt)
                    try:
                        return host, attempt.result()
                    except OSError as error:
                        errors[host] = reason(error)
            return None
        finally:
            try:
                await cancel(*attempts)
            finally:
                # Close the connections of the other attempts that have succeeded too.
                for attempt in attempts:
                    if not (attempt.cancelled() or attempt.exception()):
                        attempt.result().close()

    async def _open(self, host: str) -> AsyncConnection:
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(
                host, self._port, ssl=self._tls.context()
            )
        keep_alive(writer)
        return AsyncConnection(reader, writer)

    def _hosts(self) -> list[str]:
        """Return the members' hosts, in the order in which to try them."""
        try:
            own = identity.load(self._paths)
        except identity.IdentityError as error:
            raise StoreError(error.message) from error
        if own is None:
            raise StoreError("this machine is not part of a secure cluster")
        urls = (*own.api_urls, *(self._etcd.servers if self._etcd else ()))
        hosts = list({urlsplit(url).hostname or "" for url in urls})
        random.shuffle(hosts)  # Spread the workers over the members.
        # A member tries itself first, and its own URL is the first. A worker tries the member that
        # responded last.
        first = urlsplit(urls[0]).hostname if own.is_member else self._preferred
        return sorted(hosts, key=lambda host: host != first)


async def _read(response: Response, connection: AsyncConnection) -> Json:
    try:
        complete = response._replace(body=await connection.read_body())
        return wire.decode(wire.checked(complete).body)
    except ApiError as error:
        raise MemberError(error) from None
