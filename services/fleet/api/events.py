"""Translation of registry keys into the API's units and events.

A unit's event is made from `units/NAME`, from `holder/NAME`, which names its machine, and from that
machine's assignment `placed/MACHINE/NAME` and report `states/MACHINE/NAME`. A machine's event
follows a change of its registration `machines/ID` or of its overrides `changed/ID`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from services.fleet.api.backend import Event, ScheduledUnit
from services.fleet.model import Assignment, JobState, Unit
from services.fleet.registry import Item, Registry, changes
from services.fleet.registry.feed import DECODE_ERRORS, decode_unit
from services.fleet.unit_state import UnitState

_RUNNING = ("active", "activating", "reloading", "refreshing")
_UNIT_KEY_KINDS = ("units", "holder", "placed", "states")
"""The top-level directories whose keys end with a unit name."""


def current(assignment: Assignment | None, state: UnitState | None) -> JobState:
    """Derive a unit's current state from its holder's assignment and reported state."""
    if assignment is None or state is None or not state.load:
        return JobState.INACTIVE
    # A unit that the agent did not start, such as a timer's service, counts as loaded.
    not_stopped_yet = state.active == "deactivating" or (state.since and state.active in _RUNNING)
    if assignment.desired is JobState.LAUNCHED or not_stopped_yet:
        return JobState.LAUNCHED
    return JobState.LOADED


def holder_keys(name: str, keys: Mapping[str, Item]) -> Sequence[str]:
    """Return the assignment key and the state key of a unit's holder, or () if it has no holder."""
    holder = keys.get(f"holder/{name}")
    if holder is None or not holder.value:
        return ()
    machine = holder.value.decode()
    return f"placed/{machine}/{name}", f"states/{machine}/{name}"


def _state(machine: str, name: str, value: bytes | None) -> UnitState | None:
    try:
        return changes.decode_state(machine, name, value) if value else None
    except DECODE_ERRORS:
        return None


def _state_events(path: str, value: bytes | None) -> Iterator[Event]:
    """Yield the event for a key below `states/`, if it needs one. `path` is `MACHINE/UNIT`."""
    machine, _, name = path.partition("/")
    state = _state(machine, name, value)
    if state is None or state.load:  # An older fleetd also writes incomplete states.
        yield (Event("state", name, state, machine))


def as_scheduled(unit: Unit, revision: int, keys: Mapping[str, Item]) -> ScheduledUnit:
    """Combine a unit with its holder, assignment and state in `keys`. May raise DECODE_ERRORS."""
    if unit.requirements.is_global:
        return ScheduledUnit(unit, unit.desired, revision=revision)
    key_names = holder_keys(unit.name, keys)
    if not key_names:
        return ScheduledUnit(unit, revision=revision)
    assignment_value, state_value = (keys[key].value if key in keys else None for key in key_names)
    _, machine, _ = key_names[0].split("/", 2)  # placed/MACHINE/NAME
    assignment = changes.decode_assignment(assignment_value) if assignment_value else None
    state = _state(machine, unit.name, state_value)
    is_leaving = assignment is not None and assignment.desired is JobState.INACTIVE
    if is_leaving and unit.desired is not JobState.INACTIVE:
        # The unit is being moved, so it counts as unscheduled until it has a new holder.
        return ScheduledUnit(unit, revision=revision)
    return ScheduledUnit(unit, current(assignment, state), machine, revision)


class EventTranslator:
    """A translator from watch results to API events.

    It reads a unit's related keys on first use, and then keeps them current from the watch.
    """

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._keys: dict[str, Item] = {}
        """The cached keys. One that a read has not found is here too, with the value None."""
        self._last_sent: dict[str, ScheduledUnit] = {}

    async def translate(self, items: Sequence[Item]) -> Sequence[Event]:
        """Return the events for changed keys, with unit events first. Raises StoreError."""
        # These dicts serve as sets that keep their order.
        names: dict[str, None] = {}
        machine_ids: dict[str, None] = {}
        states: list[Event] = []
        for item in items:
            kind, _, rest = item.key.partition("/")
            if kind == "states" and (rest.count("/") != 1 or not rest.isprintable()):
                continue  # A worker can write any key below its own prefix.
            if kind in _UNIT_KEY_KINDS:
                unit_name = rest.rpartition("/")[2]
                names[unit_name] = None
                self._cache(item)
            elif kind in ("machines", "changed"):
                machine_ids[rest] = None
            if kind == "states":
                states += _state_events(rest, item.value)
        await self._fetch_missing(
            key for name in names for key in (f"units/{name}", f"holder/{name}")
        )
        await self._fetch_missing(key for name in names for key in holder_keys(name, self._keys))
        return [*self._units(names), *states, *await self._machines(machine_ids)]

    def _cache(self, item: Item) -> None:
        before = self._keys.get(item.key)
        if before is not None and before.revision > item.revision:
            return  # The cached value is newer.
        if item.value is None:
            self._keys.pop(item.key, None)
        else:
            self._keys[item.key] = item

    async def _fetch_missing(self, keys: Iterable[str]) -> None:
        missing = [key for key in keys if key not in self._keys]
        found = await self._registry.get(*missing)
        for key in missing:
            self._keys[key] = found.get(key, Item(key, None, 0))

    def _units(self, names: Iterable[str]) -> Iterator[Event]:
        """Yield an event for each unit that differs from its last event."""
        for name in names:
            item = self._keys[f"units/{name}"]
            if item.value is None:
                for key in (item.key, *holder_keys(name, self._keys), f"holder/{name}"):
                    del self._keys[key]
                self._last_sent.pop(name, None)
                yield Event("unit", name, None)
                continue
            try:
                scheduled = as_scheduled(decode_unit(name, item.value), item.revision, self._keys)
            except DECODE_ERRORS:
                continue  # Skip malformed values.
            if self._last_sent.get(name) != scheduled:
                self._last_sent[name] = scheduled
                yield Event("unit", name, scheduled)

    async def _machines(self, machine_ids: Iterable[str]) -> Sequence[Event]:
        if not machine_ids:
            return ()
        machines = {machine.id: machine for machine in await self._registry.machines()}
        return [
            Event("machine", machine_id, machines.get(machine_id)) for machine_id in machine_ids
        ]
