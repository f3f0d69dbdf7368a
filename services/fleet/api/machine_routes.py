"""The routes for machines and for the maintenance of the cluster.

A `preview-` route changes nothing. It returns the units that the real request would take down for a
moment, each with the reason, so that a client can warn first.

A route normally admits only the callers that have its `Role`. But in a secure cluster, a worker
drains itself before it reboots. So a route with `machines=True` also admits every machine of the
cluster, and `_require_machine` then refuses a worker that tries to change another machine.
"""

from __future__ import annotations

import re

from services.fleet.api import schema
from services.fleet.api.access import Role
from services.fleet.api.backend import (
    Backend,
    MetadataChange,
)
from services.fleet.api.pagination import page
from services.fleet.api.routes import JSON_HEADERS, Request, RequestError, Route, no_content, reply
from services.fleet.api.schema import BodyError
from services.fleet.goals import DrainRequest, MetadataRequest, Rebalance
from services.fleet.model import Drain
from services.lib.transport.http import HttpResponse

_METADATA_PATH = re.compile(r"/([^/]+)/metadata/([A-Za-z0-9_.-]+)")


class MachineRoutes:
    """The handlers of `machines`, `rebalance`, `recover` and `etcd`."""

    def __init__(self, cluster: Backend) -> None:
        self._cluster = cluster
        self.routes = (
            Route("GET", "etcd", Role.VIEWER, self._show_etcd),
            Route("POST", "recover", Role.ADMIN, self._recover),
            Route("GET", "machines", Role.VIEWER, self._list_machines),
            Route("PATCH", "machines", Role.ADMIN, self._patch_machines),
            Route("POST", "machines/*/cordon", Role.ADMIN, self._cordon, machines=True),
            Route("POST", "machines/*/uncordon", Role.ADMIN, self._uncordon, machines=True),
            Route("POST", "machines/*/drain", Role.ADMIN, self._drain, machines=True),
            Route("GET", "machines/*/drain", Role.VIEWER, self._show_drain, machines=True),
            Route("POST", "machines/*/preview-drain", Role.ADMIN, self._preview_drain),
            Route("POST", "machines/*/preview-metadata", Role.ADMIN, self._preview_metadata),
            Route("POST", "rebalance", Role.ADMIN, self._rebalance),
            Route("POST", "preview-rebalance", Role.ADMIN, self._preview_rebalance),
        )

    async def _list_machines(self, request: Request) -> HttpResponse:
        """List the machines that are up."""
        machines = sorted(await self._cluster.machines(), key=lambda machine: machine.id)
        return page(request, "machines", machines, schema.machine_json)

    async def _patch_machines(self, request: Request) -> HttpResponse:
        """Set or remove keys in the metadata of machines."""
        operations = schema.read_json(request.body)
        if not isinstance(operations, list):
            raise BodyError("unable to decode body: expected a list of operations")
        changes = [_metadata_change(operation) for operation in operations]
        machine_ids = {machine.id for machine in await self._cluster.machines()}
        for change in changes:
            if change.machine not in machine_ids:
                raise RequestError(404, f'machine "{change.machine}" does not exist')
        await self._cluster.update_metadata(changes)
        return HttpResponse(204, JSON_HEADERS)

    async def _cordon(self, request: Request) -> HttpResponse:
        """Stop scheduling further units on a machine."""
        request.require_json()
        await self._cluster.cordon(await self._require_machine(request), cordoned=True)
        return no_content()

    async def _uncordon(self, request: Request) -> HttpResponse:
        """Allow units to be scheduled on a machine again."""
        request.require_json()
        await self._cluster.cordon(await self._require_machine(request), cordoned=False)
        return no_content()

    async def _drain(self, request: Request) -> HttpResponse:
        """Start a drain, which moves the units off a machine."""
        request.require_json()
        report = await self._cluster.drain(
            await self._require_machine(request),
            force=schema.read_switch(request.body, "force"),
            keep_single_writers=schema.read_switch(request.body, "keepSingleWriters"),
        )
        if schema.read_switch(request.body, "report"):
            return reply(schema.drain_json(report))
        return no_content()

    async def _preview_drain(self, request: Request) -> HttpResponse:
        """List the units that a drain would interrupt."""
        request.require_json()
        force = schema.read_switch(request.body, "force")
        keep_single_writers = schema.read_switch(request.body, "keepSingleWriters")
        # A preview is not stored, so it needs no ID.
        drain = Drain(id="", force=force, keep_single_writers=keep_single_writers)
        intent = DrainRequest(await self._require_machine(request), drain)
        return reply({"interruptions": await self._cluster.interruptions(intent)})

    async def _preview_metadata(self, request: Request) -> HttpResponse:
        """List the units that a change of a machine's metadata would interrupt."""
        request.require_json()
        metadata = schema.read_metadata(request.body)
        intent = MetadataRequest(await self._require_machine(request), metadata)
        return reply({"interruptions": await self._cluster.interruptions(intent)})

    async def _show_drain(self, request: Request) -> HttpResponse:
        """Show the progress of a machine's drain."""
        report = await self._cluster.drain_report(request.name)
        if report is None:
            raise RequestError(404, "the machine is not being drained")
        return reply(schema.drain_json(report, await self._cluster.obstacle()))

    async def _recover(self, request: Request) -> HttpResponse:
        """Keep or discard the units that machines still run and the registry has lost."""
        request.require_json()
        names, discard = schema.read_recovery(request.body)
        trust_workers = schema.read_switch(request.body, "trustWorkers")
        await self._cluster.recover(names, discard, trust_workers)
        return no_content()

    async def _show_etcd(self, request: Request) -> HttpResponse:
        """List etcd's members, and whether each is healthy."""
        rows = [
            {"name": member.name, "url": member.url, "healthy": not member.error}
            | ({"error": member.error} if member.error else {})
            for member in await self._cluster.etcd_health()
        ]
        return reply({"members": rows})

    async def _rebalance(self, request: Request) -> HttpResponse:
        """Move units to even out the load of the machines."""
        request.require_json()
        moves = await self._cluster.rebalance()
        rows = [
            {"name": move.name, "machineID": move.source, "reason": move.reason} for move in moves
        ]
        return reply({"moves": rows})

    async def _preview_rebalance(self, request: Request) -> HttpResponse:
        """List the units that a rebalance would interrupt."""
        request.require_json()
        return reply({"interruptions": await self._cluster.interruptions(Rebalance(id=""))})

    async def _require_machine(self, request: Request) -> str:
        """Return the path's machine ID, if that machine exists and the caller may change it."""
        request.caller.require_own(request.name, "cordon, drain or uncordon")
        if any(machine.id == request.name for machine in await self._cluster.machines()):
            return request.name
        raise RequestError(404, "machine does not exist")


def _metadata_change(operation: object) -> MetadataChange:
    """Decode one operation of a JSON patch. Raises BodyError.

    An example is `{"op": "add", "path": "/ID/metadata/region", "value": "east"}`. The value may
    also be wrapped, as in `"value": {"value": "east"}`.
    """
    if not isinstance(operation, dict):
        raise BodyError("unable to decode body: an operation is not an object")
    operation = {name.lower(): field for name, field in operation.items()}
    if operation.get("op") not in ("add", "remove", "replace"):
        raise BodyError("invalid op: expect add, remove, or replace")
    path = _METADATA_PATH.fullmatch(str(operation.get("path")))
    if path is None:
        raise BodyError("machine metadata path invalid")
    machine, key = path.groups()
    if operation["op"] == "remove":
        return MetadataChange(machine, key)
    value = operation.get("value")
    if isinstance(value, dict):
        value = value.get("value")
    if not isinstance(value, str) or not value:
        raise BodyError("invalid value: add and replace require a value")
    return MetadataChange(machine, key, value)
