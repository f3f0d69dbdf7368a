"""The cluster as the registry has it: any number of these may serve, beside any engine.

What is wanted is written to the registry; the engine and the machines act on it. What is moved is
taken off its machine, and the engine finds it another.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager

from services.fleet.api import journal_relay
from services.fleet.api.cluster import (
    Answer,
    Event,
    Label,
    Question,
    ScheduledUnit,
    Silent,
    Unavailable,
)
from services.fleet.api.events import EventTranslator, as_scheduled, there
from services.fleet.engine import Cluster as View
from services.fleet.engine import Ready, explain, step
from services.fleet.model import Desired, Machine, Removal, Unit, UnitState
from services.fleet.registry import Registry, StoreError, changes
from services.fleet.registry.feed import readable, unit_from

_MOMENT_S = 0.001
_GLANCE_S = 0.2
"""Who asks why many units wait is told of one look at the cluster."""


@contextmanager
def _reaching() -> Iterator[None]:
    try:
        yield
    except StoreError as error:
        raise Unavailable(error.message, error.hint) from error


class RegistryCluster:
    """A `Cluster` that reads and writes the registry; raises Unavailable when that is away."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._view: View | None = None

    # --- what there is

    async def machines(self) -> Sequence[Machine]:
        """Who takes part now."""
        with _reaching():
            return await self._registry.machines()

    async def units(self) -> Sequence[ScheduledUnit]:
        """All units."""
        kinds = ("units/", "holder/", "placed/", "states/")
        with _reaching():
            units, *others = await asyncio.gather(*map(self._registry.store.read, kinds))
        keys = {item.key: item for items, _ in others for item in items}
        return [as_scheduled(unit, item.revision, keys) for unit, item in readable(units[0])]

    async def unit(self, name: str) -> ScheduledUnit | None:
        """One of them."""
        with _reaching():
            keys = dict(await self._registry.get(f"units/{name}", f"holder/{name}"))
            item = keys.get(f"units/{name}")
            if item is None:
                return None
            keys.update(await self._registry.get(*there(name, keys)))
        return as_scheduled(unit_from(name, item.value or b""), item.revision, keys)

    async def states(self, unit: str = "") -> Sequence[UnitState]:
        """What machines say of their units, or of one."""
        with _reaching():
            return await self._registry.states(unit)

    # --- units

    async def put(self, unit: Unit) -> None:
        """Take a new unit, or another text for a known one."""
        with _reaching():
            await self._registry.put(unit)

    async def set_desired(
        self, name: str, desired: Desired, known: ScheduledUnit | None = None
    ) -> None:
        """Want a unit to run, to be loaded, or to be nowhere."""
        with _reaching():
            stored = (known.unit, known.revision) if known else None
            await self._registry.set_desired(name, desired, stored)

    async def restart(self, name: str) -> None:
        """Start a unit again wherever it runs.

        What counts is when its machine says that it was started last: clocks may differ.
        """
        starts = [state.since for state in await self.states(name)]
        with _reaching():
            await self._registry.restart(name, max(starts, default=0.0) + _MOMENT_S)

    async def destroy(self, name: str) -> None:
        """Stop and forget a unit."""
        with _reaching():
            await self._registry.destroy(name)

    async def explain(self, name: str) -> Sequence[str]:
        """Why a unit is where it is, or why it waits."""
        known = await self.unit(name)
        with _reaching():
            if known and known.machine:
                key = f"placed/{known.machine}/{name}"
                order = (await self._registry.get(key)).get(key)
                fields = changes.load(order.value or b"") if order else {}
                if fields.get("desired", Desired.INACTIVE) != Desired.INACTIVE:
                    return (f"{name} is on {known.machine[:8]}: {fields['reason']}",)
            if self._view is None or name not in self._view.jobs:
                self._view = await self._read_all()
                asyncio.get_running_loop().call_later(_GLANCE_S, self._forget)
            return explain(self._view, name)

    def _forget(self) -> None:
        self._view = None

    async def ask(self, machine: str, question: Question) -> Answer:
        """What a machine has to say of a unit."""
        with _reaching():
            try:
                return await journal_relay.ask(self._registry.store, machine, question)
            except TimeoutError:
                hint = "is fleet running there?"
                raise Silent(f"machine {machine} does not answer", hint) from None

    async def _read_all(self) -> View:
        """All that the engine would know, without its decisions."""
        view = View()
        async with self._registry.feed() as feed:
            async for events in feed:
                for event in events:
                    if isinstance(event, Ready):
                        return view
                    step(view, event)
        return view

    # --- machines

    async def label(self, labels: Sequence[Label]) -> None:
        """Change metadata of machines."""
        wanted: dict[str, dict[str, str]] = defaultdict(dict)
        for label in labels:
            wanted[label.machine][label.key] = label.value
        with _reaching():
            for machine, metadata in wanted.items():
                await self._registry.change_machine(machine, metadata)

    async def cordon(self, machine: str, cordoned: bool) -> None:
        """Whether a machine takes no further unit."""
        with _reaching():
            await self._registry.change_machine(machine, cordoned=cordoned)

    async def drain(self, machine: str) -> None:
        """Cordon a machine, and take its units off it."""
        await self.cordon(machine, True)
        here = [known.unit.name for known in await self.units() if known.machine == machine]
        await self._take_off([Removal(name, machine, "its machine is drained") for name in here])

    async def rebalance(self) -> Sequence[Removal]:
        """Have units leave full machines for emptier ones."""
        held: dict[str, list[str]] = {
            machine.number: [] for machine in await self.machines() if not machine.cordoned
        }
        for known in await self.units():
            bound = known.unit.requirements.machine or known.unit.requirements.machine_of
            if known.machine in held:
                # Those that cannot move count, and stay.
                held[known.machine].append("" if bound else known.unit.name)
        enough = -(-sum(map(len, held.values())) // len(held)) if held else 0
        moves = [
            Removal(name, machine, f"{len(names)} units are there, and {enough} would be fair")
            for machine, names in sorted(held.items())
            for name in sorted(filter(None, names))[: max(0, len(names) - enough)]
        ]
        await self._take_off(moves)
        return moves

    async def _take_off(self, moves: Sequence[Removal]) -> None:
        with _reaching():
            await self._registry.write(moves)

    # --- events

    async def events(self) -> AsyncIterator[Event]:
        """All that changes from this call on."""
        with _reaching():
            _, revision = await self._registry.store.read("version")
        return self._follow(revision + 1)

    async def _follow(self, revision: int) -> AsyncIterator[Event]:
        translator = EventTranslator(self._registry)
        try:
            async for items in self._registry.store.watch("", revision):
                for event in await translator.hear(items):
                    yield event
        except StoreError:
            return  # Its reader asks again.
