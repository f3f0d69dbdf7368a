"""Routing, authorization and request handlers of fleet's HTTP API v1.

In addition to fleet 1.0's routes, there is a server-sent event stream at `events`, and there are
routes for the newer `fleetctl` commands.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar
from urllib.parse import parse_qs

from services.fleet.api import causes, schema, web_page
from services.fleet.api.access import Access, Role
from services.fleet.api.cluster import (
    Cluster,
    Event,
    MachineTimeout,
    MetadataChange,
    ScheduledUnit,
    Unavailable,
    UnitQuery,
)
from services.fleet.api.discovery import document
from services.fleet.api.pagination import paginate
from services.fleet.api.schema import BodyError, Json
from services.fleet.metrics import Metrics
from services.fleet.model import VERSION, JobState, Machine, Outcome, Unit
from services.fleet.unit import UnitError, check_name, dump, parse, unit, wants
from services.lib.transport.errors import HttpError
from services.lib.transport.http import HttpRequest, HttpResponse

PREFIXES = ("/fleet/v1", "/v1-alpha")
_METADATA_PATH = re.compile(r"/([^/]+)/metadata/([A-Za-z0-9_.-]+)")
_DEFAULT_LINES = 100
OUTPUTS = (
    "short-iso", "short", "short-full", "short-iso-precise", "short-precise",
    "short-monotonic", "short-delta", "short-unix", "verbose", "export", "with-unit",
    "json", "json-pretty", "json-sse", "json-seq", "cat",
)  # fmt: skip
"""The values of `journalctl --output`. The first is the default."""
_KEEPALIVE_S = 15.0
"""An idle event stream sends a comment at this interval, so that both ends detect a dead peer."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Request:
    """A request with its parsed query and its complete body."""

    query: Mapping[str, Sequence[str]]
    content_type: str
    body: bytes


_MAX_BODY_BYTES = 4 << 20
"""Large enough for the largest unit file encoded as JSON."""
_MAX_DRAIN_BYTES = 64 << 20
"""An oversized body is drained up to this size, so that the client can receive the error."""


Call = Callable[["Api", Request, str], Awaitable[HttpResponse]]


