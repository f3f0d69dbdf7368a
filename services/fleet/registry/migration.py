"""One-time migration of units and machine metadata from a fleet 1.0 registry.

fleet 1.0 used etcd's v2 store, which `V2Keys` reads. `etcdctl migrate` of etcd 3.4 copies v2 keys
to the v3 store under the same names, but skips hidden keys such as those under `/_coreos.com/`.
Relative to the prefix, the keys are:

    job/NAME/object           {"Name", "UnitHash": [20 byte values]}
    job/NAME/target-state     inactive, loaded or launched
    unit/HASH                 {"Raw": unit file}
    machines/ID/metadata/KEY  an override set through the API; an empty value hides the key

The old keys are never modified.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from services.etcd.client.gateway import GatewayClient
from services.etcd.client.json_api import Json
from services.fleet import unit as units
from services.fleet.model import JobState, Unit
from services.fleet.registry import changes
from services.fleet.registry.store import Change, Guard, Item, Store

log = logging.getLogger("strake.fleet.registry")

PREFIX = "/_coreos.com/fleet/"
"""The default key prefix of fleet 1.0."""
_MIGRATED_KEY = "taken"


@dataclass(frozen=True, slots=True)
class V2Keys:
    """Read-only access to the keys under a prefix in etcd's v2 store."""

    client: GatewayClient
    prefix: str = PREFIX

    async def read(self, directory: str) -> tuple[Sequence[Item], int]:
        """Read keys like `Store.read`, but with all revisions 0. Raises StoreError."""
        return list(self._leaves(await self.client.read_v2(self.prefix + directory))), 0

    def _leaves(self, node: Json) -> Iterator[Item]:
        if "value" in node:
            yield Item(node["key"].removeprefix(self.prefix), node["value"].encode(), 0)
        for child in node.get("nodes", ()):
            yield from self._leaves(child)


async def migrate(store: Store, old: Store | V2Keys) -> int:
    """Copy fleet 1.0's units from `old` to `store`, unless that has already been done.

    Return the number of units created. Existing units are not overwritten. Raises StoreError.
    """
    markers, _ = await store.read(_MIGRATED_KEY)
    if markers:
        return 0
    jobs, _ = await old.read("job/")
    unit_files, _ = await old.read("unit/")
    machines, _ = await old.read("machines/")
    not_migrated = Guard(_MIGRATED_KEY, exists=False)
    writes = [changes.put_unit(unit, revision=0) for unit in _units(jobs, unit_files)]
    unit_count = len(writes)
    for machine_id, metadata in _metadata(machines).items():
        fields = changes.dump({"metadata": metadata})
        key = f"changed/{machine_id}"
        writes.append(Change((Guard(key, exists=False),), ((key, fields),)))
    if not writes:
        return 0
    applied = await store.commit(
        [Change((not_migrated, *change.guards), change.puts) for change in writes],
    )
    await store.commit([Change((not_migrated,), ((_MIGRATED_KEY, b"fleet 1.0"),))])
    return sum(applied[:unit_count])


def _units(jobs: Iterable[Item], unit_files: Iterable[Item]) -> Iterator[Unit]:
    """Yield the units of fleet 1.0. Invalid units are logged and skipped."""
    by_hash = {item.key.partition("/")[2]: item.value or b"" for item in unit_files}
    by_key = {item.key: item.value or b"" for item in jobs}
    for key, value in by_key.items():
        if not key.endswith("/object"):
            continue
        name = key.split("/")[1]
        state = by_key.get(f"job/{name}/target-state", b"").decode("utf-8", "replace")
        try:
            digest = bytes(changes.load(value)["UnitHash"]).hex()
            text = changes.load(by_hash[digest])["Raw"]
            yield units.unit(name, text, JobState(state or JobState.INACTIVE))
        except units.UnitError as error:
            log.warning("cannot migrate %s from fleet 1.0: %s", name, error.render())
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            log.warning("cannot migrate %s from fleet 1.0: malformed keys: %r", name, error)


def _metadata(items: Iterable[Item]) -> dict[str, dict[str, str]]:
    by_machine: dict[str, dict[str, str]] = {}
    for item in items:
        match item.key.split("/"):
            case [_, machine_id, "metadata", key]:
                value = (item.value or b"").decode("utf-8", "replace")
                by_machine.setdefault(machine_id, {})[key] = value
    return by_machine
