"""Ask the cluster for a rolling update of units, and show its progress.

The scheduler carries the update out, and rolls it back if a unit fails, even if the client has
gone. A command calls `announce` to warn of interruptions, `begin` to request the update, and then
`follow` to wait for the result.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence

from services.fleet.client import waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError, too_old
from services.fleet.client.units import machine_label_for
from services.fleet.client.waiting import Wait
from services.fleet.goals import Phase

_CHANGED = (Phase.UPDATED, Phase.UNSCHEDULED, Phase.STILL_DOWN)
"""The phases in which a unit has ended up with the new version."""
_POLL_S = 0.1
_GOES_ON = "The update goes on without this command, and is rolled back if it fails"


def unsettled_units(client: Client) -> Collection[str]:
    """Return the units that an unfinished update may still replace or roll back.

    The stored version of such a unit is not final. For example, web.service has version 2 now, but
    may yet be rolled back to version 1. A command that wants version 2 must therefore request its
    own update, although the unit seems to need none. Call this before reading the unit, because
    otherwise a rollback could end unnoticed between the two calls.
    """
    try:
        updates = client.call("GET", "updates").get("updates", ())
    except ApiError as error:
        failure = too_old() if error.code == 404 else error
        raise failure from None
    return {unit["name"] for update in updates for unit in update["units"]}


def announce(client: Client, units: Sequence[Json]) -> Collection[str]:
    """Warn of the services that an update of units would interrupt, and return their names."""
    interruptions = client.preview("preview-update", {"units": units})
    for name, reason in interruptions.items():
        _warn_of_interruption(client, name, reason)
    return interruptions.keys()


def begin(client: Client, units: Sequence[Json], wait: Wait) -> Json:
    """Request an update of units, and return it."""
    request = {"units": units, "timeout": max(0, wait.attempts) * waiting.ATTEMPT_S}
    try:
        update = client.call("POST", "updates", request | {"parallel": wait.parallel})
    except ApiError as error:
        raise FleetError(f"Error replacing units: {error.message}", error.hint) from error
    if update.get("parallel", 1) != wait.parallel:
        client.warn("WARNING: this member of the cluster replaces only one instance at a time")
    return update


def follow(client: Client, update: Json, announced: Collection[str]) -> None:
    """Report the progress of an update until it has ended. Raises FleetError if it has failed.

    `announced` has the units whose interruption the user has already been warned of.
    """
    shown: dict[str, str] = {}
    leader = waiting.LeaderWatch()
    try:
        while True:
            _report_changes(client, update, shown, announced)
            if update.get("done"):
                break
            leader.check(update)  # It raises if no scheduler has been at work for long.
            time.sleep(_POLL_S)
            update = client.call("GET", f"updates/{update['id']}")
    except (KeyboardInterrupt, FleetError):
        client.warn(_GOES_ON)
        raise
    finally:
        client.cache.invalidate()
    _raise_failures(client, update["units"])


def _report_changes(
    client: Client, update: Json, shown: dict[str, str], announced: Collection[str]
) -> None:
    """Report each unit whose phase is not the one last `shown`, and record its new phase there."""
    for unit in update["units"]:
        name = unit["name"]
        if shown.get(name, Phase.WAITING) == unit["phase"]:
            continue
        is_first_change = name not in shown
        if is_first_change and name not in announced and unit.get("interruption"):
            _warn_of_interruption(client, name, unit["interruption"])
        _report(client, unit)
        shown[name] = unit["phase"]


def _warn_of_interruption(client: Client, name: str, reason: str) -> None:
    client.warn(f"WARNING: {name} is down while it is replaced: {reason}")


def _report(client: Client, unit: Json) -> None:
    name = unit["name"]
    if unit["phase"] == Phase.UPDATED and (stored := client.unit(name)):
        waiting.report_state(client, stored)
    elif unit["phase"] == Phase.OVERWRITTEN:
        client.warn(f"Unit {name} was destroyed or changed by another command, and is left alone")
    elif unit["phase"] == Phase.UNSCHEDULED:
        waiting.explain(client, name)
        client.warn(f"Unit {name} has the new unit file, and goes on waiting")


def _raise_failures(client: Client, units: Sequence[Json]) -> None:
    """If units have failed, say what became of the others, and raise the last failure.

    The earlier failures are printed as warnings.
    """
    errors = [_error(client, unit) for unit in units if unit.get("failure")]
    if not errors:
        return
    for unit in units:
        if not unit.get("failure") and unit["phase"] in (Phase.RESTORED, Phase.RESTORED_DOWN):
            client.warn(f"Unit {unit['name']} had been changed: {_result(client, unit)}")
    if skipped := sum(unit["phase"] == Phase.SKIPPED for unit in units):
        changed = sum(unit["phase"] in _CHANGED for unit in units)
        client.warn(f"{changed} units were changed, {skipped} were skipped")
    for error in errors[:-1]:
        client.warn(error.message)
    raise errors[-1]


def _error(client: Client, unit: Json) -> FleetError:
    name = unit["name"]
    failure = unit["failure"]
    command = f"fleetctl {'journal' if failure.get('hasRun') else 'explain'} {name}"
    message = f"{_describe(client, name, failure)}: {_result(client, unit)}"
    return FleetError(message, command=command)


def _describe(client: Client, name: str, failure: Json) -> str:
    text = f"Unit {name} {failure['what']}"
    if machine_id := failure.get("machineID"):
        text += f" on {machine_label_for(client, machine_id)}"
    # "it failed" is the cause that an agent gives if it knows no details.
    if failure.get("cause", "") not in ("", "it failed"):
        text += f": {failure['cause']}"
    return text


def _result(client: Client, unit: Json) -> str:
    name = unit["name"]
    match unit["phase"]:
        case Phase.RESTORED:
            return f"rolled back to the previous version of {name}"
        case Phase.RESTORED_DOWN:
            failure = _describe(client, name, unit["restoreFailure"])
            return f"restored the previous version of {name}, but it is not up: {failure}"
        case Phase.STILL_DOWN:
            return "it was down before, and keeps the new unit file"
    return "nothing was rolled back"
