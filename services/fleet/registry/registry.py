"""High-level registry operations on units, machines and scheduling decisions.

Most methods build a `Change`, which is a transaction, and commit it. A change of an existing unit
or machine is a compare-and-swap, which is repeated if another writer was faster.

A unit is stored at `units/NAME`, and its state on one machine at `states/MACHINE/NAME`. What a live
machine says about itself is at `machines/MACHINE`. An operator's overrides for that machine, such
as metadata or a cordon, are at `changed/MACHINE`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from typing import Any

from services.fleet.events import AssignmentsObserved, MachineSet
from services.fleet.goals import GoalDecision
from services.fleet.model import Drain, FleetMachine, JobState, Placement, Removal, Unit
from services.fleet.registry import changes, goal_keys, variables
from services.fleet.registry.coalescer import Coalescer
from services.fleet.registry.feed import (
    DECODE_ERRORS,
    EventDecoder,
    Feed,
    conflict_events,
    decode_unit,
    decode_units,
    observed_assignments,
)
from services.fleet.registry.migration import migrate
from services.fleet.registry.store import Change, Guard, Item, Store, StoreError
from services.fleet.unit import timers
from services.fleet.unit_state import UnitState

log = logging.getLogger("strake.fleet.registry")

MAX_ATTEMPTS = 10
"""The number of compare-and-swap attempts before an update of a contended key fails."""
_MAX_COALESCED_BYTES = 1 << 14
"""Larger changes are committed alone. etcd may reject one, which would fail its whole batch."""

Stored = tuple[Unit, int]
"""A unit and its modification revision."""


def transaction(decision: Placement | Removal | GoalDecision) -> Change:
    """Build the transaction for any decision of the engine."""
    if isinstance(decision, Placement):
        return changes.place(decision)
    if isinstance(decision, Removal):
        return changes.remove(decision)
    return goal_keys.for_decision(decision)


def _set_cordon(fields: dict[str, Any], cordoned: bool | None, drain: Drain | None) -> None:
    # Uncordoning ends a drain. An older release of fleet uncordons without removing the
    # drain. So a drain on a machine that is not cordoned is removed too, because the next
    # cordon would otherwise bring it back.
    if cordoned is False or not fields.get("cordoned"):
        fields.pop("drain", None)
    if cordoned is not None:
        fields["cordoned"] = cordoned
    if drain is not None:
        # Only a forced drain may move units away from their data. A leader of base 2027-01-04
        # moves them in any drain, unless `keep_single_writers` is set.
        keeps_data = drain.keep_single_writers or not drain.force
        drain = replace(drain, keep_single_writers=keeps_data)
        fields |= {"cordoned": True, "drain": asdict(drain)}


class Registry:
    """The cluster state in a `Store`. Every method may raise StoreError."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self._coalesced_commit = Coalescer(store.commit)
        self._coalesced_get = Coalescer(self._get_all)

    async def open(self, old: Store | None = None) -> None:
        """Initialize or verify the layout version, then migrate fleet 1.0's units from `old`."""
        await self._check_version()
        if old is not None and (count := await migrate(self.store, old)):
            log.info("migrated %d units from fleet 1.0", count)

    async def _check_version(self) -> None:
        own_layout = str(changes.LAYOUT_VERSION).encode()
        if await self._commit(changes.initialize()):
            return
        items, _ = await self.store.read("version")
        item, *_others = items
        if item.value != own_layout:
            stored_layout = (item.value or b"").decode(errors="replace")
            raise StoreError(
                f"the registry has layout {stored_layout}, "
                f"but this version supports layout {changes.LAYOUT_VERSION}",
                "update this machine",
            )

    # Units

    async def units(self) -> tuple[Unit, ...]:
        """Return all units, sorted by name."""
        items, _ = await self.store.read("units/")
        return tuple(unit for unit, _ in decode_units(items))

    async def unit(self, name: str) -> Unit | None:
        """Return a unit, or None if it does not exist."""
        stored = await self._unit(name)
        return stored[0] if stored else None

    async def put(self, unit: Unit) -> None:
        """Create or overwrite a unit."""
        await self._commit(changes.put_unit(unit))

    async def set_desired(self, name: str, desired: JobState, known: Stored | None = None) -> bool:
        """Set a unit's desired state. Return False if the unit does not exist.

        Pass a recently read value as `known` to save a read.
        """

        def change(unit: Unit) -> Unit:
            if unit.desired is desired:
                return unit
            # A timer that is started with a `last_run` makes up for the runs that it has missed
            # since then. After a stop by the operator, only one with `Persistent=true` should.
            remembers = unit.last_run and timers.read(name, unit.contents).is_persistent
            last_run = unit.last_run if remembers else 0.0
            return replace(unit, desired=desired, finished=False, last_run=last_run)

        return await self._change(name, known, change)

    async def restart(self, name: str, before: float) -> bool:
        """Request a restart of each copy that was started before the Unix time `before`.

        Return False if the unit does not exist.
        """
        return await self._change(
            name, None, lambda unit: replace(unit, restarted=before, finished=False)
        )

    async def stop(self, name: str, request: float) -> bool:
        """Set a unit's desired state to `LOADED`, and request that it is stopped.

        The desired state alone is not always enough. A service that a timer has started is already
        `LOADED`, and runs all the same. So the Unix time `request` is stored in the unit's field
        `restarted`, and the machine stops a `LOADED` unit whenever that field rises. `request` must
        therefore be later than the present value. Return False if the unit does not exist.
        """
        return await self._change(
            name,
            None,
            lambda unit: replace(unit, desired=JobState.LOADED, restarted=request, finished=False),
        )

    async def finish(self, state: UnitState) -> None:
        """Record that a `RunOnce=` unit has ended, unless it has been changed or restarted."""

        def change(unit: Unit) -> Unit:
            launched = unit.desired is JobState.LAUNCHED
            same_run = launched and unit.hash == state.hash and unit.restarted <= state.since
            return replace(unit, finished=True) if same_run else unit

        await self._change(state.name, None, change)

    async def record_run(self, state: UnitState) -> None:
        """Store the time of a timer's last run, so that its next machine knows what was missed."""

        def change(unit: Unit) -> Unit:
            is_later = unit.desired is JobState.LAUNCHED and unit.last_run < state.last_run
            return replace(unit, last_run=state.last_run) if is_later else unit

        await self._change(state.name, None, change)

    async def destroy(self, name: str) -> bool:
        """Delete a unit with its variables. Return False if it does not exist."""
        key = f"units/{name}"
        items, _ = await self.store.read(variables.key(name, ""))
        destroyed = await self._commit(Change((Guard(key, exists=True),), deletes=(key,)))
        if items:
            await self.store.commit([Change(deletes=(item.key,)) for item in items])
        return destroyed

    async def _change(
        self, name: str, known: Stored | None, change: Callable[[Unit], Unit]
    ) -> bool:
        """Apply `change` to a unit by compare-and-swap. Return False if there is no such unit."""
        for _ in range(MAX_ATTEMPTS):
            known = known or await self._unit(name)
            if known is None:
                return False
            unit, revision = known
            changed = change(unit)
            if changed == unit or await self._commit(changes.put_unit(changed, revision)):
                return True
            known = None
        raise StoreError(f"too many concurrent updates of {name}", "try again")

    async def _unit(self, name: str) -> Stored | None:
        item = (await self.get(f"units/{name}")).get(f"units/{name}")
        return (decode_unit(name, item.value or b""), item.revision) if item else None

    # Machines

    async def machines(self) -> tuple[FleetMachine, ...]:
        """Return the live machines, sorted by ID."""
        decoder = EventDecoder()
        by_id: dict[str, FleetMachine] = {}
        # An override gives a second `MachineSet` for its machine, which replaces the first.
        for kind in ("machines/", "changed/"):
            items, _ = await self.store.read(kind)
            for event in decoder.events(items):
                if isinstance(event, MachineSet):
                    by_id[event.machine.id] = event.machine
        return tuple(by_id.values())

    async def join(self, machine: FleetMachine, lease: int) -> None:
        """Register a machine until `lease` expires."""
        if not await self._commit(changes.join(machine, lease)):
            raise StoreError(f"machine {machine.id} cannot join", "its lease has expired")

    async def find_duplicate(self, machine: FleetMachine) -> str:
        """Return the IP address of another machine that has the same ID, or an empty string.

        A registration counts as another machine's only if both addresses are known, and differ.
        """
        key = f"machines/{machine.id}"
        items, _ = await self.store.read(key)
        for item in items:
            address = changes.decode_machine(machine.id, item.value or b"", changed=None).address
            if item.key == key and address and machine.address not in ("", address):
                return address
        return ""

    async def change_machine(
        self,
        machine_id: str,
        metadata: Mapping[str, str] = {},
        cordoned: bool | None = None,
        drain: Drain | None = None,
    ) -> None:
        """Override a machine's metadata or cordon flag, or request a drain.

        An empty metadata value removes that key from the machine's metadata. With `cordoned=None`,
        the flag stays as it is. A drain cordons the machine, and lasts until the machine is
        uncordoned.
        """
        key = f"changed/{machine_id}"
        for _ in range(MAX_ATTEMPTS):
            items, _ = await self.store.read(key)
            item = next((entry for entry in items if entry.key == key), None)
            fields = changes.load(item.value) if item and item.value else {}
            fields["metadata"] = {**fields.get("metadata", {}), **metadata}
            _set_cordon(fields, cordoned, drain)
            guard = Guard(key, revision=item.revision if item else 0)
            if await self._commit(Change((guard,), ((key, changes.dump(fields)),))):
                return
        raise StoreError(f"too many concurrent updates of machine {machine_id}", "try again")

    async def default_metadata(self, machine_ids: Collection[str], key: str, value: str) -> None:
        """Give the metadata `key=value` to those live machines that have no setting for `key`."""
        pending = list(machine_ids)
        for _ in range(MAX_ATTEMPTS):
            kinds = ("machines", "changed")
            items = await self.get(*(f"{kind}/{machine}" for machine in pending for kind in kinds))
            planned = {
                machine: change
                for machine in pending
                if (change := changes.default_metadata(machine, items, key, value))
            }
            applied = await self.store.commit(list(planned.values())) if planned else ()
            pending = [machine for machine, done in zip(planned, applied, strict=True) if not done]
            if not pending:
                return
        raise StoreError(f"too many concurrent updates of machine {pending[0]}", "try again")

    async def states(self, unit: str = "") -> tuple[UnitState, ...]:
        """Return the reported states of all units, or only those of `unit`."""
        items: Collection[Item]
        if unit:
            # States share their machine's lease, so only live machines can have any.
            machines, _ = await self.store.read("machines/")
            machine_ids = [item.key.partition("/")[2] for item in machines]
            by_key = await self.get(*(f"states/{machine_id}/{unit}" for machine_id in machine_ids))
            items = by_key.values()
        else:
            items, _ = await self.store.read("states/")
        states = []
        for item in items:
            with suppress(*DECODE_ERRORS):  # The engine logs malformed states.
                _, machine, name = item.key.split("/", 2)
                states.append(changes.decode_state(machine, name, item.value or b""))
        # Version 1 of fleetd publishes a state before it has read systemd's fields. Such a state
        # has an empty `load`, and is left out.
        return tuple(state for state in states if state.load)

    # Decisions

    def feed(self) -> Feed:
        """Return a feed of engine events for this registry."""
        return Feed(self.store)

    async def write(
        self, decisions: Sequence[Placement | Removal | GoalDecision], *guards: Guard
    ) -> tuple[AssignmentsObserved, ...]:
        """Commit scheduling decisions. Return the stored assignments of units whose commit failed.

        `guards` are added to every transaction, for example to verify that the engine is still the
        leader. A failed write of an update's or a rebalancing's progress is not returned. It fails
        only because a key has changed, and the engine gets that change from its feed.
        """
        transactions = list(map(transaction, decisions))
        if guards:
            transactions = [
                replace(entry, guards=(*guards, *entry.guards)) for entry in transactions
            ]
        applied = await self.store.commit(transactions)
        failed = (entry for entry, done in zip(decisions, applied, strict=True) if not done)
        conflicts = {entry.unit for entry in failed if isinstance(entry, Placement | Removal)}
        if not conflicts:
            return ()
        holders, _ = await self.store.read("holder/")
        assignments, _ = await self.store.read("placed/")
        return conflict_events(conflicts, observed_assignments(holders, assignments))

    # Keys

    async def get(self, *keys: str) -> Mapping[str, Item]:
        """Return those of `keys` that exist. Concurrent calls are coalesced."""
        return await self._coalesced_get(keys) if keys else {}

    async def _get_all(self, requests: Sequence[Sequence[str]]) -> Sequence[Mapping[str, Item]]:
        found = await self.store.get([key for keys in requests for key in keys])
        return [{key: found[key] for key in keys if key in found} for keys in requests]

    async def _commit(self, change: Change) -> bool:
        if sum(len(value) for _, value in change.puts) <= _MAX_COALESCED_BYTES:
            return await self._coalesced_commit(change)
        (applied,) = await self.store.commit([change])
        return applied
