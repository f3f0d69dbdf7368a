"""The scheduler's input: a snapshot of fleet's keys in etcd, followed by their changes, as events.

Each kind of key gives these events:

    units/NAME            a submitted unit: `UnitSet`, `UnitGone`
    machines/MACHINE      a live machine's registration: `MachineSet`, `MachineGone`
    changed/MACHINE       an operator's overrides, such as a cordon: merged into `MachineSet`
    goals/ID              a rolling update or a rebalancing: `GoalSet`, `GoalGone`
    states/MACHINE/NAME   the state that a machine reports for a unit: `StateSet`
    placed/MACHINE/NAME   the assignment of a unit to a machine: `UnitReleased` when it is deleted
    holder/NAME           the machine that owns a unit: it is not watched
    origin/NAME           the machines that a unit may return to: `Origin`, only in the snapshot

The scheduler writes the last three kinds itself. So assignments and holders are read only for the
snapshot and after a failed write, and then give one `AssignmentsObserved` for each unit.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections import defaultdict
from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from functools import lru_cache

from services.fleet import unit as units
from services.fleet.events import (
    AssignmentsObserved,
    DrainOfDownMachine,
    Event,
    GoalGone,
    GoalSet,
    MachineGone,
    MachineSet,
    Ready,
    StateSet,
    UnitGone,
    UnitReleased,
    UnitSet,
)
from services.fleet.model import Assignment, JobState, Requirements, Unit
from services.fleet.registry import changes, goal_keys
from services.fleet.registry.store import Item, Store, StoreError
from services.lib.runtime.tasks import cancel

log = logging.getLogger("strake.fleet.registry")

KINDS = ("units/", "machines/", "changed/", goal_keys.GOALS, "states/", "placed/")
"""The watched prefixes. `placed/` must be last, because the snapshot reads it separately."""
DECODE_ERRORS = (ValueError, LookupError, TypeError, AttributeError, units.UnitError)
"""The exceptions that decoding a malformed registry value can raise."""
_AFTER_INSTANCE = re.compile(r"^After=(?:[^\n]*\\\n)*[^\n]*%", re.MULTILINE)
"""Matches an `After=` setting with a specifier such as `%i`, also on a continuation line."""


class EventDecoder:
    """A decoder from changed keys to engine events.

    It does no I/O. It remembers each machine's registration and overrides in order to merge them.
    """

    def __init__(self) -> None:
        self._machines: dict[str, bytes] = {}
        self._changed: dict[str, bytes] = {}

    def events(self, items: Iterable[Item]) -> Iterator[Event]:
        """Yield the events for changed keys. Malformed values are logged and skipped."""
        for item in items:
            kind, _, name = item.key.partition("/")
            try:
                event = self._event(kind, name, item.value, item.revision)
            except DECODE_ERRORS as error:
                log.warning("cannot read %.300r: %s", item.key, error)
                continue
            if event is not None:
                yield event

    def _event(self, kind: str, name: str, value: bytes | None, revision: int) -> Event | None:
        if kind == "units":
            return UnitGone(name) if value is None else UnitSet(decode_unit(name, value), revision)
        # Keys of the form machines/MACHINE/… are left over from fleet 1.0, and are ignored.
        if kind in ("machines", "changed") and "/" not in name:
            known = self._machines if kind == "machines" else self._changed
            return self._machine(known, name, value)
        machine, _, unit = name.partition("/")
        if kind == "states" and value is not None:
            return StateSet(changes.decode_state(machine, unit, value))
        if kind == "placed" and value is None:
            return UnitReleased(unit, machine)
        if kind == "origin" and value is not None:
            return goal_keys.decode_origin(name, value)
        if kind == "goals":
            if value is None:
                return GoalGone(name)
            return GoalSet(goal_keys.decode(name, value, revision))
        return None

    def _machine(
        self, known: dict[str, bytes], machine_id: str, value: bytes | None
    ) -> Event | None:
        """Record a change of a registration or of overrides, and return its event, if any.

        `known` is `_machines` or `_changed`, whichever the key belongs to.
        """
        if value is None:
            known.pop(machine_id, None)
        else:
            known[machine_id] = value
        if machine_id in self._machines:
            changed = self._changed.get(machine_id)
            return MachineSet(
                changes.decode_machine(machine_id, self._machines[machine_id], changed)
            )
        if known is self._machines:
            return MachineGone(machine_id)
        # The overrides of a machine that is down. An empty value stands in for its registration.
        return DrainOfDownMachine(machine_id, changes.decode_machine(machine_id, b"", value).drain)


def decode_units(items: Iterable[Item]) -> Iterator[tuple[Unit, Item]]:
    """Decode items under `units/`. Malformed values are logged and skipped."""
    for item in items:
        try:
            yield decode_unit(item.key.partition("/")[2], item.value or b""), item
        except DECODE_ERRORS as error:
            log.warning("cannot read %s: %s", item.key, error)


def decode_unit(name: str, value: bytes) -> Unit:
    """Decode a stored unit. Raises UnitError, ValueError or KeyError."""
    fields = changes.load(value)
    text = fields["text"]
    # The instances of a template have the same text, which is usually parsed only once. But with a
    # specifier, as in `MachineOf=db@%i.service`, each instance has requirements of its own.
    _, _, fleet_section = text.lower().partition("[x-fleet]")
    per_instance = "%" in fleet_section or _AFTER_INSTANCE.search(text) is not None
    if per_instance:
        requirements = _requirements(name, text)
    else:
        requirements = _shared_requirements(text, is_instance="@" in name)
    units.check_name(name)
    desired = JobState(fields["desired"])
    restarted = fields.get("restarted", 0.0)
    finished = fields.get("finished", False)
    last_run = fields.get("last_run", 0.0)
    return Unit(name, text, desired, requirements, restarted, finished, last_run)


def _requirements(name: str, text: str) -> Requirements:
    return units.stored_requirements(name, units.parse(text))


@lru_cache(maxsize=4096)
def _shared_requirements(text: str, *, is_instance: bool) -> Requirements:
    return _requirements("any@1.service" if is_instance else "any.service", text)


def observed_assignments(
    holders: Iterable[Item], assignments: Iterable[Item]
) -> Iterator[AssignmentsObserved]:
    """Yield each unit's holder and assignments, given the items under `holder/` and `placed/`."""
    by_unit: dict[str, dict[str, Assignment]] = defaultdict(dict)
    holder_by_unit = {item.key.partition("/")[2]: (item.value or b"").decode() for item in holders}
    for item in assignments:
        _, machine, name = item.key.split("/", 2)
        if item.value is not None:
            by_unit[name][machine] = changes.decode_assignment(item.value)
    for name in sorted(holder_by_unit.keys() | by_unit.keys()):
        yield AssignmentsObserved(name, holder_by_unit.get(name, ""), by_unit.get(name, {}))


