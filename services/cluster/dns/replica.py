"""A machine's copy of the DNS records, which outlasts restarts, reboots and the absence of etcd.

The registry is fleet's data in etcd. If it is replaced by an empty one, or restored from a backup,
it lacks records at first although the units still run. This machine then holds the records that it
had: it goes on answering with them. As soon as etcd has a record for web.service again, the held
records of web.service are dropped. Any records that are still held after `HOLD_S` are dropped too,
but only while etcd can be reached.

A registry counts as replaced in any of these cases:

- etcd's cluster ID has changed, or its revision has gone back.
- The *marker* has changed. That is the key `services`, which gets a random value once in each
  registry. The records are the keys below it, so one scan or watch covers both.
- etcd's history differs from the one that this machine has followed; see `_has_other_history`.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Container
from contextlib import suppress
from pathlib import Path

from services.cluster.dns import records
from services.cluster.dns.pages import PagedStore
from services.cluster.dns.records import Record
from services.cluster.dns.zone import Zone
from services.fleet.agent.unit_files import now
from services.fleet.registry import Item, StoreError
from services.fleet.registry.feed import DECODE_ERRORS
from services.lib import files
from services.lib.runtime.tasks import until_first_error

log = logging.getLogger("strake.fleet.dns")

HOLD_S = 60.0
_MAX_HISTORY_READS = 20
_RETRY_DELAY_S = 0.5
_SAVE_DELAY_S, _SAVE_DELAY_PER_RECORD_S = 0.2, 0.002
"""The pause between two saves. It grows with the zone, which bounds their share of the CPU."""
_COPY_DELAY_S = 10.0
"""The pause between two copies to the disk."""


class Replica:
    """Keeps `zone` equal to the records in etcd.

    It *saves* the zone to `path`, in /run, for the next process. Less often, it *copies* that file
    to `on_disk` for the next boot.
    """

    def __init__(
        self, store: PagedStore, zone: Zone, machine_id: str, path: Path, on_disk: Path
    ) -> None:
        self.is_current = asyncio.Event()
        """Set while the zone follows etcd."""
        self._store = store
        self._zone = zone
        self._path = path
        self._on_disk = on_disk
        self._marker = ""
        self._revision = 0
        self._cluster = ""
        self._held: dict[str, set[str]] = {}
        """The keys of the held records, by unit."""
        self._former: list[tuple[str, str]] = []
        self._hold_until = 0.0
        self._unsaved = asyncio.Event()
        self._uncopied = asyncio.Event()
        self._holding = asyncio.Event()
        if path.exists():
            self._load()
        else:
            self._load_after_boot(machine_id)

    def former(self) -> list[tuple[str, str]]:
        """Return the unit and the machine ID of each record from before the registry was replaced.

        The list is empty except during the time for which records are held.
        """
        return self._former

    async def run(self) -> None:
        """Follow etcd until cancelled."""
        try:
            await until_first_error(
                self._follow(), self._release_held(), self._keep_saved(), self._keep_copied()
            )
        finally:
            if self._unsaved.is_set():
                self._save()
            if self._uncopied.is_set():
                self._copy()

    async def _follow(self) -> None:
        while True:
            with suppress(StoreError):  # The agent logs that the registry is unreachable.
                await self._read()
                self.is_current.set()
                await self._apply_changes()
            self.is_current.clear()
            await asyncio.sleep(_RETRY_DELAY_S)

    async def _apply_changes(self) -> None:
        async for items in self._store.watch(records.MARKER, self._revision + 1):
            # The marker is deleted when the registry is emptied. Read everything again, so that the
            # records are held and not deleted.
            if any(item.key == records.MARKER and item.value is None for item in items):
                return
            for item in items:
                self._apply(item)
            self._revision = items[-1].revision
            self._unsaved.set()

    async def _read(self) -> None:
        """Read etcd's records into the zone. If the registry was replaced, hold the old ones."""
        in_etcd: dict[str, Record] = {}
        marker = ""

        def receive(item: Item) -> None:
            nonlocal marker
            if item.key == records.MARKER:
                marker = (item.value or b"").decode(errors="replace")
            elif record := _decode(item):
                # Keeping the known object avoids having two copies of the zone in memory.
                known = self._zone.get(item.key)
                in_etcd[item.key] = known if known is not None and known == record else record

        revision = await self._store.scan(records.MARKER, receive)
        cluster = await self._store.cluster_id(records.MARKER)
        # An empty `_marker` or `_cluster` is not known yet, and so is no sign of a change.
        is_other_registry = self._marker not in ("", marker) or self._cluster not in ("", cluster)
        has_gone_back = revision < self._revision
        if is_other_registry or has_gone_back or await self._has_other_history(in_etcd):
            self._hold()
        for key in self._gone(in_etcd):
            self._zone.delete(key)
        for record in in_etcd.values():
            self._put(record)
        self._marker = marker
        self._revision = revision
        self._cluster = cluster
        self._zone.is_loaded = True
        self._unsaved.set()

    async def _has_other_history(self, in_etcd: Container[str]) -> bool:
        """Return whether etcd's history differs from the history that this machine has followed.

        `in_etcd` has the keys that etcd has now. Suppose that this machine last saw revision 900
        (`_revision`), with a record that is not among them. If the record was simply deleted, etcd
        still shows it when asked for revision 900. If etcd says that revision 900 had no such
        record, that is not the revision 900 that this machine saw, so the registry was replaced.
        """
        if not self._revision:  # This machine has not followed etcd since it booted.
            return False
        for key in self._gone(in_etcd)[:_MAX_HISTORY_READS]:
            if await self._store.lacked(key, self._revision):
                return True
        return False

    def _gone(self, in_etcd: Container[str]) -> list[str]:
        """Return the keys of the zone's records that are neither in etcd nor held."""
        return [
            record.key
            for record in self._zone
            if record.key not in in_etcd and record.key not in self._held.get(record.unit, ())
        ]

    def _apply(self, item: Item) -> None:
        if item.key == records.MARKER:
            self._marker = (item.value or b"").decode(errors="replace")
        elif record := _decode(item):
            self._put(record)
        else:
            self._zone.delete(item.key)

    def _put(self, record: Record) -> None:
        """Add a record from etcd. It replaces all the held records of its unit."""
        for key in self._held.pop(record.unit, ()):
            self._zone.delete(key)
        self._zone.put(record)

    def _hold(self) -> None:
        """Begin to hold all records of the zone."""
        log.info("the registry is new or was restored: keeping its DNS records for %d s", HOLD_S)
        self._former = [(record.unit, record.machine) for record in self._zone]
        for record in self._zone:
            self._held.setdefault(record.unit, set()).add(record.key)
        self._hold_until = now() + HOLD_S
        self._holding.set()

    async def _release_held(self) -> None:
        """Delete the records that are still held after `HOLD_S`, but never while etcd is away."""
        while True:
            await self._holding.wait()
            while (left := self._hold_until - now()) > 0:
                await asyncio.sleep(left)
            await self.is_current.wait()
            if now() >= self._hold_until:  # Otherwise a new hold has begun during the wait.
                for keys in self._held.values():
                    for key in keys:
                        self._zone.delete(key)
                self._held = {}
                self._former = []
                self._holding.clear()
                self._unsaved.set()

    async def _keep_saved(self) -> None:
        while True:
            await self._unsaved.wait()
            count = self._save()
            await asyncio.sleep(_SAVE_DELAY_S + _SAVE_DELAY_PER_RECORD_S * count)

    async def _keep_copied(self) -> None:
        while True:
            await self._uncopied.wait()
            self._uncopied.clear()
            await asyncio.to_thread(self._copy)  # The disk may be slow.
            await asyncio.sleep(_COPY_DELAY_S)

    def _copy(self) -> None:
        with suppress(OSError):  # Without the file, the next boot only has to wait for etcd.
            self._on_disk.parent.mkdir(exist_ok=True)
            files.write(self._on_disk, self._path.read_bytes(), mode=0o600)

    def _save(self) -> int:
        """Write a header and a line for each record, and return the number of records."""
        self._unsaved.clear()
        self._uncopied.set()
        header = {
            "cluster": self._cluster,
            "marker": self._marker,
            "revision": self._revision,
            "held": bool(self._held),
        }
        count = 0
        # Without the file, the next process only has to wait for etcd.
        with suppress(OSError), files.atomic_writer(self._path, mode=0o600) as file:
            file.write(json.dumps(header).encode() + b"\n")
            for record in self._zone:
                file.write(records.encode(record) + b"\n")
                count += 1
        return count

    def _load(self) -> None:
        with suppress(OSError, *DECODE_ERRORS), self._path.open("rb") as file:
            header = json.loads(file.readline())
            for line in file:
                self._zone.put(records.decode(line))
            self._marker = header["marker"]
            self._revision = header["revision"]
            self._cluster = header.get("cluster", "")
            self._zone.is_loaded = True
            if header["held"]:
                self._hold()

    def _load_after_boot(self, machine_id: str) -> None:
        """Load the records of the other machines. This one's units have ended with the reboot."""
        with suppress(OSError, *DECODE_ERRORS), self._on_disk.open("rb") as file:
            self._cluster = json.loads(file.readline()).get("cluster", "")
            for record in map(records.decode, file):
                if record.machine != machine_id:
                    self._zone.put(record)
            self._zone.is_loaded = True


def _decode(item: Item) -> Record | None:
    """Return an item's record, or None if it was deleted, is invalid or is under the wrong key."""
    if item.value is None or not item.key.startswith(f"{records.MARKER}/"):
        return None
    try:
        record = records.decode(item.value)
    except DECODE_ERRORS as error:
        log.warning("cannot read %s: %s", item.key, error)
        return None
    return record if record.key == item.key else None
