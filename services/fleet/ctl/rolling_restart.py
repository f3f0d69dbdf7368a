"""`fleetctl rolling-restart`, which restarts units in place, one at a time.

Units that are down go first, because a restart may bring them back. If one of them fails again, the
command continues, but skips the last healthy instance of that template, which might fail in the
same way. The failure of a unit that was up ends the command.

For example, `web@1` and `web@2` are up, and `web@3` is down. If `web@3` fails again, `web@1` is
still restarted, because `web@2` serves meanwhile. Without `web@2`, `web@1` would be skipped.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

from services.fleet.client import waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import FleetError
from services.fleet.client.lifecycle import restart_one
from services.fleet.client.units import desired, find, is_global, is_meant_to_end
from services.fleet.client.verdicts import is_up
from services.fleet.ctl.flags import Arguments, wait_of
from services.fleet.unit import Name, from_argument


def rolling_restart(client: Client, flags: Arguments) -> int:
    """Restart units one at a time, and wait for each to be healthy before the next."""
    units = _select(client, flags.args)
    names = [unit["name"] for unit in client.units()]
    down = {unit["name"] for unit in units if not _is_any_up(client, [unit["name"]])}
    failures: dict[str, FleetError] = {}
    restarted = 0
    for unit in sorted(units, key=lambda unit: unit["name"] not in down):
        name = unit["name"]
        if not _may_restart(client, unit, _siblings(name, names), failed=set(failures)):
            continue
        try:
            restart_one(client, wait_of(flags), unit, rolling=True)
            restarted += 1
        except FleetError as error:
            failures[name] = error
            if name not in down:
                break
    if not failures:
        return 0
    skipped = len(units) - restarted - len(failures)
    client.warn(f"{restarted} units were restarted, {skipped} were skipped")
    *earlier, last = failures.values()
    for failure in earlier:
        client.warn(failure.message)
    raise last


def _select(client: Client, arguments: Sequence[str]) -> list[Json]:
    """Return the launched units that the arguments name, and that have a machine."""
    if not arguments:
        raise FleetError("No units given")
    # A template such as `web@.service` becomes the glob `web@*.service`.
    patterns = [from_argument(argument).replace("@.", "@*.") for argument in arguments]
    units = [unit for unit in find(client, patterns) if desired(unit) == "launched"]
    if not units:
        raise FleetError("None of these units is launched", command="fleetctl list-units")
    for unit in [unit for unit in units if waiting.runs_nowhere(client, unit)]:
        print(f"Unit {unit['name']} runs on no machine, and is passed over", file=sys.stderr)
        waiting.explain(client, unit["name"])
        units.remove(unit)
    if not units:
        raise FleetError("None of these units runs on a machine", command="fleetctl list-units")
    return units


def _siblings(name: str, names: Sequence[str]) -> list[str]:
    """Return the other instances of a unit's template."""
    template = Name(name).template
    return [
        other for other in names if template and other != name and Name(other).template == template
    ]


def _may_restart(client: Client, unit: Json, siblings: Sequence[str], failed: set[str]) -> bool:
    """Warn if a unit is the last healthy copy, and return False if a sibling has `failed` too."""
    if not _is_last_healthy_copy(client, unit, siblings):
        return True
    if failed.intersection(siblings):
        client.warn(f"Unit {unit['name']} is the last healthy instance, and is not restarted")
        return False
    reason = "it is global" if is_global(unit) else "no other instance is healthy"
    client.warn(f"WARNING: {unit['name']} is down while it restarts: {reason}")
    return True


def _is_last_healthy_copy(client: Client, unit: Json, siblings: Sequence[str]) -> bool:
    """Return whether a restart would interrupt a service, because no sibling is up.

    A unit that serves nothing, such as a timer or a job that runs once, gives False.
    """
    is_service = unit["name"].endswith((".service", ".socket")) and not is_meant_to_end(unit)
    return is_service and _is_any_up(client, [unit["name"]]) and not _is_any_up(client, siblings)


def _is_any_up(client: Client, names: Sequence[str]) -> bool:
    return any(is_up(state) for states in client.cache.states(names).values() for state in states)
