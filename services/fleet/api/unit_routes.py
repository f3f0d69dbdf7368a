"""The routes for units, their updates, their states and their journals."""

from __future__ import annotations

from dataclasses import replace

from services.fleet.api import causes, schema
from services.fleet.api.access import Role
from services.fleet.api.backend import (
    Backend,
    ScheduledUnit,
    UnitQuery,
)
from services.fleet.api.pagination import page
from services.fleet.api.routes import (
    Request,
    RequestError,
    Route,
    no_content,
    reply,
    worker_error,
)
from services.fleet.api.schema import BodyError, Json
from services.fleet.goals import UnitUpdate, Update, Version
from services.fleet.model import JobState, Outcome, Unit
from services.fleet.unit import check_name, dump, parse, unit, variables, wants
from services.lib.transport.http import HttpResponse

_DEFAULT_LINES = 100
OUTPUTS = (
    "short-iso", "short", "short-full", "short-iso-precise", "short-precise",
    "short-monotonic", "short-delta", "short-unix", "verbose", "export", "with-unit",
    "json", "json-pretty", "json-sse", "json-seq", "cat",
)  # fmt: skip
"""The values of `journalctl --output`. The first is the default."""


class UnitRoutes:
    """The handlers of `units`, `updates` and `state`."""

    def __init__(self, cluster: Backend) -> None:
        self._cluster = cluster
        self.routes = (
            Route("GET", "state", Role.VIEWER, self._list_states),
            Route("GET", "state/*", Role.VIEWER, self._get_state),
            Route("GET", "units", Role.VIEWER, self._list_units),
            Route("GET", "units/*", Role.VIEWER, self._get_unit),
            Route("PUT", "units/*", Role.OPERATOR, self._set_unit),
            Route("DELETE", "units/*", Role.OPERATOR, self._delete_unit),
            Route("GET", "units/*/reasons", Role.VIEWER, self._explain_unit),
            Route("GET", "units/*/move", Role.VIEWER, self._show_move),
            Route("GET", "units/*/journal", Role.VIEWER, self._show_journal),
            Route("GET", "units/*/status", Role.VIEWER, self._show_status),
            Route("POST", "units/*/restart", Role.OPERATOR, self._restart_unit),
            Route("POST", "units/*/start", Role.OPERATOR, self._revive_unit),
            Route("POST", "units/*/stop", Role.OPERATOR, self._stop_unit),
            Route("GET", "units/*/variables/*", Role.OPERATOR, self._get_variables, machines=True),
            Route("PUT", "units/*/variables/*", Role.OPERATOR, self._set_variables),
            Route("GET", "updates", Role.VIEWER, self._list_updates),
            Route("POST", "updates", Role.OPERATOR, self._begin_update),
            Route("POST", "preview-update", Role.OPERATOR, self._preview_update),
            Route("GET", "updates/*", Role.VIEWER, self._get_update),
        )

    async def _list_units(self, request: Request) -> HttpResponse:
        """List the units."""
        units = sorted(await self._cluster.units(), key=lambda scheduled: scheduled.unit.name)
        return page(request, "units", units, schema.unit_json)

    async def _get_unit(self, request: Request) -> HttpResponse:
        """Show a unit, with its options and its desired and current state."""
        return reply(schema.unit_json(await self._require_unit(request.name)))

    async def _set_unit(self, request: Request) -> HttpResponse:
        """Create or replace a unit if the body has a new file, or else set its desired state."""
        name = request.name
        request.require_json()
        body_name, options, desired = schema.read_unit(request.body)
        if body_name not in ("", name):
            message = f'name in URL "{name}" differs from unit name in request body "{body_name}"'
            raise RequestError(400, message)
        parts = check_name(name)
        scheduled = await self._cluster.unit(name)
        if scheduled is None and not options:
            raise RequestError(409, "unit does not exist and options field empty")
        # Parsing and dumping again gives the normal form, in which unit files are stored.
        has_new_file = options and (
            scheduled is None or dump(parse(dump(options))) != scheduled.unit.contents
        )
        if has_new_file:
            new = unit(name, dump(options), desired or JobState.INACTIVE)
            # A new version of a timer goes on from the last run of the old one, unless the request
            # also changes its desired state.
            if scheduled is not None and scheduled.unit.desired is new.desired:
                new = replace(new, last_run=scheduled.unit.last_run)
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
        return no_content()

    async def _get_variables(self, request: Request) -> HttpResponse:
        """Return the variables with an ID. A worker gets only those of the units that it has."""
        name, variables_id = request.names
        caller = request.caller
        is_worker = caller.machine and caller.role < Role.ADMIN
        if is_worker and not await self._cluster.is_assigned(name, caller.machine):
            raise worker_error("a worker may read only the variables of its own units")
        if (values := await self._cluster.variables(name, variables_id)) is None:
            # With 404, a server of an older release says that it lacks this route.
            raise RequestError(410, f"the cluster does not have these variables of {name}")
        return reply({"variables": dict(values)})

    async def _set_variables(self, request: Request) -> HttpResponse:
        """Store variables under an ID, for a unit file that is about to name it."""
        name, variables_id = request.names
        values = request.json().get("variables")
        check_name(name)
        if not variables.ID.fullmatch(variables_id):
            raise RequestError(400, "the ID must have 32 hexadecimal digits")
        if not (isinstance(values, dict) and all(isinstance(v, str) for v in values.values())):
            raise BodyError("variables must be an object of strings")
        try:
            variables.check(values)
        except ValueError as error:
            raise RequestError(400, str(error)) from None
        await self._require_support_for_variables(name)
        await self._cluster.put_variables(name, variables_id, values)
        return no_content()

    async def _require_support_for_variables(self, name: str) -> None:
        # A machine that reports no `version` cannot pass variables to a unit. It would stop the
        # present unit, and fail to run the new one, which may have to stay on that machine.
        scheduled = await self._cluster.unit(name)
        if not scheduled or not scheduled.machine:
            return
        for machine in await self._cluster.machines():
            if machine.id == scheduled.machine and not machine.version:
                message = f"{name} is on {machine.address}, whose release is too old for variables"
                raise RequestError(409, message, "update that machine first")

    async def _begin_update(self, request: Request) -> HttpResponse:
        """Request a rolling update of existing units. The scheduler carries it out later."""
        request.require_json()
        rows, timeout = schema.read_update(request.body)
        units = [unit(name, dump(options), desired) for name, options, desired in rows]
        parallel = schema.read_parallel(request.body)
        stored = {scheduled.unit.name: scheduled.unit for scheduled in await self._cluster.units()}
        for new in units:
            if new.name not in stored:
                raise RequestError(409, f"unit {new.name} does not exist", "submit it instead")
        for new in units:
            await self._launch_wants(new)
        update = Update.requested(units, stored, timeout, parallel)
        return reply(schema.update_json(await self._cluster.update(update)), 202)

    async def _preview_update(self, request: Request) -> HttpResponse:
        """List the units that a rolling update would interrupt."""
        request.require_json()
        rows, _ = schema.read_update(request.body)
        units = (unit(name, dump(options), desired) for name, options, desired in rows)
        versions = tuple(UnitUpdate(new.name, Version(new.contents, new.desired)) for new in units)
        return reply({"interruptions": await self._cluster.interruptions(Update("", versions))})

    async def _list_updates(self, request: Request) -> HttpResponse:
        """List the unfinished rolling updates."""
        updates = await self._cluster.unfinished_updates()
        return reply({"updates": [schema.update_json(update) for update in updates]})

    async def _get_update(self, request: Request) -> HttpResponse:
        """Show the progress of a rolling update."""
        update = await self._cluster.find_update(request.name)
        if update is None:
            raise RequestError(404, "update does not exist")
        return reply(schema.update_json(update, await self._cluster.obstacle()))

    async def _launch_wants(self, first: Unit) -> None:
        """When `first` is launched, also launch the submitted units in its transitive `Wants=`.

        If web wants app and app wants db, then db is launched first, and then app. The caller
        launches web. Templates, and units that have not been submitted, are skipped.
        """
        if first.desired is not JobState.LAUNCHED:
            return
        wanted: list[ScheduledUnit] = []
        seen = {first.name}
        units = [first]
        for current in units:  # Breadth-first search: the list grows during iteration.
            for name in wants(current):
                scheduled = None if name in seen else await self._cluster.unit(name)
                seen.add(name)
                if scheduled is not None and not check_name(name).is_template:
                    wanted.append(scheduled)
                    units.append(scheduled.unit)
        for scheduled in reversed(wanted):
            if scheduled.unit.desired is not JobState.LAUNCHED:
                await self._cluster.set_desired(scheduled.unit.name, JobState.LAUNCHED, scheduled)

    async def _delete_unit(self, request: Request) -> HttpResponse:
        """Stop a unit, and remove it from the cluster."""
        name = request.name
        await self._require_unit(name)
        await self._cluster.destroy(name)
        return no_content()

    async def _restart_unit(self, request: Request) -> HttpResponse:
        """Restart a unit on every machine that runs it."""
        name = request.name
        request.require_json()
        if (await self._require_unit(name)).unit.desired is not JobState.LAUNCHED:
            raise RequestError(409, "unit is not started")
        await self._cluster.restart(name)
        return reply({"restarted": (await self._require_unit(name)).unit.restarted})

    async def _revive_unit(self, request: Request) -> HttpResponse:
        """Start a launched unit again on the machines where it has failed or ended."""
        name = request.name
        request.require_json()
        if (await self._require_unit(name)).unit.desired is not JobState.LAUNCHED:
            raise RequestError(409, "unit is not started")
        await self._cluster.revive(name)
        return no_content()

    async def _stop_unit(self, request: Request) -> HttpResponse:
        """Stop a unit, and leave it loaded."""
        name = request.name
        request.require_json()
        if (await self._require_unit(name)).unit.desired is JobState.INACTIVE:
            raise RequestError(409, "unit is not loaded")
        await self._cluster.stop(name)
        return no_content()

    async def _explain_unit(self, request: Request) -> HttpResponse:
        """Explain why a unit is not scheduled or does not run."""
        name = request.name
        cluster = self._cluster
        scheduled = await self._cluster.unit(name)
        reported = list(causes.reasons(name, await cluster.states(name), await cluster.machines()))
        if scheduled is None:
            if not reported:
                raise RequestError(404, "unit does not exist")
            return reply({"reasons": [f"{name} is not in the registry", *reported]})
        body: Json = {"reasons": [*await cluster.explain(name), *reported]}
        if scheduled.unit.requirements.is_global:
            body["machineIDs"] = sorted(await cluster.global_targets(name))
        return reply(body)

    async def _show_move(self, request: Request) -> HttpResponse:
        """Tell whether the scheduler is moving a unit."""
        moving = await self._cluster.is_moving(request.name)
        obstacle = await self._cluster.obstacle() if moving else ""
        return reply({"moving": moving} | ({"obstacle": obstacle} if obstacle else {}))

    async def _show_journal(self, request: Request) -> HttpResponse:
        """Return lines of a unit's journal, from its machine."""
        lines = request.parameter("lines")
        output = request.parameter("output")
        after = request.parameter("after")
        if lines and not lines.isdecimal():
            raise BodyError("lines must be a number")
        if output and output not in OUTPUTS:
            raise BodyError(f"output must be one of {', '.join(OUTPUTS)}")
        query = UnitQuery(request.name, int(lines or _DEFAULT_LINES), output or OUTPUTS[0], after)
        return await self._query_machine(request, query)

    async def _show_status(self, request: Request) -> HttpResponse:
        """Return a unit's status in systemd, from its machine."""
        return await self._query_machine(request, UnitQuery(request.name))

    async def _query_machine(self, request: Request, query: UnitQuery) -> HttpResponse:
        """Relay a request for a unit's journal or status to a machine that has the unit.

        That is the machine in the parameter `machineID`, or else the one that the unit is scheduled
        to. A global unit runs on many machines, so it needs the parameter. The response's header
        `fleet-note` has the journal's cursor, or the exit status of `systemctl status`.
        """
        name = query.unit
        machine = request.parameter("machineID")
        scheduled = await self._require_unit(name)
        target = machine or scheduled.machine
        # If the caller is a worker machine, it may ask only about itself.
        request.caller.require_own(target, "read the journal of")
        states = await self._cluster.states(name)
        machine_ids = [state.machine for state in states]
        for state in states:
            # If the machine has a local unit of the same name, it refuses fleet's. The journal and
            # the status would then be those of the local unit.
            has_local_unit = state.outcome is Outcome.REFUSED and state.load == "error"
            if has_local_unit and state.machine == target:
                raise RequestError(409, state.cause)
        if target not in machine_ids:
            hint = (
                f"set machineID to one of {', '.join(sorted(machine_ids))}"
                if machine_ids
                else "start it"
            )
            raise RequestError(409, f"unit is not on {machine or 'a single machine'} ({hint})")
        result = await self._cluster.query_machine(target, query)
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

    async def _list_states(self, request: Request) -> HttpResponse:
        """List the units' states in systemd, optionally by `machineID` or `unitName`."""
        machine = request.parameter("machineID")
        unit_name = request.parameter("unitName")
        states = [
            state
            for state in await self._cluster.states(unit_name)
            if machine in ("", state.machine)
        ]
        states.sort(key=lambda state: (state.name, state.machine))
        return page(request, "states", states, schema.state_json)

    async def _get_state(self, request: Request) -> HttpResponse:
        """Return one state of a unit. Of several, return that of the lowest machine ID."""
        states = await self._cluster.states(request.name)
        if not states:
            raise RequestError(404, "unit state does not exist")
        return reply(schema.state_json(min(states, key=lambda state: state.machine)))