def snapshot_events(found: Iterable[Event], observed: Iterable[AssignmentsObserved]) -> list[Event]:
    """Order a snapshot for the engine: units and machines, assignments, states, then `Ready`."""
    states: list[Event] = []
    others: list[Event] = []
    for event in found:
        if isinstance(event, StateSet):
            states.append(event)
        else:
            others.append(event)
    return [*others, *observed, *states, Ready()]


def conflict_events(
    names: Iterable[str], observed: Iterable[AssignmentsObserved]
) -> tuple[AssignmentsObserved, ...]:
    """Return the stored assignments of the units whose decisions failed to commit."""
    by_unit = {event.unit: event for event in observed}
    return tuple(by_unit.get(name, AssignmentsObserved(name)) for name in sorted(names))


class Feed:
    """An async iterator of event batches: a snapshot that ends with `Ready`, then live changes.

    Use it as an async context manager, which starts and cancels the watches.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._snapshot: Sequence[Event] = ()
        """The snapshot. It is delivered before any changes that were queued while it was read."""
        self._queue: asyncio.Queue[Sequence[Event] | Exception] = asyncio.Queue()
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Feed:
        try:
            await self._start()
        except BaseException:
            await cancel(*self._tasks)
            raise
        return self

    async def _start(self) -> None:
        decoder = EventDecoder()
        events = []
        revision = 0
        # Watch each prefix from the revision at which it was read, so that no change is missed.
        # Duplicate events are harmless.
        for kind in KINDS[:-1]:
            items, revision = await self._store.read(kind)
            events += list(decoder.events(items))
            self._watch(decoder, kind, revision + 1)
        origins, _ = await self._store.read(goal_keys.ORIGINS)
        events += decoder.events(origins)
        assignments, revision = await self._store.read("placed/")
        self._watch(decoder, "placed/", revision + 1, only_deletes=True)
        holders, _ = await self._store.read("holder/")
        self._snapshot = snapshot_events(events, observed_assignments(holders, assignments))

    async def __aexit__(self, *exc: object) -> None:
        await cancel(*self._tasks)

    async def __aiter__(self) -> AsyncGenerator[Sequence[Event]]:
        """Yield batches of events. Raises StoreError if a watch fails."""
        yield self._snapshot
        while True:
            # Merge all queued batches, so that their decisions are committed together.
            batches = [await self._queue.get()]
            while not self._queue.empty():
                batches.append(self._queue.get_nowait())
            events: list[Event] = []
            for batch in batches:
                if isinstance(batch, Exception):
                    raise batch
                events += batch
            yield events

    def enqueue_later(self, events: Sequence[Event], delay: float) -> None:
        """Append `events` to the queue after `delay` seconds."""
        asyncio.get_running_loop().call_later(delay, self._queue.put_nowait, events)

    def _watch(
        self, decoder: EventDecoder, kind: str, revision: int, only_deletes: bool = False
    ) -> None:
        async def run() -> None:
            try:
                watch = self._store.watch(kind, revision, only_deletes=only_deletes)
                async for items in watch:
                    self._queue.put_nowait(list(decoder.events(items)))
            except StoreError as error:
                self._queue.put_nowait(error)

        self._tasks.append(asyncio.create_task(run(), name=f"fleet-{kind}"))
