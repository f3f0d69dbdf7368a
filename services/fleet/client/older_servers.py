"""Updates and drains for clusters whose scheduler cannot carry them out, such as fleet 1.0's.

Such a cluster replaces a unit at once, and reports no progress of a drain. So `remaining` works out
from the lists of units and states what is left on a drained machine. And `replace` takes the steps
of a rolling update in the client:

1. The units are replaced one at a time, and each has to come up before the next. Instances that are
   down go after the others, and inactive units go last.
2. A unit that fails gets its previous version back, and the remaining units are skipped. The units
   that were replaced before it keep the new version.
3. There is one exception to that. If an instance was down before, and the new version is already up
   in another instance, the new version is probably not at fault. The instance keeps it even if it
   fails. The update continues, and raises the error at its end.

For example, if the new version works in `web@1` and fails in `web@2`, then `web@1` keeps it,
`web@2` is rolled back, and `web@3` is not touched. If `web@2` was down before the update, it goes
after `web@3` instead, and all three keep the new version.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from services.fleet.client import verdicts, waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.units import (
    desired,
    is_global,
    is_meant_to_end,
    options,
    options_json,
    unit_contents,
)
from services.fleet.client.waiting import Wait
from services.fleet.goals import Progress

_ROLLBACK_ATTEMPTS = 60
"""How long to wait for the previous version after a rollback, unless the user has set a limit."""


class _StillDownError(FleetError):
    """An instance is down with its new unit file, as it was with the old one."""


def remaining(
    machine: str, units: Iterable[Json], states: Iterable[Json], staying: Sequence[Json]
) -> list[Json]:
    """Return the units that have a copy on a drained machine, as a drain's report lists them.

    `staying` has the units that the server has said cannot move. Any other unit that is still on
    the machine is moving, unless its new copy on another machine has failed. Global units are left
    out.
    """
    by_name = {unit["name"]: unit for unit in units}
    found = {row["name"]: row | {"progress": Progress.STAYING} for row in staying}
    here = {name for name, unit in by_name.items() if unit.get("machineID") == machine}
    by_copy = {(state["name"], state.get("machineID")): state for state in states}
    here.update(name for name, where in by_copy if where == machine)
    for name in sorted(here - found.keys()):
        unit = by_name.get(name, {"name": name})
        if is_global(unit):
            continue
        holder = unit.get("machineID", machine)  # The machine to which the unit is scheduled now.
        new_copy = by_copy.get((name, holder), {}) if holder != machine else {}
        if verdicts.judge(new_copy, verdicts.ExpectedState(), 0.0).is_failure:
            progress, reason = Progress.STAYING, f"its new copy on {holder[:8]} is not up"
        else:
            progress, reason = Progress.MOVING, "it has not stopped yet"
        found[name] = {"name": name, "progress": progress, "reason": reason}
    return list(found.values())


def replace(client: Client, old: Sequence[Json], new: Sequence[Json], wait: Wait) -> None:
    """Replace units one at a time, and roll back the one that fails. Raises FleetError."""
    down = _instances_that_are_down(client, old)

    def rank(pair: tuple[Json, Json]) -> tuple[bool, bool]:
        _, unit = pair
        return desired(unit) == "inactive", unit["name"] in down

    failures: list[FleetError] = []
    working_files: set[str] = set()
    """The new unit files that are up on some machine."""
    for done, (before, unit) in enumerate(sorted(zip(old, new, strict=True), key=rank)):
        keep = unit["name"] in down and unit_contents(unit) in working_files
        try:
            if _replace(client, wait, before, unit, keep=keep):
                working_files.add(unit_contents(unit))
        except _StillDownError as error:
            failures.append(error)
        except FleetError:
            if len(new) > 1:
                client.warn(f"{done} units were changed, {len(new) - done - 1} were skipped")
            raise
    for failure in failures[:-1]:
        client.warn(failure.message)
    if failures:
        raise failures[-1]


def _instances_that_are_down(client: Client, units: Sequence[Json]) -> Collection[str]:
    """Return the names of those template instances among `units` that are up on no machine."""
    states = client.cache.states([unit["name"] for unit in units if "@" in unit["name"]])
    return {name for name, found in states.items() if not any(map(verdicts.is_up, found))}


def _send(client: Client, unit: Json) -> None:
    try:
        client.set_unit(unit["name"], options=unit["options"], desiredState=desired(unit))
    except ApiError as error:
        message = f"Error creating units: failed creating unit {unit['name']}: {error.message}"
        raise FleetError(message, error.hint) from error


def _replace(client: Client, wait: Wait, old: Json, new: Json, keep: bool) -> bool:
    """Replace a unit, and return whether the new version is known to be up.

    If the new version fails, it is rolled back, unless the caller wants to `keep` it.
    """
    name, state = new["name"], desired(new)
    if state == "inactive":
        _send(client, new)
        waiting.for_current(client, wait, [name], state)
        return False
    old_states = client.cache.states([name])[name]
    was_up = any(map(verdicts.is_up, old_states)) and old.get("desiredState") == "launched"
    was_waiting = waiting.runs_nowhere(client, old)
    _send(client, new)
    if not wait.block:  # The user does not want to wait for the result.
        return False
    client.cache.subscribe()
    # The states of the old version do not count: `digest` is the hash of the new unit file, and
    # `before` has the old start times. With `strict`, one automatic restart is a failure. With
    # `must_stay_up`, so is a successful exit, unless the unit is a job that is meant to end.
    goal = verdicts.ExpectedState(
        launched=state == "launched",
        is_global=is_global(new),
        before=waiting.start_times([row for row in old_states if row.get("hash") != _digest(new)]),
        digest=_digest(new),
        strict=True,
        must_stay_up=was_up and not is_meant_to_end(new),
    )
    try:
        waiting.for_goals(client, wait, {name: goal})
        waiting.for_current(client, wait, [name], state)
    except FleetError as error:
        # No machine could run the old version either, so the new version is not at fault.
        if was_waiting and isinstance(error, waiting.NoMachineError):
            client.warn(f"{error.message}\nUnit {name} has the new unit file, and goes on waiting")
            return False
        if keep:
            message = f"{error.message}: it was down before, and keeps the new unit file"
            raise _StillDownError(message, error.advice, command=error.command) from error
        message = f"{error.message}: {_roll_back(client, wait, old, was_up)}"
        raise FleetError(message, error.advice, command=error.command) from error
    return True


def _roll_back(client: Client, wait: Wait, old: Json, was_up: bool) -> str:
    """Restore the previous version of a unit, and describe the result."""
    name = old["name"]
    if client.unit(name) is None:  # Someone has destroyed it meanwhile.
        return "nothing was rolled back"
    # Launching the previous version of a finished job would run it again.
    desired = "loaded" if old.get("finished") else old.get("desiredState", "inactive")
    client.set_unit(name, options=options_json(options(old)), desiredState=desired)
    if was_up:
        goal = verdicts.ExpectedState(is_global=is_global(old), digest=_digest(old))
        limit = Wait(max(wait.attempts, 0) or _ROLLBACK_ATTEMPTS)
        try:
            waiting.for_goals(client, limit, {name: goal})
        except FleetError as error:
            return f"restored the previous version of {name}, but it is not up: {error.message}"
    return f"rolled back to the previous version of {name}"


def _digest(unit: Json) -> str:
    from hashlib import sha1  # Imported late because it is slow to load.

    return sha1(unit_contents(unit).encode(), usedforsecurity=False).hexdigest()
