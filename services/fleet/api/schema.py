"""The API's JSON encoding of units, machines, states and events. Empty fields are omitted."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any

from services.fleet.api.backend import Event, ScheduledUnit
from services.fleet.engine import failures
from services.fleet.goals import MAX_PARALLEL, DrainReport, Failure, Update
from services.fleet.model import FleetMachine, JobState, Option
from services.fleet.unit import parse
from services.fleet.unit_state import UnitState
from services.lib.errors import StrakeError

Json = dict[str, Any]

_MAX_TIMEOUT_S = 1e9


class BodyError(StrakeError):
    """An invalid request body or query parameter. The API responds with status 400."""


def _without_empty(**fields: object) -> Json:
    """Return the fields as a JSON object, without those that are empty, 0 or false."""
    return {name.rstrip("_"): value for name, value in fields.items() if value}


@lru_cache(4096)
def _options(text: str) -> Sequence[Json]:
    return [
        {"section": option.section, "name": option.name, "value": option.value}
        for option in parse(text)
    ]


def unit_json(scheduled: ScheduledUnit) -> Json:
    """Encode a unit. `restarted` and `finished` are extensions to fleet 1.0."""
    unit = scheduled.unit
    return _without_empty(
        name=unit.name,
        options=_options(unit.contents),
        desiredState=unit.desired,
        currentState=scheduled.current,
        machineID=scheduled.machine,
        restarted=unit.restarted,
        finished=unit.finished,
    )


def machine_json(machine: FleetMachine) -> Json:
    """Encode a machine. fleet 1.0 has only the first three fields. "room" is the capacity."""
    return _without_empty(
        id=machine.id,
        primaryIP=machine.address,
        metadata=dict(machine.metadata),
        cordoned=machine.cordoned,
        room=machine.capacity.to_json(),
        hostname=machine.hostname,
        diskFull=machine.disk_full,
        kept=machine.kept,
        version=machine.version,
    )


def state_json(state: UnitState) -> Json:
    """Encode a unit state, with a general cause if its machine has sent none."""
    cause = failures.cause(state)
    if cause != state.cause:
        state = replace(state, cause=cause)
    return state.to_api()


def drain_json(report: DrainReport, obstacle: str = "") -> Json:
    """Encode a drain's report. `obstacle` says why no scheduler is working on the drain."""
    units = [
        {"name": unit.name, "progress": unit.progress, "reason": unit.reason}
        for unit in report.units
    ]
    return _without_empty(
        id=report.request,
        units=units,
        interruptions=report.interruptions,
        obstacle=obstacle,
    )


def update_json(update: Update, obstacle: str = "") -> Json:
    """Encode the progress of an update, without its unit files."""
    units = [
        _without_empty(
            name=unit.name,
            phase=unit.phase,
            interruption=unit.interruption,
            failure=_failure_json(unit.failure),
            restoreFailure=_failure_json(unit.restore_failure),
        )
        for unit in update.units
    ]
    return _without_empty(
        id=update.id, units=units, done=update.done, parallel=update.parallel, obstacle=obstacle
    )


def _failure_json(failure: Failure | None) -> Json:
    if failure is None:
        return {}
    return _without_empty(
        what=failure.what, machineID=failure.machine, cause=failure.cause, hasRun=failure.has_run
    )


def event_json(event: Event) -> Json:
    """Encode an event. A deletion has no `unit`, `machine` or `state` field."""
    encoded: Json = {"kind": event.kind, "name": event.name}
    if event.machine:
        encoded["machineID"] = event.machine
    match event.value:
        case ScheduledUnit() as scheduled:
            encoded["unit"] = unit_json(scheduled)
        case FleetMachine() as machine:
            encoded["machine"] = machine_json(machine)
        case UnitState() as state:
            encoded["state"] = state_json(state)
    return encoded


def read_json(body: bytes) -> object:
    """Decode a JSON request body. Raises BodyError."""
    try:
        return json.loads(body)
    except (ValueError, RecursionError) as error:
        raise BodyError(f"unable to decode body: {error}") from error


