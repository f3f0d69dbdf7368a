"""`fleetctl drain`, which states the goal and shows how the engine gets on with it.

A *cordoned* machine gets no new units. A drain cordons a machine, and moves its units away.
Time is counted in *attempts* of two seconds, the unit of `--block-attempts`.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable

from services.fleet.client import waiting
from services.fleet.client.api import Client, Json
from services.fleet.client.drain import MachineDrain
from services.fleet.client.errors import FleetError
from services.fleet.client.units import desired, machine_label_for, requirements_of
from services.fleet.client.verdicts import ExpectedState, is_up
from services.fleet.ctl.flags import Arguments, wait_of
from services.fleet.ctl.maintenance import interruption_warning, machines_of
from services.fleet.goals import STAYS_WITH_DATA
from services.fleet.model import Data

_PLACEMENT_ATTEMPTS = 60
"""A drain fails if a unit that has stopped has no machine after this many attempts."""
_QUIET_ATTEMPTS = 5
"""After this many attempts without progress, a drain says what it is waiting for."""


def drain(client: Client, flags: Arguments) -> int:
    """Cordon machines, and wait until their units are up elsewhere and no copy is left."""
    machines = machines_of(client, flags)
    # Cordon the later machines now, so that the first drain moves no units onto them.
    for machine_id, _ in machines[1:]:
        client.cordon(machine_id)
    results = [_Display(client, flags, *machine).run() for machine in machines]
    return 0 if all(results) else 1


class _Display:
    """The drain of one machine, as the user sees it. Each message is printed once."""

    def __init__(self, client: Client, flags: Arguments, machine_id: str, label: str) -> None:
        self._client = client
        self._flags = flags
        self._machine_id = machine_id
        self._label = label
        self._shown: set[str] = set()
        self._leaving = {u["name"]: u for u in client.units() if u.get("machineID") == machine_id}
        """The units that were on the machine at the start. `_follow` removes those that arrive."""
        states = client.cache.states(self._leaving)
        self._were_up = {name for name, copies in states.items() if any(map(is_up, copies))}
        self._with_data = {
            name
            for name, unit in self._leaving.items()
            if requirements_of(unit).data is Data.LOCAL
            or any(state.has_volumes for state in states[name])
        }
        self._restarted: list[str] = []
        """The units that were up and have moved. At the end, the drain waits for them to be up."""

    def run(self) -> bool:
        """Return whether nothing is left that should have moved. Raises FleetError."""
        flags = self._flags
        keeps_data = flags.keep_single_writers or not flags.force
        request = {"force": flags.force, "keepSingleWriters": keeps_data}
        # Warn before the drain begins, of the units that the server expects to take down.
        expected = self._client.preview(f"machines/{self._machine_id}/preview-drain", request)
        self._warn_of_interruptions(expected)
        self._warn_of_data(expected)
        goal = MachineDrain(
            self._client, self._machine_id, force=flags.force, keep_single_writers=keeps_data
        )
        self._announce(goal)
        moving = self._leaving.keys() - {unit["name"] for unit in goal.staying}
        self._warn_of_data(moving)
        if flags.no_block:
            print(f"Triggered drain of machine {self._label}")
        else:
            self._follow(goal)
            self._require_up()
        staying = goal.staying
        # Units that stay with their data are expected. Any other that stays fails the drain.
        if any(not unit["reason"].endswith(STAYS_WITH_DATA) for unit in staying):
            hint = "remove the causes above and try again, or pass --force to stop these units"
            if any(unit["reason"].endswith(STAYS_WITH_DATA) for unit in staying):
                hint = (
                    "remove the causes above and try again, or pass --force --keep-single-writers"
                    " to stop the units without data; --force alone also starts the others"
                    " elsewhere, without their data"
                )
            self._warn(f"Machine {self._label} is cordoned, but not drained\nhint: {hint}")
            return False
        if not flags.no_block:
            left = "global units and units with local data" if staying else "global units"
            print(f"Machine {self._label} drained and cordoned; only {left} remain")
        return True

    def _follow(self, goal: MachineDrain) -> None:
        """Wait until every unit that can move has left, and is up again if it was up before."""
        deadline = waiting.Deadline(self._client, wait_of(self._flags))
        progress_at = 0.0
        while True:
            still_here = {unit["name"] for unit in goal.units}
            progress_at = self._drop_arrived(still_here, deadline, progress_at)
            pending = [unit["name"] for unit in goal.under_way]
            pending += [name for name in self._leaving if name not in still_here]
            if not pending:
                break
            if deadline.attempts >= progress_at + _QUIET_ATTEMPTS:
                self._say_why(goal.under_way)
            if not deadline.pause():
                self._say_why(goal.under_way)
                raise _timed_out(pending)
            goal.refresh()
            self._announce(goal)
        goals = dict.fromkeys(self._restarted, ExpectedState())
        self._client.cache.invalidate()
        waiting.for_goals(self._client, wait_of(self._flags), goals)

    def _drop_arrived(
        self, still_here: Collection[str], deadline: waiting.Deadline, progress_at: float
    ) -> float:
        """Forget the units that have arrived, and return the attempt of the last progress."""
        for name in [name for name in self._leaving if name not in still_here]:
            if self._has_arrived(name, deadline.attempts - progress_at):
                del self._leaving[name]
                progress_at = deadline.attempts
        return progress_at

    def _has_arrived(self, name: str, attempts: float) -> bool:
        """Return whether the drain can stop waiting for a unit that has left this machine.

        That is so if the unit has another machine, is destroyed or inactive, or has finished.
        `attempts` is the time since the drain last made progress. With `--force`, a unit without a
        machine is waited for only one attempt. Otherwise this raises FleetError after
        `_PLACEMENT_ATTEMPTS`.
        """
        unit = self._client.unit(name)
        if unit is None or desired(unit) == "inactive":
            return True
        where = unit.get("machineID", "")
        if where not in ("", self._machine_id):
            print(f"Unit {name} moved to {machine_label_for(self._client, where)}", flush=True)
            if desired(unit) == "launched" and name in self._were_up:
                self._restarted.append(name)
            return True
        if self._flags.force and attempts >= 1:
            print(f"Unit {name} is stopped, and waits for a machine", flush=True)
            return True
        if attempts >= _PLACEMENT_ATTEMPTS:
            message = f"Unit {name} has left its machine, but no other machine takes it"
            raise FleetError(message, command=f"fleetctl explain {name}")
        return bool(unit.get("finished"))

    def _require_up(self) -> None:
        """Raise FleetError if the machine is down, because its units may then still be running."""
        if all(machine["id"] != self._machine_id for machine in self._client.machines()):
            message = f"Machine {self._label} has gone down, so its units may still run there"
            hint = "it stays cordoned, and its units start elsewhere unless they have local data"
            raise FleetError(message, hint)

    def _announce(self, goal: MachineDrain) -> None:
        if goal.staying:  # All units of a machine that is down are reported as staying.
            self._require_up()
        for unit in goal.staying:
            self._warn(f"Unit {unit['name']} stays on {self._label}: {unit['reason']}")
        self._warn_of_interruptions(goal.interruptions)

    def _warn_of_interruptions(self, reasons: Json) -> None:
        for name, reason in reasons.items():
            self._warn(interruption_warning(name, reason))

    def _warn_of_data(self, moving: Collection[str]) -> None:
        for name in sorted(self._with_data.intersection(moving)):
            self._warn(f"WARNING: {name} moves without its data, which stays on {self._label}")

    def _say_why(self, units: Iterable[Json]) -> None:
        for unit in units:
            self._warn(f"Unit {unit['name']} is still on {self._label}: {unit['reason']}")

    def _warn(self, message: str) -> None:
        if message not in self._shown:
            self._shown.add(message)
            print(message, file=sys.stderr)


def _timed_out(pending: list[str]) -> FleetError:
    others = f" and {len(pending) - 1} more" if len(pending) > 1 else ""
    return FleetError(f"timed out while waiting for {pending[0]}{others}")
