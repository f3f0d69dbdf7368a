"""What is left on a drained machine, for clusters whose members report no progress of a drain.

A machine drains itself before it updates or rolls back, whatever release the members run. The last
base that needs this module is 2027-01-03.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from services.fleet.client import verdicts
from services.fleet.client.api import Json
from services.fleet.client.units import is_global
from services.fleet.goals import Progress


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
