"""The causes that the API gives for a unit that is not running normally.

The agent on the unit's machine writes the cause into the state that it reports. `fleetctl` and the
dashboard show that text unchanged.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from services.fleet.engine.failures import cause
from services.fleet.engine.state import SHORT_ID_LENGTH
from services.fleet.model import FleetMachine
from services.fleet.unit_state import UnitState


def reasons(
    name: str, states: Iterable[UnitState], machines: Iterable[FleetMachine]
) -> Iterator[str]:
    """Yield what the machines say about a unit, as opposed to what the scheduler says.

    An example is "failed on 113f16a7: it ran out of memory". `machine.kept` has the units that a
    machine keeps running although the registry disagrees, as after a restore from a backup.
    """
    for state in sorted(states, key=lambda state: state.machine):
        if text := cause(state):
            yield f"{state.active} on {state.machine[:SHORT_ID_LENGTH]}: {text}"
    for machine in machines:
        if name in machine.kept:
            yield (
                f"{machine.id[:SHORT_ID_LENGTH]} keeps its own copy, because the registry is new or"
                " was restored: see `fleetctl recover`"
            )
