"""What the registry holds and what happens to it, as events of the engine."""

from __future__ import annotations

import asyncio
import logging
import re
from collections import defaultdict
from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from functools import lru_cache

from services.fleet import unit as units
from services.fleet.engine.events import (
    Event,
    Held,
    MachineGone,
    MachineSet,
    Ready,
    Released,
    StateSet,
    UnitGone,
    UnitSet,
)
from services.fleet.model import Desired, Order, Requirements, Unit
from services.fleet.registry import changes
from services.fleet.registry.store import Item, Store, StoreError

log = logging.getLogger("strake.fleet.registry")

KINDS = ("units/", "machines/", "changed/", "states/", "placed/")
DECODE_ERRORS = (ValueError, KeyError, TypeError, AttributeError, units.UnitError)
"""What reading a key may raise that others wrote wrongly."""
_AFTER_INSTANCE = re.compile(r"^After=(?:[^\n]*\\\n)*[^\n]*%", re.MULTILINE)


class Reader:
    """From changed keys to events. Pure: it only remembers what machines are made of."""

    def __init__(self) -> None:
        self._machines: dict[str, bytes] = {}
        self._changed: dict[str, bytes] = {}

    def events(self, items: Iterable[Item]) -> Iterator[Event]:
        """What a change of these keys means. Keys that others wrote wrongly are passed over."""
        for item in items:
            kind, _, name = item.key.partition("/")
            try:
                event = self._event(kind, name, item.value)
            except DECODE_ERRORS as error:
                log.warning("cannot read %s: %s", item.key, error)
                continue
            if event is not None:
                yield event

    def _event(self, kind: str, name: str, value: bytes | None) -> Event | None:
        if kind == "units":
            return UnitGone(name) if value is None else UnitSet(unit_from(name, value))
        if kind in ("machines", "changed") and "/" not in name:  # Else it is of fleet 1.0.
            return self._machine(
                self._machines if kind == "machines" else self._changed, name, value
            )
        machine, _, unit = name.partition("/")
        if kind == "states" and value is not None:
            return StateSet(changes.state_from(machine, unit, value))
        if kind == "placed" and value is None:
            return Released(unit, machine)
        return None

    def _machine(self, known: dict[str, bytes], number: str, value: bytes | None) -> Event | None:
        if value is None:
            known.pop(number, None)
        else:
            known[number] = value
        if number in self._machines:
            changed = self._changed.get(number)
            return MachineSet(changes.machine_from(number, self._machines[number], changed))
        return MachineGone(number) if known is self._machines else None


def readable(items: Iterable[Item]) -> Iterator[tuple[Unit, Item]]:
    """The units of keys below `units/`. Those that others wrote wrongly are passed over."""
    for item in items:
        try:
            yield unit_from(item.key.partition("/")[2], item.value or b""), item
        except DECODE_ERRORS as error:
            log.warning("cannot read %s: %s", item.key, error)


def unit_from(name: str, value: bytes) -> Unit:
    """A unit as it was stored. Raises UnitError, ValueError, KeyError."""
    fields = changes.load(value)
    text = fields["text"]
    # Instances of a template have one text: it is read again only if it depends on their names.
    depends = "%" in text.partition("[X-Fleet]")[2] or _AFTER_INSTANCE.search(text) is not None
    wanted = _requirements(name, text) if depends else _shared_requirements(text)
    units.check_name(name)
    return Unit(name, text, Desired(fields["desired"]), wanted, fields.get("restarted", 0.0))


def _requirements(name: str, text: str) -> Requirements:
    return units.requirements(name, units.parse(text))


@lru_cache(maxsize=4096)
def _shared_requirements(text: str) -> Requirements:
    return _requirements("any.service", text)


def held(holders: Iterable[Item], orders: Iterable[Item]) -> Iterator[Held]:
    """Where units are, from the keys below `holder/` and `placed/`."""
    told: dict[str, dict[str, Order]] = defaultdict(dict)
    who = {item.key.partition("/")[2]: (item.value or b"").decode() for item in holders}
    for item in orders:
        _, machine, name = item.key.split("/", 2)
        if item.value is not None:
            told[name][machine] = changes.order_from(item.value)
    for name in sorted(who.keys() | told.keys()):
        yield Held(name, who.get(name, ""), told.get(name, {}))


def everything(found: Iterable[Event], places: Iterable[Held]) -> list[Event]:
    """All that there is, in the order in which the engine has to hear it."""
    last = list[Event]()
    first = list[Event]()
    for event in found:
        (last if isinstance(event, StateSet) else first).append(event)
    return [*first, *places, *last, Ready()]


def refusals(names: Iterable[str], places: Iterable[Held]) -> tuple[Held, ...]:
    """How it is with units whose changes were refused."""
    found = {event.unit: event for event in places}
    return tuple(found.get(name, Held(name)) for name in sorted(names))


class Feed:
    """Batches of events: first all that there is, ended by `Ready`, then what happens.

    A context manager, which ends its watches.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._first: Sequence[Event] = ()
        """Told before what happened while it was read, which is in the queue already."""
        self._queue: asyncio.Queue[Sequence[Event] | Exception] = asyncio.Queue()
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Feed:
        reader, found, revision = Reader(), [], 0
        # Each kind is watched from where it was read: nothing is missed, and what is told twice
        # changes nothing.
        for kind in KINDS[:-1]:
            items, revision = await self._store.read(kind)
            found += list(reader.events(items))
            self._watch(reader, kind, revision + 1)
        orders, revision = await self._store.read("placed/")
        self._watch(reader, "placed/", revision + 1, only_deletes=True)
        holders, _ = await self._store.read("holder/")
        self._first = everything(found, held(holders, orders))
        return self

    async def __aexit__(self, *exc: object) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def __aiter__(self) -> AsyncGenerator[Sequence[Event], None]:
        """Raises StoreError when a watch ends."""
        yield self._first
        while True:
            # What has come meanwhile is told together, so that decisions are written together.
            batches = [await self._queue.get()]
            while not self._queue.empty():
                batches.append(self._queue.get_nowait())
            events = list[Event]()
            for batch in batches:
                if isinstance(batch, Exception):
                    raise batch
                events += batch
            yield events

    def again(self, events: Sequence[Event], delay: float) -> None:
        """Hand out events after a while, behind those that come meanwhile."""
        asyncio.get_running_loop().call_later(delay, self._queue.put_nowait, events)

    def _watch(self, reader: Reader, kind: str, revision: int, only_deletes: bool = False) -> None:
        async def run() -> None:
            try:
                watch = self._store.watch(kind, revision, only_deletes=only_deletes)
                async for items in watch:
                    self._queue.put_nowait(list(reader.events(items)))
            except StoreError as error:
                self._queue.put_nowait(error)

        self._tasks.append(asyncio.create_task(run(), name=f"fleet-{kind}"))
