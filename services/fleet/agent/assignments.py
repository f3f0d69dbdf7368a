"""This machine's assignments and their unit files, as read from the registry."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace

from services.fleet.agent.reconcile import AssignedUnit
from services.fleet.model import JobState, Unit
from services.fleet.registry import Item, Store, StoreError, changes
from services.fleet.registry.feed import decode_units
from services.lib.runtime.tasks import until_first_error


class Assignments:
    """A local copy of the assignments. Methods raise StoreError.

    `on_change` receives a unit's name, and whether its assignment was created or deleted. `ready`
    is called when there is something to reconcile.
    """

    def __init__(
        self,
        store: Store,
        machine_id: str,
        on_change: Callable[[str, bool], None],
        ready: Callable[[], None],
    ) -> None:
        self.by_name: dict[str, AssignedUnit] = {}
        self._store = store
        self._prefix = f"placed/{machine_id}/"
        self._on_change = on_change
        self._ready = ready
        self._unfetched: set[str] = set()
        """The assigned units whose contents still have to be fetched."""
        self._fetch_needed = asyncio.Event()

    async def read(self) -> int:
        """Read all assignments, and return the revision from which to `follow` them."""
        items, revision = await self._store.read(self._prefix)
        gone = self.by_name.keys() - map(_unit_name, items)
        deletions = [Item(self._prefix + name, None, revision) for name in gone]
        self._update([*deletions, *items])
        return revision

    async def follow(self, revision: int) -> None:
        """Apply changes and fetch unit files until cancelled."""
        await until_first_error(self._watch(revision), self._fetch_units())

    async def _watch(self, revision: int) -> None:
        async for items in self._store.watch(self._prefix, revision + 1):
            # The engine takes a unit from a live machine by making its assignment inactive. If one
            # is deleted without that, the registry may have been lost, so reconnect and verify it.
            if any(item.value is None and self._is_wanted(item) for item in items):
                raise StoreError("an assignment has been deleted without notice")
            self._update(items)
        raise StoreError("the watch on this machine's assignments has ended")

    def _is_wanted(self, item: Item) -> bool:
        known = self.by_name.get(_unit_name(item))
        return known is not None and known.assignment.desired is not JobState.INACTIVE

    def _update(self, items: Sequence[Item]) -> None:
        for item in items:
            self._apply(item)
        if self._unfetched:
            self._fetch_needed.set()
        else:
            self._ready()

    def _apply(self, item: Item) -> None:
        name = _unit_name(item)
        before = self.by_name.pop(name, None)
        if before is None or item.value is None or item.revision != before.revision:
            is_new_or_gone = before is None or item.value is None
            self._on_change(name, is_new_or_gone)
        if item.value is None:
            return
        assignment = changes.decode_assignment(item.value)
        unit = before.unit if before else Unit(name, "")  # Empty until `_fetch_units` reads it.
        reason = changes.load(item.value).get("reason", "")
        self.by_name[name] = AssignedUnit(unit, assignment, item.revision, reason)
        if assignment.desired is not JobState.INACTIVE and unit.hash != assignment.hash:
            self._unfetched.add(name)

    async def _fetch_units(self) -> None:
        """Fetch the contents of newly assigned units, in batches."""
        while True:
            await self._fetch_needed.wait()
            self._fetch_needed.clear()
            names = self._unfetched
            self._unfetched = set()
            found = await self._store.get([f"units/{name}" for name in names])
            for unit, _ in decode_units(found.values()):
                if assigned := self.by_name.get(unit.name):
                    self.by_name[unit.name] = replace(assigned, unit=unit)
            self._ready()


def _unit_name(assignment: Item) -> str:
    return assignment.key.rpartition("/")[2]
