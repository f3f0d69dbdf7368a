"""The variables of units, under `variables/NAME/ID`. Workers cannot read these keys.

A client stores the variables before the unit file that has their ID. `Registry.destroy` deletes
them with the unit. `sweep` deletes the others: those of earlier versions, of a unit that was never
created, and of one that a member of an older release has destroyed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from services.fleet.registry import changes
from services.fleet.registry.goal_keys import GOALS
from services.fleet.registry.store import Change, Guard, Store

PREFIX = "variables/"
_SWEEP_S = 300.0


def key(name: str, variables_id: str) -> str:
    return f"{PREFIX}{name}/{variables_id}"


def put(name: str, variables_id: str, values: Mapping[str, str]) -> Change:
    return Change(puts=((key(name, variables_id), changes.dump(dict(values))),))


async def read(store: Store, name: str, variables_id: str) -> dict[str, str] | None:
    """Return a unit's variables, or None if the registry lacks them. Raises StoreError."""
    item = (await store.get([key(name, variables_id)])).get(key(name, variables_id))
    return changes.load(item.value) if item and item.value else None


async def sweep(store: Store, leader: Guard) -> None:
    """Delete the variables that two rounds in a row find unused, until cancelled.

    One round is not enough, because a client may be about to store the unit that uses them. Each
    deletion requires that the key is unchanged, and that `leader`, the guard of this term, holds.
    """
    unused_before: set[Guard] = set()
    while True:
        await asyncio.sleep(_SWEEP_S)
        unused = await _unused(store)
        if due := unused & unused_before:
            await store.commit([Change((leader, guard), deletes=(guard.key,)) for guard in due])
        unused_before = unused


async def _unused(store: Store) -> set[Guard]:
    """Return a guard for each key of variables whose ID is neither in its unit nor in a goal.

    An update keeps the old unit files, because it may roll back to them.
    """
    items, _ = await store.read(PREFIX)
    if not items:
        return set()
    goals, _ = await store.read(GOALS)
    units = await store.get({f"units/{item.key.split('/')[1]}" for item in items})
    unused = set()
    for item in items:
        _, name, variables_id = item.key.split("/")
        users = (units.get(f"units/{name}"), *goals)
        if not any(variables_id.encode() in (user.value or b"") for user in users if user):
            unused.add(Guard(item.key, revision=item.revision))
    return unused