def read_switch(body: bytes, name: str) -> bool:
    """Decode an optional boolean field of a request body, which may be empty. Raises BodyError."""
    decoded = read_json(body or b"{}")
    fields = _object(decoded or {}, "the body")
    value = fields.get(name.lower(), False)
    if not isinstance(value, bool):
        raise BodyError(f"unable to decode body: {name} is not true or false")
    return value


def read_metadata(body: bytes) -> dict[str, str]:
    """Decode the `metadata` of a request body. Raises BodyError."""
    metadata = _object(read_json(body), "the body").get("metadata")
    if not (
        isinstance(metadata, dict) and all(isinstance(value, str) for value in metadata.values())
    ):
        raise BodyError("unable to decode body: metadata is not an object of strings")
    return metadata


def read_recovery(body: bytes) -> tuple[list[str], bool]:
    """Decode the unit names of a recovery, and whether to discard them. Raises BodyError."""
    fields = _object(read_json(body), "the body")
    names = fields.get("units")
    action = _text(fields, "action")
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
        raise BodyError("unable to decode body: units is not a list of names")
    if action not in ("keep", "discard"):
        raise BodyError(f'invalid value "{action}" for action: expected keep or discard')
    return names, action == "discard"


def read_unit(body: bytes) -> tuple[str, tuple[Option, ...], JobState | None]:
    """Decode the name, options and desired state of a PUT. Each is optional. Raises BodyError."""
    return _unit(read_json(body))


def read_update(body: bytes) -> tuple[list[tuple[str, tuple[Option, ...], JobState]], float]:
    """Decode the units of an update, and its timeout in seconds. Raises BodyError."""
    fields = _object(read_json(body), "the body")
    rows = fields.get("units")
    timeout = fields.get("timeout", 0)
    if not (isinstance(rows, list) and rows):
        raise BodyError("unable to decode body: units is not a list of units")
    if not (isinstance(timeout, int | float) and 0 <= timeout <= _MAX_TIMEOUT_S):
        raise BodyError("unable to decode body: timeout is not a number of seconds")
    units = {}
    for name, options, desired in map(_unit, rows):
        if name in units or desired is None:
            raise BodyError(f'unit "{name}" must be listed once, with a desiredState')
        units[name] = name, options, desired
    return list(units.values()), timeout


def read_parallel(body: bytes) -> int:
    """Decode how many instances an update replaces at a time. Raises BodyError."""
    parallel = _object(read_json(body), "the body").get("parallel", 1)
    if not isinstance(parallel, int) or not 1 <= parallel <= MAX_PARALLEL:
        raise BodyError(f"parallel must be a number from 1 to {MAX_PARALLEL}")
    return parallel


def _unit(value: object) -> tuple[str, tuple[Option, ...], JobState | None]:
    fields = _object(value, "a unit")
    name = _text(fields, "name")
    desired = _text(fields, "desiredstate")
    rows = fields.get("options") or []
    if not isinstance(rows, list):
        raise BodyError("unable to decode body: options is not a list")
    options = tuple(_option(_object(row, "an option")) for row in rows)
    if desired and desired not in list(JobState):
        raise BodyError(
            f'invalid value "{desired}" for desiredState: expected one of {", ".join(JobState)}'
        )
    return name, options, JobState(desired) if desired else None


def _option(row: Mapping[str, object]) -> Option:
    return Option(_text(row, "section"), _text(row, "name"), _text(row, "value"))


def _object(value: object, what: str) -> Mapping[str, object]:
    """Return a JSON object with its keys in lowercase, because field names are case-insensitive."""
    if not isinstance(value, dict):
        raise BodyError(f"unable to decode body: {what} is not an object")
    return {str(name).lower(): field for name, field in value.items()}


def _text(fields: Mapping[str, object], name: str) -> str:
    value = fields.get(name)
    if value is not None and not isinstance(value, str):
        raise BodyError(f"unable to decode body: {name} is not a string")
    return value or ""
