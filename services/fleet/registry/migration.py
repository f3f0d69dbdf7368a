"""The units of fleet 1.0, from what it kept in etcd.

It used etcd's old store. `etcdctl migrate` of etcd 3.4 carries that over to the one of today, where
the keys have the same names, below `/_coreos.com/fleet/` unless it was configured otherwise:

    job/NAME/object             {"Name", "UnitHash": [20 numbers]}
    job/NAME/target-state       inactive, loaded or launched
    unit/HASH                   {"Raw": text}
    machines/NUMBER/metadata/K  what the API changed; empty hides a key

They are read once, and left as they are.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator

from services.fleet import unit as units
from services.fleet.model import Desired, Unit
from services.fleet.registry import changes
from services.fleet.registry.store import Change, Guard, Item, Store

log = logging.getLogger("strake.fleet.registry")

PREFIX = "/_coreos.com/fleet/"
"""Where fleet 1.0 kept its keys."""
_DONE = "taken"


async def take_over(store: Store, old: Store) -> int:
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
