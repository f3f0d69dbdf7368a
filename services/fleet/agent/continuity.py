"""Protection against a registry that is new, empty or restored from an older backup.

An agent stops the units that the registry does not assign to it. That is right only if the registry
knows everything that the agent has acted on. The agent therefore keeps a marker in the registry,
advances it whenever its assignments change, and remembers it under /run.

If the marker is missing or has gone back, the agent keeps each unit that the registry would make it
stop: it leaves the unit alone, and announces it. A unit is no longer kept once the registry agrees
with the machine again, or once an operator discards it with `fleetctl recover`.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Mapping
from typing import Any, Protocol

from services.fleet.agent.reconcile import AssignedUnit, LocalUnit, agrees
from services.fleet.agent.unit_files import now
from services.fleet.model import JobState, Outcome, Unit
from services.fleet.registry import Change, Guard, Store, StoreError, changes
from services.fleet.registry.retained_units import announcements
from services.lib.runtime.tasks import until_first_error

log = logging.getLogger("strake.fleet.agent")

SETTLE_S = 10.0
"""After a registry has been replaced, the other machines have this long to announce their units."""
_ADVANCE_DELAY_S = 0.2
"""The minimum interval between writes of the marker."""


class PersistentStorage(Protocol):
    """Storage that survives a restart of the agent."""

    registry: dict[str, Any]


class RegistryLossGuard:
    """One machine's marker and kept units. Methods raise StoreError."""

    def __init__(
        self, store: Store, machine_id: str, memory: PersistentStorage, changed: Callable[[], None]
    ) -> None:
        self._store = store
        self._machine_id = machine_id
        self._memory = memory
        self._changed = changed
        self._key = f"seen/{machine_id}"
        remembered = memory.registry
        self._token = remembered.get("token", "")
        self._count = remembered.get("count", 0)
        self.kept: set[str] = set(remembered.get("kept", ()))
        self._announced = set(self.kept)
        """The units that may have an announcement, the key `kept/UNIT/MACHINE`, in the registry."""
        self._settled_at = 0.0
        self._stale = asyncio.Event()
        """Set when the marker has to be advanced."""
        self._shrunk = asyncio.Event()
        """Set when a unit has been removed from `kept`."""

    async def verify(
        self, local: Mapping[str, LocalUnit], assigned: Mapping[str, AssignedUnit]
    ) -> bool:
        """Return whether the registry is the known one. If not, keep the units that it would stop.

        Call this after reading the assignments, and before acting on them.
        """
        item = (await self._store.get([self._key])).get(self._key)
        marker = item.value if item and item.value else b""
        token, _, count = marker.decode().partition(" ")  # A random token, and a counter.
        if self._token:
            if token == self._token and count.isdecimal() and int(count) >= self._count:
                self._count = int(count)
                return True
            known = False
        elif not local or assigned:
            # No marker is remembered, but nothing runs here, or the registry knows this machine.
            known = True
        else:  # An older fleetd loaded the units. Trust the registry unless it has no units at all.
            stored_units, _ = await self._store.read("units/")
            known = bool(stored_units)
        if not known:
            self._keep_units(local, assigned)
        new_token = os.urandom(8).hex()
        await self._write(new_token, count=0, guards=())
        return known

    def advance(self) -> None:
        """Note that the assignments have changed, so that older backups are recognized."""
        self._stale.set()

    def review(self, local: Mapping[str, LocalUnit], assigned: Mapping[str, AssignedUnit]) -> None:
        """Give up keeping the units that are gone, or on which the registry agrees again."""
        for name in sorted(self.kept):
            if name not in local or agrees(assigned.get(name), local[name].state):
                self._release(name, "it no longer differs from the registry")

    async def may_start_exclusive(self, name: str) -> bool:
        """Return whether it is certain that no other machine keeps a copy of a unit."""
        if now() < self._settled_at:
            return False
        kept_copies, _ = await announcements(self._store, name)
        return not kept_copies

    async def announce(self, local: Mapping[str, LocalUnit], lease: int) -> int:
        """Publish the kept units, with all that is needed to submit them.

        Return a revision that is not older than the announcements, or 0 if there are none.
        """
        self._announced |= self.kept
        puts = []
        for name in sorted(self.kept & local.keys()):
            desired = JobState.LAUNCHED if local[name].state.since else JobState.LOADED
            unit = Unit(name, local[name].contents, desired)
            puts.append(changes.keep(unit, self._machine_id, lease))
        if not puts:
            return 0
        await self._store.commit(puts)
        _, revision = await self._store.read(self._key)
        return revision

    async def run(self, revision: int, withdrawn: Callable[[str], object]) -> None:
        """Advance the marker and follow the kept units until cancelled.

        `revision` comes from `announce`. `withdrawn` is called for each unit whose announcement and
        state have been deleted from the registry.
        """
        discards = [self._watch_discards(revision)] if self.kept else []
        await until_first_error(self._advance_marker(), self._withdraw(withdrawn), *discards)

    async def _advance_marker(self) -> None:
        while True:
            await self._stale.wait()
            self._stale.clear()
            try:
                await self._write(self._token, self._count + 1, (Guard(self._key, self._marker),))
            except BaseException:
                self._stale.set()  # Try again after reconnecting.
                raise
            await asyncio.sleep(_ADVANCE_DELAY_S)

    async def _withdraw(self, withdrawn: Callable[[str], object]) -> None:
        while self._announced:
            for name in self._announced - self.kept:
                await self._store.commit([changes.withdraw(name, self._machine_id)])
                self._announced.discard(name)
                withdrawn(name)
            await self._shrunk.wait()
            self._shrunk.clear()

    async def _watch_discards(self, revision: int) -> None:
        async for items in self._store.watch("kept/", revision + 1):
            for item in items:
                _, name, machine = item.key.split("/")
                is_ours = machine == self._machine_id and name in self.kept
                if is_ours and changes.load(item.value or b"{}").get("discard"):
                    self._release(name, "an operator has discarded it")

    def _keep_units(
        self, local: Mapping[str, LocalUnit], assigned: Mapping[str, AssignedUnit]
    ) -> None:
        self._settled_at = now() + SETTLE_S
        self.kept = {
            name
            for name, unit in local.items()
            if unit.state.outcome is not Outcome.REFUSED
            if not agrees(assigned.get(name), unit.state)
        }
        self._remember()
        self._log_replacement()

    def _release(self, name: str, reason: str) -> None:
        log.info("no longer keeping %s: %s", name, reason)
        self.kept.discard(name)
        self._remember()
        self._shrunk.set()
        self._changed()

    @property
    def _marker(self) -> bytes:
        return f"{self._token} {self._count}".encode()

    async def _write(self, token: str, count: int, guards: tuple[Guard, ...]) -> None:
        change = Change(guards, ((self._key, f"{token} {count}".encode()),))
        applied = await self._store.commit([change])
        if not applied[0]:
            raise StoreError("this machine's marker in the registry has changed")
        self._token = token
        self._count = count
        self._remember()

    def _remember(self) -> None:
        try:
            fields = {"token": self._token, "count": self._count, "kept": sorted(self.kept)}
            self._memory.registry = fields
        except OSError as error:
            log.warning("cannot remember the state of the registry: %s", error)

    def _log_replacement(self) -> None:
        log.warning("the registry is new, or it was restored from an older backup")
        if self.kept:
            log.warning(
                "keeping %s, which the registry would stop: restore a current backup,"
                " or run `fleetctl recover`",
                ", ".join(sorted(self.kept)),
            )
