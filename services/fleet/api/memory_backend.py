"""A fake in-memory cluster for tests and for trying out commands.

Each unit is placed on the eligible machine with the fewest units, and reaches its desired state
immediately. The `outcome` callback chooses the systemd state of a started unit.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from services.fleet.api.backend import (
    Event,
    MetadataChange,
    QueryResult,
    ScheduledUnit,
    UnitQuery,
)
from services.fleet.goals import (
    STAYS_WITH_DATA,
    DrainReport,
    Intent,
    Phase,
    PlannedMove,
    Progress,
    RemainingUnit,
    Update,
)
from services.fleet.model import Data, FleetMachine, JobState, Unit
from services.fleet.registry import goal_keys
from services.fleet.registry.members import MemberHealth
from services.fleet.unit import unit as parsed_unit
from services.fleet.unit_state import UnitState

_MAX_BACKLOG = 10_000
"""A subscriber with this many unread events is disconnected."""

Outcome = Callable[[Unit], tuple[str, str]]
"""Returns the systemd active state and sub state for a started unit."""


def running(unit: Unit) -> tuple[str, str]:
    """Report every started unit as active and running. This is the default `Outcome`."""
    return "active", "running"


class MemoryBackend:
    """A `Backend` whose simulated machines apply every change immediately."""

    def __init__(self, machines: Iterable[FleetMachine], outcome: Outcome = running) -> None:
        self.outcome = outcome
        self._machines = {machine.id: machine for machine in machines}
        self._units: dict[str, ScheduledUnit] = {}
        self._states: dict[tuple[str, str], UnitState] = {}
        """The states, by unit name and machine ID."""
        self._variables: dict[str, dict[str, Mapping[str, str]]] = {}
        """By unit name and ID."""
        self._drains: dict[str, DrainReport] = {}
        """The report on each machine that is drained. A drain is over when it returns."""
        self._readers: list[asyncio.Queue[Event | None]] = []
        """A queue for each subscriber to the events. None ends its stream."""

    # --- queries

    async def machines(self) -> Sequence[FleetMachine]:
        return tuple(self._machines.values())

    async def units(self) -> Sequence[ScheduledUnit]:
        return tuple(self._units.values())

    async def unit(self, name: str) -> ScheduledUnit | None:
        return self._units.get(name)

    async def states(self, unit: str = "") -> Sequence[UnitState]:
        return tuple(state for state in self._states.values() if unit in ("", state.name))

    # --- units

    async def put(self, unit: Unit) -> None:
        before = self._units.get(unit.name, ScheduledUnit(unit))
        self._reconcile(replace(before, unit=unit), restart=unit.desired is JobState.LAUNCHED)
        self._reconcile_pending()

    async def set_desired(
        self, name: str, desired: JobState, known: ScheduledUnit | None = None
    ) -> None:
        if scheduled := self._units.get(name):
            self._reconcile(replace(scheduled, unit=replace(scheduled.unit, desired=desired)))
            self._reconcile_pending()

    async def restart(self, name: str) -> None:
        if scheduled := self._units.get(name):
            unit = replace(scheduled.unit, restarted=time.time())
            self._reconcile(replace(scheduled, unit=unit), restart=True)

    async def revive(self, name: str) -> None:
        for state in await self.states(name):
            if state.active in ("failed", "inactive"):
                del self._states[name, state.machine]
        if scheduled := self._units.get(name):
            self._reconcile(scheduled)

    async def stop(self, name: str) -> None:
        await self.set_desired(name, JobState.LOADED)

    async def put_variables(self, name: str, variables_id: str, values: Mapping[str, str]) -> None:
        self._variables.setdefault(name, {})[variables_id] = values

    async def variables(self, name: str, variables_id: str) -> Mapping[str, str] | None:
        return self._variables.get(name, {}).get(variables_id)

    async def is_assigned(self, name: str, machine: str) -> bool:
        return (name, machine) in self._states

    async def destroy(self, name: str) -> None:
        self._variables.pop(name, None)
        if self._units.pop(name, None):
            self._set_states(name, {})
            self._publish(Event("unit", name, None))
            self._reconcile_pending()

    # --- machines

    async def update_metadata(self, changes: Sequence[MetadataChange]) -> None:
        for change in changes:
            if machine := self._machines.get(change.machine):
                metadata = {k: v for k, v in machine.metadata.items() if k != change.key}
                if change.value:
                    metadata[change.key] = change.value
                self._set_machine(replace(machine, metadata=metadata))
        self._reconcile_pending()

    async def cordon(self, machine: str, cordoned: bool) -> None:
        if not cordoned:
            self._drains.pop(machine, None)
        if member := self._machines.get(machine):
            self._set_machine(replace(member, cordoned=cordoned))
            self._reconcile_pending()

    async def drain(
        self, machine: str, *, force: bool = False, keep_single_writers: bool = False
    ) -> DrainReport:
        await self.cordon(machine, cordoned=True)
        staying = {}
        for name, scheduled in list(self._units.items()):
            if scheduled.machine != machine:
                continue
            may_leave_data = force and not keep_single_writers
            if scheduled.unit.requirements.data is Data.LOCAL and not may_leave_data:
                staying[name] = f"{name} {STAYS_WITH_DATA}"
            elif force or self._choose(scheduled.unit):
                self._reconcile(replace(scheduled, machine=""))
            else:
                staying[name] = f"no other machine fits {name}"
        units = (RemainingUnit(name, Progress.STAYING, why) for name, why in staying.items())
        self._drains[machine] = DrainReport(machine, goal_keys.new_id(), tuple(units))
        return self._drains[machine]

    async def drain_report(self, machine: str) -> DrainReport | None:
        return self._drains.get(machine)

    async def is_moving(self, name: str) -> bool:
        return False

    async def update(self, update: Update) -> Update:
        units = update.units
        for step in units:
            await self.put(parsed_unit(step.name, step.new.contents, step.new.desired))
        updated = tuple(replace(step, phase=Phase.UPDATED) for step in units)
        return replace(update, units=updated, done=True)

    async def find_update(self, update_id: str) -> Update | None:
        return None

    async def unfinished_updates(self) -> Sequence[Update]:
        return ()

    async def interruptions(self, intent: Intent) -> dict[str, str]:
        return {}

    async def obstacle(self) -> str:
        return ""

    async def recover(
        self, names: Collection[str], discard: bool, trust_workers: bool = False
    ) -> None:
        for machine in list(self._machines.values()):
            kept = tuple(name for name in machine.kept if name not in names)
            self._set_machine(replace(machine, kept=kept))

    async def etcd_health(self) -> Sequence[MemberHealth]:
        return ()  # This backend has no etcd.

    async def global_targets(self, name: str) -> Sequence[str]:
        return [state.machine for state in await self.states(name)]

    async def rebalance(self) -> Sequence[PlannedMove]:
        moves: list[PlannedMove] = []
        for scheduled in sorted(self._units.values(), key=lambda scheduled: scheduled.unit.name):
            target = self._choose(scheduled.unit) if scheduled.machine else ""
            if scheduled.unit.requirements.data is Data.LOCAL:
                continue
            if target and self._load(target) + 1 < self._load(scheduled.machine):
                reason = "other machines have fewer units"
                moves.append(PlannedMove(scheduled.unit.name, scheduled.machine, target, reason))
                self._reconcile(replace(scheduled, machine=target))
        return moves

    async def explain(self, name: str) -> Sequence[str]:
        scheduled = self._units[name]
        if scheduled.unit.desired is JobState.INACTIVE:
            return ("its desired state is inactive",)
        if scheduled.unit.requirements.is_global:
            return ("it runs on every eligible machine",)
        if scheduled.machine:
            return (f"it is on {scheduled.machine}, which had the fewest units",)
        reasons = [
            self._infeasible_reason(machine, scheduled.unit) for machine in self._machines.values()
        ]
        counts = {reason: reasons.count(reason) for reason in reasons if reason}
        return tuple(f"{count} machines: {reason}" for reason, count in counts.items())

    async def query_machine(self, machine: str, query: UnitQuery) -> QueryResult:
        """Return canned output in place of a real journal or status."""
        name = query.unit
        if query.lines is not None:
            return QueryResult(f"{name} is simulated and has no journal.\n")
        state = self._states[name, machine]
        text = f"{name}\n     Loaded: {state.load}\n     Active: {state.active} ({state.sub})\n"
        systemctl_status = "0" if state.active == "active" else "3"
        return QueryResult(text, systemctl_status)

    # --- events

    async def events(self) -> AsyncIterator[Event]:
        queue: asyncio.Queue[Event | None] = asyncio.Queue()
        self._readers.append(queue)
        return self._read(queue)

    async def _read(self, queue: asyncio.Queue[Event | None]) -> AsyncIterator[Event]:
        try:
            while event := await queue.get():
                yield event
        finally:
            if queue in self._readers:
                self._readers.remove(queue)

    def _publish(self, event: Event) -> None:
        for queue in tuple(self._readers):
            if queue.qsize() >= _MAX_BACKLOG:
                self._readers.remove(queue)
                queue.put_nowait(None)
            else:
                queue.put_nowait(event)

    # --- scheduling

    def _reconcile_pending(self) -> None:
        for scheduled in list(self._units.values()):
            may_need_machine = scheduled.unit.requirements.is_global or not scheduled.machine
            if scheduled.unit.desired is not JobState.INACTIVE and may_need_machine:
                self._reconcile(scheduled)

    def _reconcile(self, scheduled: ScheduledUnit, restart: bool = False) -> None:
        """Place a unit if necessary and bring it to its desired state.

        `restart` forces a restart.
        """
        unit = scheduled.unit
        desired = scheduled.unit.desired
        machine_ids: tuple[str, ...] = ()
        if desired is JobState.INACTIVE:
            scheduled = ScheduledUnit(unit)
        elif unit.requirements.is_global:
            machine_ids = tuple(
                machine_id
                for machine_id, candidate in self._machines.items()
                if self._runs_global(candidate, unit)
            )
            scheduled = ScheduledUnit(unit, desired)
        else:
            machine = scheduled.machine or self._choose(unit)
            machine_ids = (machine,) if machine else ()
            scheduled = ScheduledUnit(unit, desired if machine else JobState.INACTIVE, machine)
        if self._units.get(unit.name) != scheduled:
            self._units[unit.name] = scheduled
            self._publish(Event("unit", unit.name, scheduled))
        self._set_states(
            unit.name,
            {machine_id: self._state(unit, machine_id, restart) for machine_id in machine_ids},
        )

    def _state(self, unit: Unit, machine: str, restart: bool) -> UnitState:
        """Return a unit's state on a machine. `outcome` is asked only when the unit starts.

        A unit that has started already (`since` is its start time) keeps its state, unless its file
        has changed or `restart` is set.
        """
        if unit.desired is not JobState.LAUNCHED:
            return UnitState(unit.name, machine, unit.hash, "loaded", "inactive", "dead")
        before = self._states.get((unit.name, machine))
        if before and before.since and before.hash == unit.hash and not restart:
            return before
        active, sub = self.outcome(unit)
        return UnitState(unit.name, machine, unit.hash, "loaded", active, sub, time.time())

    def _set_states(self, name: str, states: dict[str, UnitState]) -> None:
        """Replace all states of a unit by `states`, which are by machine ID."""
        for unit_name, machine in list(self._states):
            if unit_name == name and machine not in states:
                del self._states[name, machine]
                self._publish(Event("state", name, None, machine))
        for machine, state in states.items():
            if self._states.get((name, machine)) != state:
                self._states[name, machine] = state
                self._publish(Event("state", name, state, machine))

    def _set_machine(self, machine: FleetMachine) -> None:
        self._machines[machine.id] = machine
        self._publish(Event("machine", machine.id, machine))

    def _load(self, machine: str) -> int:
        """Return how many units a machine has, apart from global ones."""
        return sum(scheduled.machine == machine for scheduled in self._units.values())

    def _choose(self, unit: Unit) -> str:
        """Return the ID of the eligible machine with the fewest units, or "" if there is none."""
        eligible = [
            machine_id
            for machine_id, candidate in self._machines.items()
            if not self._infeasible_reason(candidate, unit)
        ]
        return min(eligible, key=lambda machine: (self._load(machine), machine), default="")

    def _runs_global(self, machine: FleetMachine, unit: Unit) -> bool:
        """Return whether a global unit runs on a machine.

        A cordoned machine gets no new global unit, but keeps those that it has.
        """
        present = (unit.name, machine.id) in self._states
        if present:
            machine = replace(machine, cordoned=False)
        return not self._infeasible_reason(machine, unit)

    def _infeasible_reason(self, machine: FleetMachine, unit: Unit) -> str:
        """Return the reason why a machine cannot run a unit, or an empty string if it can."""
        requirements = unit.requirements
        if machine.cordoned:
            return "cordoned"
        if requirements.machine and requirements.machine not in (machine.id, machine.id[:8]):
            return "MachineID= does not match"
        for key, values in requirements.metadata.items():
            if machine.metadata.get(key) not in values:
                return f"{key} is not {' or '.join(sorted(values))}"
        return ""
