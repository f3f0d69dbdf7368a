"""The units of fleet 1.0, from what it kept in etcd.

It used etcd's old store, which `V2Keys` reads. `etcdctl migrate` of etcd 3.4 carries keys over to
the one of today under the same names, but leaves out hidden ones, as those below `/_coreos.com/`
are. Below the prefix they are:

    job/NAME/object             {"Name", "UnitHash": [20 numbers]}
    job/NAME/target-state       inactive, loaded or launched
    unit/HASH                   {"Raw": text}
    machines/NUMBER/metadata/K  what the API changed; empty hides a key

They are read once, and left as they are.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from services.fleet import unit as units
from services.fleet.model import Desired, Unit
from services.fleet.registry import changes
from services.fleet.registry.gateway_client import GatewayClient, Json
from services.fleet.registry.store import Change, Guard, Item, Store

log = logging.getLogger("strake.fleet.registry")

PREFIX = "/_coreos.com/fleet/"
"""Where fleet 1.0 kept its keys."""
_DONE = "taken"


@dataclass(frozen=True, slots=True)
class V2Keys:
    """What an etcd has below a prefix in its old store."""

    client: GatewayClient
    prefix: str = PREFIX

    async def read(self, directory: str) -> tuple[Sequence[Item], int]:
        """As a `Store` does, without revisions. Raises StoreError."""
        return list(self._leaves(await self.client.read_v2(self.prefix + directory))), 0

    def _leaves(self, node: Json) -> Iterator[Item]:
        if "value" in node:
            yield Item(node["key"].removeprefix(self.prefix), node["value"].encode(), 0)
        for child in node.get("nodes", ()):
            yield from self._leaves(child)


async def take_over(store: Store, old: Store | V2Keys) -> int:
    """Write units that fleet 1.0 had, unless that was done before; returns how many are new.

    `old` has its keys, without their prefix. Units that are known already stay as they are. Raises
    StoreError.
    """
    if (await store.read(_DONE))[0]:
        return 0
    found = [(await old.read(kind))[0] for kind in ("job/", "unit/", "machines/")]
    once = Guard(_DONE, exists=False)
    wanted = [changes.put_unit(unit, 0) for unit in _units(found[0], found[1])]
    count = len(wanted)
    for number, metadata in _metadata(found[2]).items():
        fields = changes.dump({"metadata": metadata})
        key = f"changed/{number}"
        wanted.append(Change((Guard(key, exists=False),), ((key, fields),)))
    if not wanted:
        return 0
    made = await store.commit(
        [Change((once, *change.guards), change.puts) for change in wanted],
    )
    await store.commit([Change((once,), ((_DONE, b"fleet 1.0"),))])
    return sum(made[:count])


def _units(jobs: Iterable[Item], texts: Iterable[Item]) -> Iterator[Unit]:
    """Whoever cannot be read is left out, and the log says why."""
    by_hash = {item.key.partition("/")[2]: item.value or b"" for item in texts}
    by_key = {item.key: item.value or b"" for item in jobs}
    for key, value in by_key.items():
        if not key.endswith("/object"):
            continue
        name = key.split("/")[1]
        state = by_key.get(f"job/{name}/target-state", b"").decode("utf-8", "replace")
        try:
            digest = bytes(changes.load(value)["UnitHash"]).hex()
            text = changes.load(by_hash[digest])["Raw"]
            yield units.unit(name, text, Desired(state or Desired.INACTIVE))
        except units.UnitError as error:
            log.warning("%s of fleet 1.0 is not taken over: %s", name, error.render())
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            log.warning("%s of fleet 1.0 is not taken over: its keys are broken: %r", name, error)


def _metadata(items: Iterable[Item]) -> dict[str, dict[str, str]]:
    found: dict[str, dict[str, str]] = {}
    for item in items:
        match item.key.split("/"):
            case [_, number, "metadata", key]:
                found.setdefault(number, {})[key] = (item.value or b"").decode("utf-8", "replace")
    return found
