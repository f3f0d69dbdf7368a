"""fleet's HTTP API v1: the routes for a `Backend`, and the dashboard.

In addition to fleet 1.0's routes, there is a server-sent event stream at `events`, and there are
routes for the newer `fleetctl` commands.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from services.fleet.api.access import Access, Role
from services.fleet.api.backend import Backend
from services.fleet.api.gates import ClusterGate, OpenGate
from services.fleet.api.machine_routes import MachineRoutes
from services.fleet.api.monitoring_routes import MonitoringRoutes
from services.fleet.api.router import PREFIXES, Gate, Router
from services.fleet.api.routes import RequestError, Route
from services.fleet.api.unit_routes import UnitRoutes
from services.fleet.metrics import Metrics
from services.lib.transport.http import HttpRequest, HttpResponse


class Api(Router):
    """The HTTP handler of the fleet API. `gate` takes the place of the roles in `access`."""

    def __init__(
        self,
        cluster: Backend,
        access: Callable[[], Access] = Access,
        metrics: Metrics | None = None,
        join_error: Callable[[], str] = lambda: "",
        more_routes: Iterable[Route] = (),
        gate: Gate | None = None,
    ) -> None:
        metrics = metrics or Metrics()
        routes = (*UnitRoutes(cluster).routes, *MachineRoutes(cluster).routes, *more_routes)
        routes += MonitoringRoutes(cluster, metrics, routes).routes
        # With an access file, the page itself is public, because it asks for a token.
        self._page_role = Role.VIEWER if isinstance(gate, ClusterGate) else Role.NONE
        super().__init__(routes, gate or OpenGate(access), self._dashboard, metrics, join_error)

    async def _dashboard(self, request: HttpRequest) -> HttpResponse:
        # The router calls this for every path that has no route.
        await self._gate.admit(request, self._page_role)
        is_browser = request.method == "GET" and "text/html" in request.header("accept")
        if request.path == "/" and is_browser:
            from services.fleet.api import web_page

            return web_page.response()
        raise RequestError(405 if request.path in ("/", *PREFIXES) else 404)
