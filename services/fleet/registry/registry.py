"""The registry: what users want, who takes part, and what was decided."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from services.fleet.engine.events import Held, MachineSet
from services.fleet.model import Desired, Machine, Placement, Removal, Unit, UnitState
from services.fleet.registry import changes
from services.fleet.registry.coalescer import Coalescer
from services.fleet.registry.feed import Feed, Reader, held, readable, refusals, unit_from
from services.fleet.registry.migration import take_over
from services.fleet.registry.store import Change, Guard, Item, Store, StoreError

log = logging.getLogger("strake.fleet.registry")

TRIES = 10
"""Of a change that somebody else forestalls each time."""
_SMALL = 1 << 14
"""Bytes of a change that is joined with others: etcd may refuse a large one."""

Stored = tuple[Unit, int]
"""A unit, and the revision of its last change."""


class Registry:
    """On any store. Every method may raise StoreError."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self._join = Coalescer(store.commit)
        self._ask = Coalescer(self._get_all)

    async def open(self, old: Store | None = None) -> None:
        """Write the version of the keys, or check it. `old` has those of fleet 1.0, if any."""
        await self._check_version()
        if old is not None and (count := await take_over(self.store, old)):
            log.info("%d units of fleet 1.0 are taken over", count)

    async def _check_version(self) -> None:
        value = str(changes.LAYOUT).encode()
        if await self._commit(Change((Guard("version", exists=False),), (("version", value),))):
            return
        ((item, *_), _) = await self.store.read("version")
        if item.value != value:
            found = (item.value or b"").decode(errors="replace")
            raise StoreError(
                f"the registry has layout {found}, and this version knows {changes.LAYOUT}",
                "update this machine",
            )

    # Units

    async def units(self) -> tuple[Unit, ...]:
        """All units, by name."""
        items, _ = await self.store.read("units/")
        return tuple(unit for unit, _ in readable(items))

    async def put(self, unit: Unit) -> None:
        """Write a unit, new or not."""
        await self._commit(changes.put_unit(unit))

    async def set_desired(self, name: str, desired: Desired, known: Stored | None = None) -> bool:
        """Say what is wanted of a unit; False if there is none.

        `known` is how it was read a moment ago, which saves reading it again.
        """
        return await self._change(name, known, desired=desired)

    async def restart(self, name: str, before: float) -> bool:
        """Have a unit started again where it was started `before`; False if there is none."""
        return await self._change(name, None, restarted=before)

    async def destroy(self, name: str) -> bool:
        """Stop and forget a unit; False if there is none."""
        key = f"units/{name}"
        return await self._commit(Change((Guard(key, exists=True),), (), (key,)))

    async def _change(self, name: str, known: Stored | None, **fields: object) -> bool:
        for _ in range(TRIES):
            known = known or await self._unit(name)
            if known is None:
                return False
            unit, revision = known
            changed = replace(unit, **fields)  # type: ignore[arg-type]
            if changed == unit or await self._commit(changes.put_unit(changed, revision)):
                return True
            known = None
        raise StoreError(f"{name} is changed by others all the time", "try again")

    async def _unit(self, name: str) -> Stored | None:
        item = (await self.get(f"units/{name}")).get(f"units/{name}")
        return (unit_from(name, item.value or b""), item.revision) if item else None

    # Machines

    async def machines(self) -> tuple[Machine, ...]:
        """Who takes part now, by number."""
        reader, found = Reader(), dict[str, Machine]()
        for kind in ("machines/", "changed/"):
            items, _ = await self.store.read(kind)
            for event in reader.events(items):
                if isinstance(event, MachineSet):
                    found[event.machine.number] = event.machine
        return tuple(found.values())

    async def join(self, machine: Machine, lease: int) -> None:
        """Take part for as long as a lease lives."""
        if not await self._commit(changes.join(machine, lease)):
            raise StoreError(f"machine {machine.number} cannot join", "its lease is over")

    async def twin(self, machine: Machine) -> str:
        """Where there is another machine with this one's number; empty if there is none."""
        key = f"machines/{machine.number}"
        for item in (await self.store.read(key))[0]:
            address = changes.load(item.value or b"{}").get("address") if item.key == key else ""
            if address and machine.address and address != machine.address:
                return str(address)
        return ""

    async def change_machine(
        self, number: str, metadata: Mapping[str, str] = {}, cordoned: bool | None = None
    ) -> None:
        """Change metadata, where an empty value hides a key, or whether it takes units."""
        key = f"changed/{number}"
        for _ in range(TRIES):
            items, _ = await self.store.read(key)
            item = next((one for one in items if one.key == key), None)
            fields = changes.load(item.value) if item and item.value else {}
            fields["metadata"] = {**fields.get("metadata", {}), **metadata}
            if cordoned is not None:
                fields["cordoned"] = cordoned
            guard = Guard(key, revision=item.revision if item else 0)
            if await self._commit(Change((guard,), ((key, changes.dump(fields)),))):
                return
        raise StoreError(f"machine {number} is changed by others all the time", "try again")

    async def states(self, unit: str = "") -> tuple[UnitState, ...]:
        """What machines say of their units, or of one."""
        items: Collection[Item]
        if unit:
            # Whoever says something takes part, by the same lease.
            machines, _ = await self.store.read("machines/")
            numbers = [item.key.partition("/")[2] for item in machines]
            items = (await self.get(*(f"states/{number}/{unit}" for number in numbers))).values()
        else:
            items, _ = await self.store.read("states/")
        found = []
        for item in items:
            _, machine, name = item.key.split("/", 2)
            found.append(changes.state_from(machine, name, item.value or b""))
        return tuple(found)

    # Decisions

    def feed(self) -> Feed:
        """Everything as events of the engine."""
        return Feed(self.store)

    async def write(
        self, decisions: Sequence[Placement | Removal], *guards: Guard
    ) -> tuple[Held, ...]:
        """Write what an engine decided; returns how it is with units where that was refused.

        `guards` have to hold for each, such as that this engine still leads.
        """
        wanted = list(map(changes.decided, decisions))
        if guards:
            wanted = [replace(one, guards=(*guards, *one.guards)) for one in wanted]
        made = await self.store.commit(wanted)
        refused = {one.unit for one, done in zip(decisions, made, strict=True) if not done}
        if not refused:
            return ()
        holders, _ = await self.store.read("holder/")
        orders, _ = await self.store.read("placed/")
        return refusals(refused, held(holders, orders))

    # Keys

    async def get(self, *keys: str) -> Mapping[str, Item]:
        """Those of these keys that there are."""
        return await self._ask(keys) if keys else {}

    async def _get_all(self, asked: Sequence[Sequence[str]]) -> Sequence[Mapping[str, Item]]:
        found = await self.store.get([key for keys in asked for key in keys])
        return [{key: found[key] for key in keys if key in found} for keys in asked]

    async def _commit(self, change: Change) -> bool:
        if sum(len(value) for _, value in change.puts) <= _SMALL:
            return await self._join(change)
        (made,) = await self.store.commit([change])
        return made
