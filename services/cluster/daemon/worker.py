"""What is different on a worker: it leaves shared keys and its API's requests to the members.

A *shared key* is a key of the registry that is not one machine's own, such as `holder/UNIT`. etcd
does not let a worker write it; see `services.fleet.registry.delegation`.
"""

from __future__ import annotations

import itertools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import closing, suppress
from urllib.parse import quote

from services.cluster.member_client import MemberClient, MemberError
from services.etcd.client.gateway import GatewayClient
from services.fleet.api.access import Access, Role
from services.fleet.api.gates import OpenGate
from services.fleet.api.router import Gate, Router, read_body
from services.fleet.api.routes import Request, RequestError, Route, worker_error
from services.fleet.metrics import CONTENT_TYPE, Metrics
from services.fleet.registry import batches, delegation
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.store import Change, StoreError
from services.lib.http.http1 import AsyncConnection, encode_request
from services.lib.transport.http import HttpRequest, HttpResponse

_REQUEST_HEADERS = ("accept", "content-type")
_OWN_HEADERS = ("connection", "content-length", "date", "server", "transfer-encoding")
"""The response headers that describe one hop."""
_FORWARD_TIMEOUT_S = 60.0
_GONE = 410
"""The status for variables that the cluster lacks. A 404 means that a member lacks the route."""


class WorkerStore(GatewayStore):
    """The registry for a worker, which asks a member for the changes that etcd would deny."""

    def __init__(self, client: GatewayClient, prefix: str, members: MemberClient) -> None:
        super().__init__(client, prefix)
        self._members = members

    async def commit(self, changes: Sequence[Change]) -> Sequence[bool]:
        return await commit_as_worker(changes, super().commit, self._members)


async def commit_as_worker(
    changes: Sequence[Change],
    commit: Callable[[Sequence[Change]], Awaitable[Sequence[bool]]],
    members: MemberClient,
) -> Sequence[bool]:
    """Apply changes in order: those of shared keys through a member, the others with `commit`."""
    applied: list[bool] = []
    for is_shared, run in itertools.groupby(changes, delegation.is_shared):
        if not is_shared:
            applied += await commit(list(run))
            continue
        for group in batches.groups(list(run)):
            request = {"changes": list(map(delegation.encode, group))}
            applied += (await members.call("POST", delegation.PATH, request))["applied"]
    return applied


async def fetch_variables(
    members: MemberClient, name: str, variables_id: str
) -> dict[str, str] | None:
    """Ask the members for a unit's variables. Return None if the cluster lacks them."""
    path = f"units/{quote(name, safe='')}/variables/{variables_id}"
    try:
        return dict((await members.call("GET", path, skip_older=True))["variables"])
    except MemberError as error:
        if error.status != _GONE:
            raise
        return None


class WorkerApi(Router):
    """The API of a worker. A member decides what it may do, given the worker's certificate."""

    def __init__(
        self,
        members: MemberClient,
        access: Callable[[], Access],
        metrics: Metrics,
        routes: Iterable[Route],
        gate: Gate | None = None,
    ) -> None:
        self._members = members
        local = (
            *(Route("GET", path, Role.VIEWER, self._render) for path in ("/metrics", "metrics")),
            Route("GET", "units/*/variables/*", Role.VIEWER, self._refuse),
            Route("GET", "config-texts/*", Role.VIEWER, self._refuse),
            *(route for route in routes if route.local),
        )
        super().__init__(local, gate or OpenGate(access), self._forward, metrics)

    async def _render(self, request: Request) -> HttpResponse:
        """Return metrics in Prometheus's text format."""
        return HttpResponse(200, (("content-type", CONTENT_TYPE),), self._metrics.render().encode())

    async def _refuse(self, request: Request) -> HttpResponse:
        """Refuse, because a member gives this to the worker, and not to the worker's clients."""
        raise worker_error("a worker does not pass its secrets on")

    async def _forward(self, request: HttpRequest) -> HttpResponse:
        await self._gate.admit(request, Role.VIEWER if request.method == "GET" else Role.ADMIN)
        body = await read_body(request)
        headers = {name: value for name, value in request.headers if name in _REQUEST_HEADERS}
        try:
            encoded = encode_request(
                request.method, request.target, {"Host": "fleet", **headers}, body
            )
            response, connection = await self._members.send(encoded, _FORWARD_TIMEOUT_S)
            kept_headers = tuple(
                (name, value)
                for name, value in response.headers.items()
                if name not in _OWN_HEADERS
            )
            if "transfer-encoding" in response.headers:
                return HttpResponse(response.status, kept_headers, _stream(connection))
            with closing(connection):
                has_body = request.method != "HEAD"
                response_body = await connection.read_body() if has_body else b""
        except (StoreError, OSError) as error:
            hint = (
                "check that fleet runs on a member, and that this worker can reach it:"
                " `fleetctl health`; if the members have new addresses, run"
                " `sudo fleetctl member refresh ADDRESS`"
            )
            raise RequestError(503, str(error), hint) from error
        return HttpResponse(response.status, kept_headers, response_body)


async def _stream(connection: AsyncConnection) -> AsyncIterator[bytes]:
    with closing(connection), suppress(OSError):  # The client reconnects if the stream ends.
        async for chunk in connection.body():
            yield chunk
