"""From the registry's keys to what the API tells of a unit, and of all that changes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from services.fleet.api.cluster import Event, ScheduledUnit
from services.fleet.model import Desired, Order, Unit, UnitState
from services.fleet.registry import Item, Registry, changes
from services.fleet.registry.feed import DECODE_ERRORS, unit_from

_RUNS = ("active", "activating", "reloading")
_OF_UNITS = ("units", "holder", "placed", "states")
"""Keys that say something of a unit, whose name is their last part."""


def current(order: Order | None, state: UnitState | None) -> Desired:
    """How far a machine is with a unit that it holds."""
    if order is None or state is None:
        return Desired.INACTIVE
    # What runs without the agent having started it, by a timer say, is only loaded.
    not_stopped_yet = state.active == "deactivating" or (state.since and state.active in _RUNS)
    if order.desired is Desired.LAUNCHED or not_stopped_yet:
        return Desired.LAUNCHED
    return Desired.LOADED


def there(name: str, keys: Mapping[str, Item]) -> Sequence[str]:
    """The keys of the machine that holds a unit; none, if nobody does."""
    holder = keys.get(f"holder/{name}")
    if holder is None or not holder.value:
        return ()
    machine = holder.value.decode()
    return f"placed/{machine}/{name}", f"states/{machine}/{name}"


def as_scheduled(unit: Unit, revision: int, keys: Mapping[str, Item]) -> ScheduledUnit:
    """A unit, from the key of its holder and those of that machine. Raises one of DECODE_ERRORS."""
    if unit.requirements.everywhere:
        return ScheduledUnit(unit, unit.desired, revision=revision)
    where = there(unit.name, keys)
    if not where:
        return ScheduledUnit(unit, revision=revision)
    told, said = (keys[key].value if key in keys else None for key in where)
    machine = where[0].split("/", 2)[1]
    order = changes.order_from(told) if told else None
    state = changes.state_from(machine, unit.name, said) if said else None
    if order and order.desired is Desired.INACTIVE is not unit.desired:
        return ScheduledUnit(
            unit, revision=revision
        )  # It has to leave there before it is anywhere.
    return ScheduledUnit(unit, current(order, state), machine, revision)


class EventTranslator:
    """What is lacking to tell of a unit is read once, and kept up to date by what is heard."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._keys: dict[str, Item] = {}
        self._told: dict[str, ScheduledUnit] = {}

    async def hear(self, items: Sequence[Item]) -> Sequence[Event]:
        """What a change of these keys means: for units first. Raises StoreError."""
        names, numbers, states = dict[str, None](), dict[str, None](), list[Event]()
        for item in items:
            kind, _, rest = item.key.partition("/")
            if kind in _OF_UNITS:
                names[rest.rpartition("/")[2]] = None
                self._take(item)
            elif kind in ("machines", "changed"):
                numbers[rest] = None
            if kind == "states":
                machine, _, name = rest.partition("/")
                state = changes.state_from(machine, name, item.value) if item.value else None
                states.append(Event("state", name, state, machine))
        await self._complete(key for name in names for key in (f"units/{name}", f"holder/{name}"))
        await self._complete(key for name in names for key in there(name, self._keys))
        return [*self._units(names), *states, *await self._machines(numbers)]

    def _take(self, item: Item) -> None:
        before = self._keys.get(item.key)
        if before is not None and before.revision > item.revision:
            return  # It was read after that.
        if item.value is None:
            self._keys.pop(item.key, None)
        else:
            self._keys[item.key] = item

    async def _complete(self, keys: Iterable[str]) -> None:
        missing = [key for key in keys if key not in self._keys]
        found = await self._registry.get(*missing)
        for key in missing:
            self._keys[key] = found.get(key, Item(key, None, 0))

    def _units(self, names: Iterable[str]) -> Iterator[Event]:
        """Those that are not as they were told last."""
        for name in names:
            item = self._keys[f"units/{name}"]
            if item.value is None:
                for key in (item.key, *there(name, self._keys), f"holder/{name}"):
                    del self._keys[key]
                self._told.pop(name, None)
                yield Event("unit", name, None)
                continue
            try:
                now = as_scheduled(unit_from(name, item.value), item.revision, self._keys)
            except DECODE_ERRORS:
                continue  # Others wrote it.
            if self._told.get(name) != now:
                self._told[name] = now
                yield Event("unit", name, now)

    async def _machines(self, numbers: Iterable[str]) -> Sequence[Event]:
        if not numbers:
            return ()
        machines = {machine.number: machine for machine in await self._registry.machines()}
        return [Event("machine", number, machines.get(number)) for number in numbers]
