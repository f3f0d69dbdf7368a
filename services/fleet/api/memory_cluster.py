"""A cluster that exists in this process only, to try commands and to test with.

It places each unit on the machine with the fewest that it may run on, and every unit does at once
what is wanted of it, or what `outcome` says.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import replace

from services.fleet.api.cluster import Answer, Event, Label, Question, ScheduledUnit
from services.fleet.model import Desired, Machine, Removal, Unit, UnitState

_BEHIND = 10_000
"""Events that a reader may leave waiting."""

Outcome = Callable[[Unit], tuple[str, str]]
"""From a unit that was started to systemd's active and sub state."""


def running(unit: Unit) -> tuple[str, str]:
    """All goes well."""
    return "active", "running"


class MemoryCluster:
    """A `Cluster` whose machines do at once what is wanted."""

    def __init__(self, machines: Iterable[Machine], outcome: Outcome = running) -> None:
        self.outcome = outcome
        self._machines = {machine.number: machine for machine in machines}
        self._units: dict[str, ScheduledUnit] = {}
        self._states: dict[tuple[str, str], UnitState] = {}
        self._readers: list[asyncio.Queue[Event | None]] = []

    # --- what there is

    async def machines(self) -> Sequence[Machine]:
        """Who takes part now."""
        return tuple(self._machines.values())

    async def units(self) -> Sequence[ScheduledUnit]:
        """All units."""
        return tuple(self._units.values())

    async def unit(self, name: str) -> ScheduledUnit | None:
        """One of them."""
        return self._units.get(name)

    async def states(self, unit: str = "") -> Sequence[UnitState]:
        """What machines say of their units, or of one."""
        return tuple(state for state in self._states.values() if unit in ("", state.name))

    # --- units

    async def put(self, unit: Unit) -> None:
        """Take a new unit, or another text for a known one."""
        before = self._units.get(unit.name, ScheduledUnit(unit))
        self._settle(replace(before, unit=unit), unit.desired is Desired.LAUNCHED)
        self._settle_waiting()

    async def set_desired(
        self, name: str, desired: Desired, known: ScheduledUnit | None = None
    ) -> None:
        """Want a unit to run, to be loaded, or to be nowhere."""
        if found := self._units.get(name):
            self._settle(replace(found, unit=replace(found.unit, desired=desired)))
            self._settle_waiting()

    async def restart(self, name: str) -> None:
        """Start a unit again wherever it runs."""
        if known := self._units.get(name):
            unit = replace(known.unit, restarted=time.time())
            self._settle(replace(known, unit=unit), again=True)

    async def destroy(self, name: str) -> None:
        """Stop and forget a unit."""
        if self._units.pop(name, None):
            self._keep_states(name, {})
            self._tell(Event("unit", name, None))
            self._settle_waiting()

    # --- machines

    async def label(self, changes: Sequence[Label]) -> None:
        """Change metadata of machines."""
        for change in changes:
            if machine := self._machines.get(change.machine):
                kept = {k: v for k, v in machine.metadata.items() if k != change.key}
                if change.value:
                    kept[change.key] = change.value
                self._keep(replace(machine, metadata=kept))
        self._settle_waiting()

    async def cordon(self, machine: str, cordoned: bool) -> None:
        """Whether a machine takes no further unit."""
        if known := self._machines.get(machine):
            self._keep(replace(known, cordoned=cordoned))
            self._settle_waiting()

    async def drain(self, machine: str) -> None:
        """Cordon a machine, and move its units elsewhere."""
        await self.cordon(machine, True)
        for known in list(self._units.values()):
            if known.machine == machine:
                self._settle(replace(known, machine=""))

    async def rebalance(self) -> Sequence[Removal]:
        """Have units leave full machines for emptier ones."""
        moves: list[Removal] = []
        for known in sorted(self._units.values(), key=lambda known: known.unit.name):
            target = self._choose(known.unit) if known.machine else ""
            if target and self._load(target) + 1 < self._load(known.machine):
                moves.append(
                    Removal(known.unit.name, known.machine, "other machines have fewer units")
                )
                self._settle(replace(known, machine=target))
        return moves

    async def explain(self, name: str) -> Sequence[str]:
        """Why a unit is where it is, or why it waits."""
        known = self._units[name]
        if known.unit.desired is Desired.INACTIVE:
            return ("nobody wants it to run",)
        if known.unit.requirements.everywhere:
            return ("it runs on each machine that fits",)
        if known.machine:
            return (f"it is on {known.machine}, which had the fewest units",)
        reasons = [self._misfit(machine, known.unit) for machine in self._machines.values()]
        counts = {reason: reasons.count(reason) for reason in reasons if reason}
        return tuple(f"{count} machines: {reason}" for reason, count in counts.items())

    async def ask(self, machine: str, question: Question) -> Answer:
        """What a machine would say."""
        name = question.unit
        if question.lines is not None:
            return Answer(f"{name} is not really run, and logs nothing.\n")
        state = self._states[name, machine]
        text = f"{name}\n     Loaded: {state.load}\n     Active: {state.active} ({state.sub})\n"
        return Answer(text, "0" if state.active == "active" else "3")

    # --- events

    async def events(self) -> AsyncIterator[Event]:
        """All that changes from this call on."""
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

    def _tell(self, event: Event) -> None:
        for queue in tuple(self._readers):
            if queue.qsize() >= _BEHIND:
                self._readers.remove(queue)
                queue.put_nowait(None)
            else:
                queue.put_nowait(event)

    # --- placing

    def _settle_waiting(self) -> None:
        for known in list(self._units.values()):
            everywhere = known.unit.requirements.everywhere
            if known.unit.desired is not Desired.INACTIVE and (everywhere or not known.machine):
                self._settle(known)

    def _settle(self, known: ScheduledUnit, again: bool = False) -> None:
        """Have a unit where it belongs and as it is wanted."""
        unit, wanted = known.unit, known.unit.desired
        places: tuple[str, ...] = ()
        if wanted is Desired.INACTIVE:
            known = ScheduledUnit(unit)
        elif unit.requirements.everywhere:
            places = tuple(m for m, row in self._machines.items() if self._serves(row, unit))
            known = ScheduledUnit(unit, wanted)
        else:
            machine = known.machine or self._choose(unit)
            places = (machine,) if machine else ()
            known = ScheduledUnit(unit, wanted if machine else Desired.INACTIVE, machine)
        if self._units.get(unit.name) != known:
            self._units[unit.name] = known
            self._tell(Event("unit", unit.name, known))
        self._keep_states(unit.name, {place: self._state(unit, place, again) for place in places})

    def _state(self, unit: Unit, machine: str, again: bool) -> UnitState:
        if unit.desired is not Desired.LAUNCHED:
            return UnitState(unit.name, machine, unit.hash, "loaded", "inactive", "dead")
        before = self._states.get((unit.name, machine))
        if before and before.since and before.hash == unit.hash and not again:
            return before
        active, sub = self.outcome(unit)
        return UnitState(unit.name, machine, unit.hash, "loaded", active, sub, time.time())

    def _keep_states(self, name: str, states: dict[str, UnitState]) -> None:
        for key in [key for key in self._states if key[0] == name and key[1] not in states]:
            del self._states[key]
            self._tell(Event("state", name, None, key[1]))
        for machine, state in states.items():
            if self._states.get((name, machine)) != state:
                self._states[name, machine] = state
                self._tell(Event("state", name, state, machine))

    def _keep(self, machine: Machine) -> None:
        self._machines[machine.number] = machine
        self._tell(Event("machine", machine.number, machine))

    def _load(self, machine: str) -> int:
        return sum(known.machine == machine for known in self._units.values())

    def _choose(self, unit: Unit) -> str:
        fit = [m for m, row in self._machines.items() if not self._misfit(row, unit)]
        return min(fit, key=lambda machine: (self._load(machine), machine), default="")

    def _serves(self, machine: Machine, unit: Unit) -> bool:
        """Whether a machine has a unit that runs everywhere; being cordoned ends none."""
        held = (unit.name, machine.number) in self._states
        return not self._misfit(replace(machine, cordoned=machine.cordoned and not held), unit)

    def _misfit(self, machine: Machine, unit: Unit) -> str:
        """Why a machine cannot take a unit; empty when it can."""
        wanted = unit.requirements
        if machine.cordoned:
            return "cordoned"
        if wanted.machine and wanted.machine not in (machine.number, machine.number[:8]):
            return "not the machine that it asks for"
        for key, values in wanted.metadata.items():
            if machine.metadata.get(key) not in values:
                return f"{key} is not {' or '.join(sorted(values))}"
        return ""