class RequestError(Exception):
    """An error that is returned to the client with an HTTP status code."""

    def __init__(self, status: int, message: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.message = message


@dataclass(frozen=True, slots=True)
class Route:
    """A method and path, with the required role and the handler. `*` in `path` matches a name."""

    method: str
    path: str
    role: Role
    call: Call


class Api:
    """The HTTP handler of the fleet API, for `services.lib.transport.Server`."""

    def __init__(
        self,
        cluster: Cluster,
        access: Callable[[], Access] = Access,
        metrics: Metrics | None = None,
        join_error: Callable[[], str] = str,
    ) -> None:
        """Create the handler. `join_error` returns a reason to respond with 503, or "" to serve."""
        self._cluster = cluster
        self._access = access
        self._metrics = metrics or Metrics()
        self._join_error = join_error

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        """Handle one request, and convert errors to JSON error responses."""
        try:
            response = await self._dispatch(request)
        except (RequestError, HttpError) as error:
            response = _error_response(error.status, error.message)
        except (BodyError, UnitError) as error:
            hint = f" ({error.hint})" if error.hint else ""
            response = _error_response(400, f"{error.message}{hint}")
        except Unavailable as error:
            response = _error_response(
                503, f"fleet server unable to communicate with etcd: {error.message}"
            )
        except MachineTimeout as error:
            response = _error_response(504, f"{error.message} ({error.hint})")
        self._metrics.add(
            "fleet_api_requests_total", method=request.method, code=str(response.status)
        )
        headers = (*response.headers, ("server", f"fleetd/{VERSION}"))
        return HttpResponse(response.status, headers, response.body)

    async def _dispatch(self, request: HttpRequest) -> HttpResponse:
        body = await _read_body(request)
        if request.path == "/" and request.method == "GET" and _is_browser(request):
            return web_page.response()
        path, name = _split(request.path)
        routes = {route.method: route for route in ROUTES if route.path == path}
        if not routes:
            raise RequestError(405 if request.path in ("/", *PREFIXES) else 404)
        route = routes.get(request.method)
        if route is None:
            message = f"only {_join_words(list(routes))} supported against this resource"
            raise RequestError(400 if path == "discovery" else 405, message)
        role = self._access().role(request.peer, request.header("authorization"))
        if role < route.role:
            required = route.role.name.lower()
            message = (
                f"the {required} role is required: present a token or certificate that grants it"
            )
            raise RequestError(403 if role else 401, message)
        if join_error := self._join_error():
            raise Unavailable(join_error)
        parsed = Request(parse_qs(request.query), request.header("content-type"), body)
        return await route.call(self, parsed, name)

    # --- units

    async def _list_units(self, request: Request, name: str) -> HttpResponse:
        units = sorted(await self._cluster.units(), key=lambda scheduled: scheduled.unit.name)
        return _page(request, "units", units, schema.unit_json)

    async def _get_unit(self, request: Request, name: str) -> HttpResponse:
        return _reply(schema.unit_json(await self._require_unit(name)))

    async def _set_unit(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        body_name, options, desired = schema.read_unit(request.body)
        if body_name not in ("", name):
            message = f'name in URL "{name}" differs from unit name in request body "{body_name}"'
            raise RequestError(400, message)
        parts = check_name(name)
        scheduled = await self._cluster.unit(name)
        if scheduled is None and not options:
            raise RequestError(409, "unit does not exist and options field empty")
        if options and (scheduled is None or dump(parse(dump(options))) != scheduled.unit.contents):
            new = unit(name, dump(options), desired or JobState.INACTIVE)
            await self._launch_wants(new)
            await self._cluster.put(new)
            return HttpResponse(201)
        if desired is None:
            raise RequestError(409, "must provide DesiredState to update existing unit")
        if parts.is_template and desired is not JobState.INACTIVE:
            raise RequestError(400, f'cannot activate template "{name}"')
        if scheduled is not None:
            await self._launch_wants(replace(scheduled.unit, desired=desired))
        await self._cluster.set_desired(name, desired, scheduled)
        return HttpResponse(204)

    async def _launch_wants(self, first: Unit) -> None:
        """When `first` is launched, also launch the submitted units in its transitive `Wants=`."""
        if first.desired is not JobState.LAUNCHED:
            return
        found, seen = list[ScheduledUnit](), {first.name}
        units = [first]
        for current in units:  # Breadth-first search: the list grows during iteration.
            for name in wants(current):
                scheduled = None if name in seen else await self._cluster.unit(name)
                seen.add(name)
                if scheduled is not None and not check_name(name).is_template:
                    found.append(scheduled)
                    units.append(scheduled.unit)
        for scheduled in reversed(found):
            if scheduled.unit.desired is not JobState.LAUNCHED:
                await self._cluster.set_desired(scheduled.unit.name, JobState.LAUNCHED, scheduled)

    async def _delete_unit(self, request: Request, name: str) -> HttpResponse:
        await self._require_unit(name)
        await self._cluster.destroy(name)
        return HttpResponse(204)

    async def _restart_unit(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        if (await self._require_unit(name)).unit.desired is not JobState.LAUNCHED:
            raise RequestError(409, "unit is not started")
        await self._cluster.restart(name)
        return _reply({"restarted": (await self._require_unit(name)).unit.restarted})

    async def _revive_unit(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        if (await self._require_unit(name)).unit.desired is not JobState.LAUNCHED:
            raise RequestError(409, "unit is not started")
        await self._cluster.revive(name)
        return HttpResponse(204)

    async def _stop_unit(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        if (await self._require_unit(name)).unit.desired is JobState.INACTIVE:
            raise RequestError(409, "unit is not loaded")
        await self._cluster.stop(name)
        return HttpResponse(204)

    async def _explain_unit(self, request: Request, name: str) -> HttpResponse:
        cluster, scheduled = self._cluster, await self._cluster.unit(name)
        reported = list(causes.reasons(name, await cluster.states(name), await cluster.machines()))
        if scheduled is None:
            if not reported:
                raise RequestError(404, "unit does not exist")
            return _reply({"reasons": [f"{name} is not in the registry", *reported]})
        found: Json = {"reasons": [*await cluster.explain(name), *reported]}
        if scheduled.unit.requirements.is_global:
            found["machineIDs"] = sorted(await cluster.global_targets(name))
        return _reply(found)

    async def _show_journal(self, request: Request, name: str) -> HttpResponse:
        lines, output, after = (
            request.query.get(key, [""])[0] for key in ("lines", "output", "after")
        )
        if lines and not lines.isdecimal():
            raise BodyError("lines must be a number")
        if output and output not in OUTPUTS:
            raise BodyError(f"output must be one of {', '.join(OUTPUTS)}")
        query = UnitQuery(name, int(lines or _DEFAULT_LINES), output or OUTPUTS[0], after)
        return await self._query_machine(request, query)

    async def _show_status(self, request: Request, name: str) -> HttpResponse:
        return await self._query_machine(request, UnitQuery(name))

    async def _query_machine(self, request: Request, query: UnitQuery) -> HttpResponse:
        name, machine = query.unit, request.query.get("machineID", [""])[0]
        scheduled = await self._require_unit(name)
        states = await self._cluster.states(name)
        machine_ids = [state.machine for state in states]
        for state in states:
            is_foreign = state.outcome is Outcome.REFUSED and state.load == "error"
            if is_foreign and state.machine == (machine or scheduled.machine):
                raise RequestError(409, state.cause)  # The output would be another unit's.
        if (machine or scheduled.machine) not in machine_ids:
            hint = (
                f"set machineID to one of {', '.join(sorted(machine_ids))}"
                if machine_ids
                else "start it"
            )
            raise RequestError(409, f"unit is not on {machine or 'a single machine'} ({hint})")
        result = await self._cluster.query_machine(machine or scheduled.machine, query)
        headers = (
            ("content-type", "text/plain; charset=utf-8"),
            ("x-content-type-options", "nosniff"),
            ("fleet-note", result.trailer),
        )
        return HttpResponse(200, headers, result.output.encode())

    async def _require_unit(self, name: str) -> ScheduledUnit:
        scheduled = await self._cluster.unit(name)
        if scheduled is None:
            raise RequestError(404, "unit does not exist")
        return scheduled

    # --- states

    async def _list_states(self, request: Request, name: str) -> HttpResponse:
        machine, unit_name = (request.query.get(key, [""])[0] for key in ("machineID", "unitName"))
        states = [
            state
            for state in await self._cluster.states(unit_name)
            if machine in ("", state.machine)
        ]
        states.sort(key=lambda state: (state.name, state.machine))
        return _page(request, "states", states, schema.state_json)

    async def _get_state(self, request: Request, name: str) -> HttpResponse:
        found = await self._cluster.states(name)
        if not found:
            raise RequestError(404, "unit state does not exist")
        return _reply(schema.state_json(min(found, key=lambda state: state.machine)))

    # --- machines

    async def _list_machines(self, request: Request, name: str) -> HttpResponse:
        machines = sorted(await self._cluster.machines(), key=lambda machine: machine.id)
        return _page(request, "machines", machines, schema.machine_json)

    async def _patch_machines(self, request: Request, name: str) -> HttpResponse:
        operations = schema.read_json(request.body)
        if not isinstance(operations, list):
            raise BodyError("unable to decode body: expected a list of operations")
        changes = [_metadata_change(operation) for operation in operations]
        machine_ids = {machine.id for machine in await self._cluster.machines()}
        for change in changes:
            if change.machine not in machine_ids:
                raise RequestError(404, f'machine "{change.machine}" does not exist')
        await self._cluster.update_metadata(changes)
        return HttpResponse(204, _JSON)

    async def _cordon(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        await self._cluster.cordon((await self._require_machine(name)).id, True)
        return HttpResponse(204)

    async def _uncordon(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        await self._cluster.cordon((await self._require_machine(name)).id, False)
        return HttpResponse(204)

    async def _drain(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        staying = await self._cluster.drain(
            (await self._require_machine(name)).id,
            force=schema.read_switch(request.body, "force"),
            keep_single_writers=schema.read_switch(request.body, "keepSingleWriters"),
        )
        rows = [{"name": unit_name, "reason": reason} for unit_name, reason in staying.items()]
        return _reply({"staying": rows}) if rows else HttpResponse(204)

    async def _recover(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        await self._cluster.recover(*schema.read_recovery(request.body))
        return HttpResponse(204)

    async def _show_etcd(self, request: Request, name: str) -> HttpResponse:
        rows = [
            {"name": member.name, "url": member.url, "healthy": not member.error}
            | ({"error": member.error} if member.error else {})
            for member in await self._cluster.etcd_health()
        ]
        return _reply({"members": rows})

    async def _rebalance(self, request: Request, name: str) -> HttpResponse:
        _require_json(request)
        moves = await self._cluster.rebalance()
        rows = [{"name": m.unit, "machineID": m.machine, "reason": m.reason} for m in moves]
        return _reply({"moves": rows})

    async def _require_machine(self, machine_id: str) -> Machine:
        for machine in await self._cluster.machines():
            if machine.id == machine_id:
                return machine
        raise RequestError(404, "machine does not exist")

    # --- discovery, metrics and events

    async def _discovery(self, request: Request, name: str) -> HttpResponse:
        return _reply(document())

    async def _show_metrics(self, request: Request, name: str) -> HttpResponse:
        metrics = self._metrics
        metrics.set("fleet_machines", len(await self._cluster.machines()))
        metrics.clear("fleet_units")
        metrics.clear("fleet_unit_states")
        for scheduled in await self._cluster.units():
            metrics.add("fleet_units", desired=scheduled.unit.desired)
        for state in await self._cluster.states():
            metrics.add("fleet_unit_states", active=state.active)
        kind = ("content-type", "text/plain; version=0.0.4; charset=utf-8")
        return HttpResponse(200, (kind,), metrics.render().encode())

    async def _events(self, request: Request, name: str) -> HttpResponse:
        headers = (("content-type", "text/event-stream"), ("cache-control", "no-cache"))
        return HttpResponse(200, headers, _stream(await self._cluster.events()))


ROUTES = (
    Route("GET", "discovery", Role.VIEWER, Api._discovery),
    Route("GET", "/metrics", Role.VIEWER, Api._show_metrics),
    Route("GET", "metrics", Role.VIEWER, Api._show_metrics),
    Route("GET", "events", Role.VIEWER, Api._events),
    Route("GET", "state", Role.VIEWER, Api._list_states),
    Route("GET", "state/*", Role.VIEWER, Api._get_state),
    Route("GET", "units", Role.VIEWER, Api._list_units),
    Route("GET", "units/*", Role.VIEWER, Api._get_unit),
    Route("PUT", "units/*", Role.OPERATOR, Api._set_unit),
    Route("DELETE", "units/*", Role.OPERATOR, Api._delete_unit),
    Route("GET", "units/*/reasons", Role.VIEWER, Api._explain_unit),
    Route("GET", "units/*/journal", Role.VIEWER, Api._show_journal),
    Route("GET", "units/*/status", Role.VIEWER, Api._show_status),
    Route("POST", "units/*/restart", Role.OPERATOR, Api._restart_unit),
    Route("POST", "units/*/start", Role.OPERATOR, Api._revive_unit),
    Route("POST", "units/*/stop", Role.OPERATOR, Api._stop_unit),
    Route("GET", "etcd", Role.VIEWER, Api._show_etcd),
    Route("POST", "recover", Role.ADMIN, Api._recover),
    Route("GET", "machines", Role.VIEWER, Api._list_machines),
    Route("PATCH", "machines", Role.ADMIN, Api._patch_machines),
    Route("POST", "machines/*/cordon", Role.ADMIN, Api._cordon),
    Route("POST", "machines/*/uncordon", Role.ADMIN, Api._uncordon),
    Route("POST", "machines/*/drain", Role.ADMIN, Api._drain),
    Route("POST", "rebalance", Role.ADMIN, Api._rebalance),
)


def _split(path: str) -> tuple[str, str]:
    """Split a request path into its route pattern and the name that `*` matches."""
    prefix = next((prefix for prefix in PREFIXES if path.startswith(f"{prefix}/")), "")
    if not prefix:
        return path, ""
    parts = path.removeprefix(f"{prefix}/").removesuffix("/").split("/")
    name = parts[1] if len(parts) > 1 else ""
    return "/".join((parts[0], *(["*"] if name else []), *parts[2:])), name


def _join_words(words: Sequence[str]) -> str:
    """Join words as in `GET, PUT and DELETE`."""
    *first, last = words
    return f"{', '.join(first)} and {last}" if first else last


def _is_browser(request: HttpRequest) -> bool:
    return "text/html" in request.header("accept")


_JSON = (("content-type", "application/json"),)


def _reply(value: Json) -> HttpResponse:
    body = json.dumps(value, separators=(",", ":")).encode()
    return HttpResponse(200, _JSON, body)


def _error_response(status: int, message: str) -> HttpResponse:
    reply = _reply({"error": {"code": status, "message": message}})
    challenge = (("www-authenticate", "Bearer"),) if status == 401 else ()
    return HttpResponse(status, (*reply.headers, *challenge), reply.body)


def _page(
    request: Request, name: str, rows: Sequence[T], encode: Callable[[T], Json]
) -> HttpResponse:
    page, token = paginate(rows, request.query)
    found: Json = {name: [encode(row) for row in page]} if page else {}
    return _reply({**found, "nextPageToken": token} if token else found)


async def _read_body(request: HttpRequest) -> bytes:
    chunks: list[bytes] = []
    size = 0
    async for chunk in request.body:
        size += len(chunk)
        if size <= _MAX_BODY_BYTES:
            chunks.append(chunk)
        elif size > _MAX_DRAIN_BYTES:
            break
    if size > _MAX_BODY_BYTES:
        raise RequestError(413, f"request body larger than {_MAX_BODY_BYTES} bytes")
    return b"".join(chunks)


def _require_json(request: Request) -> None:
    """Require a JSON content type. This prevents CSRF, because it forces a CORS preflight."""
    if request.content_type.partition(";")[0].strip().lower() != "application/json":
        raise RequestError(415, "only acceptable Content-Type is application/json")


def _metadata_change(operation: object) -> MetadataChange:
    if not isinstance(operation, dict):
        raise BodyError("unable to decode body: an operation is not an object")
    operation = {name.lower(): field for name, field in operation.items()}
    if operation.get("op") not in ("add", "remove", "replace"):
        raise BodyError("invalid op: expect add, remove, or replace")
    path = _METADATA_PATH.fullmatch(str(operation.get("path")))
    if path is None:
        raise BodyError("machine metadata path invalid")
    if operation["op"] == "remove":
        return MetadataChange(path[1], path[2])
    value = operation.get("value")
    if isinstance(value, dict):
        value = value.get("value")
    if not isinstance(value, str) or not value:
        raise BodyError("invalid value: add and replace require a value")
    return MetadataChange(path[1], path[2], value)


async def _stream(events: AsyncIterator[Event]) -> AsyncIterator[bytes]:
    yield b": connected\n\n"
    while True:
        next_event = asyncio.ensure_future(anext(events, None))
        try:
            while not (await asyncio.wait((next_event,), timeout=_KEEPALIVE_S))[0]:
                yield b": keep-alive\n\n"
        finally:
            next_event.cancel()
        event = next_event.result()
        if event is None:
            return
        data = json.dumps(schema.event_json(event), separators=(",", ":"))
        yield f"event: {event.kind}\ndata: {data}\n\n".encode()
