"""The one machine that writes the records to etcd.

It has an election of its own, because the engine's leader may be an older fleetd without DNS.
The records have no lease, so they stay while there is no publisher.

`Catalog` takes in the machines, assignments and unit states, and says which record each copy should
have. A *copy* is a unit on one machine. This module writes the differences.

Normally, a copy gets a record only if the unit is assigned to that machine. But if the registry is
emptied or restored from a backup, assignments are lost, and the machines keep their units running
without them. A kept copy gets a record if it had one before.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import islice

from services.cluster.dns import records
from services.cluster.dns.catalog import SOURCES, Catalog, Copy
from services.cluster.dns.pages import PAGE_KEYS, PagedStore
from services.cluster.dns.records import Record
from services.fleet.registry import Change, Guard, Item, StoreError
from services.fleet.registry.election import campaign
from services.fleet.registry.feed import DECODE_ERRORS
from services.lib.runtime.tasks import until_first_error

log = logging.getLogger("strake.fleet.dns")


async def run(
    store: PagedStore, machine_id: str, ttl: int, former: Callable[[], Iterable[Copy]]
) -> None:
    """Campaign and publish until cancelled. Raises StoreError.

    If the registry has just been emptied or restored, `former` returns the copies that had records
    before that, as this machine remembers them. Otherwise it returns none.
    """
    while True:
        await campaign(
            store,
            records.PUBLISHER,
            machine_id,
            ttl,
            lambda guard: _Term(store, guard).run(former),
        )


class _Term:
    """One period as the publisher. Every write has `guard`, which holds while the period lasts."""

    def __init__(self, store: PagedStore, guard: Guard) -> None:
        self._store = store
        self._guard = guard
        self._published: dict[Copy, Record] = {}
        self._invalid: list[str] = []
        self._catalog = Catalog()
        self._wakeup = asyncio.Event()

    async def run(self, former: Callable[[], Iterable[Copy]]) -> None:
        log.info("this machine now publishes the DNS records")
        revision = await self._store.scan(f"{records.MARKER}/", self._note_published)
        # Tell the catalog which copies may have a record without an assignment: the kept ones that
        # an earlier publisher has accepted, and those in `former`.
        kept = (copy for copy, record in self._published.items() if record.kept)
        self._catalog = Catalog((*kept, *former()))
        # Check every record in etcd, so that those of copies that are gone are deleted.
        self._catalog.changed.update(self._published)
        restored, restored_revision = await self._store.read(records.RESTORED)
        self._catalog.is_restored = bool(restored)
        revisions = [await self._store.scan(kind, self._catalog.apply) for kind in SOURCES]
        work = [self._write(), self._until_replaced(revision)]
        if restored:
            work.append(self._follow_restored_key(restored_revision))
        await until_first_error(*work, *map(self._follow, SOURCES, revisions))

    async def _follow_restored_key(self, revision: int) -> None:
        """Clear the catalog's `is_restored` when the key `restored` expires.

        After a restore onto new members, it is possible that no member remembers which copies had
        records. So while that key exists, the catalog believes each machine's own list of the units
        that it keeps running.
        """
        async for _ in self._store.watch(records.RESTORED, revision + 1, only_deletes=True):
            self._catalog.is_restored = False

    def _note_published(self, item: Item) -> None:
        """Remember a record that is in etcd, or mark its key for deletion.

        A key is deleted if its value is invalid, belongs under another key, or is a copy's second
        record.
        """
        with suppress(*DECODE_ERRORS):
            record = records.decode(item.value or b"")
            copy = record.unit, record.machine
            if record.key == item.key and copy not in self._published:
                self._published[copy] = record
                return
        self._invalid.append(item.key)

    async def _follow(self, prefix: str, revision: int) -> None:
        async for items in self._store.watch(prefix, revision + 1):
            for item in items:
                self._catalog.apply(item)
            self._wakeup.set()

    async def _until_replaced(self, revision: int) -> None:
        """Raise StoreError once the key that makes this machine the publisher is deleted.

        Deleting the key does not end its lease, so renewals of the lease would not reveal the loss.
        """
        async for _ in self._store.watch(self._guard.key, revision + 1, only_deletes=True):
            raise StoreError("this machine no longer publishes the DNS records")

    async def _write(self) -> None:
        """Delete the invalid keys, write all records and the marker, and then write each change.

        The marker is a random value that is written once in a registry. By a changed marker, the
        other machines recognize that the registry has been replaced.
        """
        await self._commit([Change(guards=(self._guard,), deletes=(key,)) for key in self._invalid])
        await self._publish()
        marker = (records.MARKER, os.urandom(8).hex().encode())
        no_marker_yet = Guard(records.MARKER, exists=False)
        await self._store.commit([Change(guards=(self._guard, no_marker_yet), puts=(marker,))])
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            await self._publish()

    async def _publish(self) -> None:
        changed = self._catalog.changed
        while copies := list(islice(changed, PAGE_KEYS)):
            changed.difference_update(copies)
            updates = [self._change(copy) for copy in copies]
            await self._commit([update for update in updates if update])

    def _change(self, copy: Copy) -> Change | None:
        """Return the transaction that updates a copy's record, and count that as published."""
        old = self._published.pop(copy, None)
        new = self._catalog.record(copy)
        if new:
            self._published[copy] = new
        if old == new:
            return None
        puts = ((new.key, records.encode(new)),) if new else ()
        new_key = new.key if new else None
        deletes = (old.key,) if old and old.key != new_key else ()
        return Change((self._guard,), puts, deletes)

    async def _commit(self, changes: list[Change]) -> None:
        if changes and not all(await self._store.commit(changes)):
            raise StoreError("this machine no longer publishes the DNS records")
