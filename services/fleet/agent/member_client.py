"""A client for the API of a secure cluster's members, with this machine's certificate.

It reads the identity and its certificates for each request, and also tries the hosts of the etcd
servers that fleetd has discovered, so it follows renewals and changes of the membership.
"""

from __future__ import annotations

import asyncio
import json
import random
from collections.abc import Mapping
from contextlib import closing
from typing import Any
from urllib.parse import urlsplit

from services.fleet.cluster import identity
from services.fleet.cluster.addresses import API_PORT
from services.fleet.cluster.identity import PATHS, Paths
from services.fleet.registry.gateway_client import GatewayClient
from services.fleet.registry.store import StoreError
from services.lib.http_client import AsyncConnection, Response, encode_request
from services.lib.tls import client_context

Json = dict[str, Any]

_CONNECT_TIMEOUT_S = 3.0
_UNAVAILABLE = 503


class MemberError(StoreError):
    """A member has refused a request. `status` is the HTTP status code."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class MemberClient:
    """Sends each request to the member that responded last, or else to the next one."""

    def __init__(
        self, paths: Paths = PATHS, etcd: GatewayClient | None = None, port: int = API_PORT
    ) -> None:
        self._paths, self._etcd, self._port = paths, etcd, port
        self._preferred = ""

    async def call(
        self,
        method: str,
        path: str,
        body: Json | None = None,
        *,
        anonymous: bool = False,
        timeout: float = 15.0,
    ) -> Json:
        """Request `/fleet/v1/PATH` and return the JSON object of the response.

        The request must be safe to repeat. An `anonymous` request presents no certificate.

        Raises:
            MemberError: a member has refused the request.
            StoreError: no member can serve it.
        """
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"}
        errors = []
        for host in self._hosts():
            try:
                async with asyncio.timeout(timeout):
                    response, connection = await self._send(
                        host, method, f"/fleet/v1/{path}", headers, data, anonymous
                    )
                    with closing(connection):
                        fields: Json = json.loads(await connection.read_body() or b"{}")
            except (OSError, ValueError) as error:
                errors.append(_describe(host, error))
                continue
            message = fields.get("error", {}).get("message") or f"status {response.status}"
            if response.status == _UNAVAILABLE:
                errors.append(f"{host}: {message}")
                continue
            self._preferred = host
            if response.status >= 300:
                raise MemberError(response.status, message)
            return fields
        raise StoreError(f"no member's API responds: {'; '.join(sorted(errors))}")

    async def _send(
        self,
        host: str,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes | None,
        anonymous: bool = False,
    ) -> tuple[Response, AsyncConnection]:
        paths = self._paths
        certificate, key = ("", "") if anonymous else (str(paths.certificate), str(paths.key))
        context = client_context(ca_file=str(paths.ca), cert_file=certificate, key_file=key)
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            streams = await asyncio.open_connection(host, self._port, ssl=context)
        connection = AsyncConnection(*streams)
        try:
            request = encode_request(method, target, {"Host": "fleet", **headers}, body)
            return await connection.send(request, max_body_bytes=None), connection
        except BaseException:
            connection.close()
            raise

    def _hosts(self) -> list[str]:
        own = identity.load(self._paths)
        if own is None:
            raise StoreError("this machine is not part of a secure cluster")
        urls = (*own.api_urls, *(self._etcd.servers if self._etcd else ()))
        hosts = list({urlsplit(url).hostname or "" for url in urls})
        random.shuffle(hosts)  # Spread the workers over the members.
        first = urlsplit(urls[0]).hostname if own.is_member else self._preferred
        return sorted(hosts, key=lambda host: host != first)


def _describe(host: str, error: Exception) -> str:
    reason = "request timed out" if isinstance(error, TimeoutError) else str(error)
    return f"{host}: {getattr(error, 'strerror', None) or reason}"
