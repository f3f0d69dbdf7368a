"""The routes for the discovery document, metrics and the stream of server-sent events."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Sequence

from services.fleet.api import schema
from services.fleet.api.access import Role
from services.fleet.api.backend import (
    Backend,
    Event,
)
from services.fleet.api.discovery import document
from services.fleet.api.routes import Request, Route, reply
from services.fleet.metrics import CONTENT_TYPE, Metrics
from services.lib.runtime.tasks import cancel
from services.lib.transport.http import HttpResponse

_KEEPALIVE_S = 15.0
"""An idle event stream sends a comment at this interval, so that both ends detect a dead peer."""


class MonitoringRoutes:
    """The handlers of `discovery`, `metrics` and `events`."""

    def __init__(self, cluster: Backend, metrics: Metrics, others: Sequence[Route]) -> None:
        self._cluster = cluster
        self._metrics = metrics
        self._others = others
        self.routes = (
            Route("GET", "discovery", Role.VIEWER, self._discovery),
            # With a leading slash, the path is at the server's root, and not below /fleet/v1.
            Route("GET", "/metrics", Role.VIEWER, self._show_metrics),
            Route("GET", "metrics", Role.VIEWER, self._show_metrics),
            Route("GET", "events", Role.VIEWER, self._events),
        )

    async def _discovery(self, request: Request) -> HttpResponse:
        """Return the discovery document, which describes this API."""
        return reply(document((*self.routes, *self._others)))

    async def _show_metrics(self, request: Request) -> HttpResponse:
        """Return metrics in Prometheus's text format."""
        metrics = self._metrics
        metrics.set("fleet_machines", len(await self._cluster.machines()))
        metrics.clear("fleet_units")
        metrics.clear("fleet_unit_states")
        for scheduled in await self._cluster.units():
            metrics.add("fleet_units", desired=scheduled.unit.desired)
        for state in await self._cluster.states():
            metrics.add("fleet_unit_states", active=state.active)
        return HttpResponse(200, (("content-type", CONTENT_TYPE),), metrics.render().encode())

    async def _events(self, request: Request) -> HttpResponse:
        """Stream the cluster's changes as server-sent events."""
        headers = (("content-type", "text/event-stream"), ("cache-control", "no-cache"))
        return HttpResponse(200, headers, _stream(await self._cluster.events()))


async def _stream(events: AsyncIterator[Event]) -> AsyncIterator[bytes]:
    yield b": connected\n\n"
    while True:
        next_event = asyncio.ensure_future(anext(events, None))
        try:
            while True:
                done, _ = await asyncio.wait((next_event,), timeout=_KEEPALIVE_S)
                if done:
                    break
                yield b": keep-alive\n\n"
        finally:
            await cancel(next_event)
        event = next_event.result()
        if event is None:
            return
        data = json.dumps(schema.event_json(event), separators=(",", ":"))
        yield f"event: {event.kind}\ndata: {data}\n\n".encode()
