"""The unit lifecycle commands: submit, load, start, stop, unload, destroy and restart."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence

from services.fleet.client import lifecycle, verdicts, waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import FleetError
from services.fleet.client.submission import STATES, Outcome
from services.fleet.client.units import (
    desired,
    find,
    is_global,
    is_pattern,
    matches,
)
from services.fleet.ctl import unit_sources
from services.fleet.ctl.flags import Arguments, UsageError, wait_of
from services.fleet.unit import from_argument


def submit(client: Client, flags: Arguments) -> int:
    """Upload units without scheduling them."""
    if _warn_if_empty(flags.args):
        return 0
    unit_sources.submit(client, flags, "submit")
    return 0


def load(client: Client, flags: Arguments) -> int:
    """Schedule units without starting them."""
    return _activate(client, flags, "load")


def start(client: Client, flags: Arguments) -> int:
    """Schedule and start units, submitting them first if necessary."""
    return _activate(client, flags, "start")


def stop(client: Client, flags: Arguments) -> int:
    """Stop units, but keep them loaded on their machines."""
    units = _find_or_warn(client, flags.args)
    if units is None:
        return 0
    units = _active_or_named(units, flags.args)
    # An inactive unit that is named is an error, but the units before it are stopped first. If the
    # units are a, b and c, and b is inactive, then a is stopped and c is left alone.
    states = list(map(desired, units))
    first_inactive = states.index("inactive") if "inactive" in states else len(units)
    launched = [unit for unit in units[:first_inactive] if desired(unit) == "launched"]
    loaded = [unit for unit in units[:first_inactive] if desired(unit) == "loaded"]
    # A timer, a socket or another unit may have started a unit that is only loaded.
    reported = client.cache.states([unit["name"] for unit in loaded])
    running = [unit for unit in loaded if any(map(verdicts.is_running, reported[unit["name"]]))]
    lifecycle.set_desired(client, launched, "loaded")
    _stop_loaded(client, loaded, running)
    if first_inactive < len(units):
        raise FleetError(f"Unable to stop unit {units[first_inactive]['name']} in state inactive")
    # A non-global unit without a machine runs nowhere, so there is nothing to wait for.
    stopping = [unit for unit in launched if unit.get("machineID") or is_global(unit)]
    lifecycle.await_stopped(
        client, wait_of(flags), [*stopping, *running], verb="stop", state="loaded", done="stopped"
    )
    return 0


def unload(client: Client, flags: Arguments) -> int:
    """Stop and unschedule units."""
    units = _find_or_warn(client, flags.args)
    if units is None:
        return 0
    scheduled = [unit for unit in units if unit.get("desiredState", "inactive") != "inactive"]
    lifecycle.set_desired(client, scheduled, "inactive")
    lifecycle.await_stopped(
        client, wait_of(flags), scheduled, verb="unload", state="inactive", done="unloaded"
    )
    return 0


def destroy(client: Client, flags: Arguments) -> int:
    """Stop units and remove them from the cluster."""
    units = _find_or_warn(client, flags.args, templates=True)
    if units is None:
        return 0
    errors = lifecycle.destroy(client, [unit["name"] for unit in units], wait_of(flags))
    return 1 if errors else 0


def restart(client: Client, flags: Arguments) -> int:
    """Restart units on their current machines."""
    if _warn_if_empty(flags.args):
        return 0
    unit_sources.submit(client, flags, "submit")
    named = set(map(from_argument, flags.args))
    status = 0
    # As in `stop`, an inactive unit is ignored if only a glob selects it.
    found = find(client, flags.args)
    units = [unit for unit in found if desired(unit) != "inactive" or unit["name"] in named]
    if not units:
        raise FleetError("Units not found in registry")
    for unit in units:
        if desired(unit) == "inactive" or unit.get("currentState", "inactive") == "inactive":
            print(f"Unable to restart unit {unit['name']} in state inactive", file=sys.stderr)
            if desired(unit) != "inactive":
                waiting.explain(client, unit["name"])
            status = 1
        else:
            lifecycle.restart_one(client, wait_of(flags), unit)
    return status


def _active_or_named(units: Sequence[Json], args: Sequence[str]) -> list[Json]:
    """Leave out the inactive units that only a glob selects."""
    named = set(map(from_argument, args))
    return [unit for unit in units if desired(unit) != "inactive" or unit["name"] in named]


def _stop_loaded(client: Client, loaded: Sequence[Json], running: Sequence[Json]) -> None:
    for unit in loaded:
        if not client.act(unit["name"], "stop") and unit in running:
            raise FleetError(
                f"Unable to stop unit {unit['name']}, which fleet did not start",
                "fleet 1.0 cannot do that: unload the unit instead",
            )


def _warn_if_empty(args: Sequence[str]) -> bool:
    if not args:
        print("No units given", file=sys.stderr)
    return not args


def _find_or_warn(
    client: Client, args: Sequence[str], templates: bool = False
) -> list[Json] | None:
    """Return the units that the arguments select, or None after a warning if there are none.

    If etcd is emptied or restored from a backup, machines go on running their units, and list them
    as `kept` until an operator runs `fleetctl recover`. Selecting such a unit raises FleetError.
    """
    if _warn_if_empty(args):
        return None
    units = find(client, args, templates)
    machines = client.machines_by_id.values()
    kept = [name for machine in machines for name in machine.get("kept", ())]
    selected = [name for name in kept if any(_selects(argument, name) for argument in args)]
    waiting.check_not_kept(machines, selected)
    if not units:
        print("Units not found in registry", file=sys.stderr)
    return units or None


def _selects(argument: str, name: str) -> bool:
    return matches(name, argument) if is_pattern(argument) else from_argument(argument) == name


def _activate(client: Client, flags: Arguments, command: str) -> int:
    if not _warn_if_empty(flags.args):
        awaits_update = flags.replace and not flags.no_block
        if wait_of(flags).parallel != 1 and not flags.replace:
            raise UsageError("--parallel needs --replace")
        before = find(client, flags.args) if awaits_update else []
        outcomes = unit_sources.submit(client, flags, command)
        units = find(client, flags.args)
        if Outcome.REPLACED in outcomes.values() and awaits_update:
            outcomes |= _overruled(before, units, outcomes)
        if awaits_update and len(units) > 1:
            outcomes |= _left_waiting(client, units, outcomes, STATES[command])
        lifecycle.activate(client, units, outcomes, command, wait_of(flags))
    return 0


def _overruled(
    before: Sequence[Json], units: Sequence[Json], outcomes: Mapping[str, Outcome]
) -> dict[str, Outcome]:
    """Return the units that another command has created, started or stopped during an update.

    They get the outcome `REPLACED`, which makes `lifecycle.activate` skip them.
    """
    expected = dict.fromkeys(outcomes, "inactive")  # The state of a unit that was just submitted.
    expected |= {unit["name"]: desired(unit) for unit in before}
    changed = (unit["name"] for unit in units if desired(unit) != expected.get(unit["name"]))
    return dict.fromkeys(changed, Outcome.REPLACED)


def _left_waiting(
    client: Client, units: Sequence[Json], outcomes: Mapping[str, Outcome], state: str
) -> dict[str, Outcome]:
    """Return the units that a repeated `--replace` of several units must not wait for.

    For example, an earlier `start --replace 'web@*'` gave `web@3` the new unit file, but no machine
    fits `web@3`. The command would now wait for it in vain. Such a unit gets the outcome
    `REPLACED`, which makes `lifecycle.activate` skip it.
    """
    skipped = {}
    for unit in units:
        is_current = unit["name"] not in outcomes and desired(unit) == state
        if is_current and waiting.runs_nowhere(client, unit):
            print(f"Unit {unit['name']} goes on waiting for a machine", file=sys.stderr)
            skipped[unit["name"]] = Outcome.REPLACED
    return skipped
