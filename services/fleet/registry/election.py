"""Leader election: the leader owns a key, which names its machine and is attached to its lease."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any

from services.fleet.registry.store import Change, Guard, Item, Store, StoreError
from services.lib.runtime.tasks import running


async def campaign(
    store: Store,
    key: str,
    machine_id: str,
    ttl: int,
    lead: Callable[[Guard], Coroutine[Any, Any, None]],
    markers: Sequence[str] = (),
) -> None:
    """Wait until there is no leader, then try to take over and run `lead` for one term.

    The value of `key` is "MACHINE_ID LEASE_ID". The function returns when the term is over, or at
    once if another machine wins. Raises StoreError.

    A leader may still be writing after it has been replaced, because it notices that only later. So
    `lead` receives a guard that holds only during its term, and must add it to its transactions.

    The leader writes the value of `key` to the keys in `markers` too. A leader that has left one
    out runs an older release, and this machine replaces it without waiting.
    """
    may_take_over, replaced_lease = await _await_turn(store, key, machine_id, markers)
    lease = await store.grant(ttl)
    value = f"{machine_id} {lease}".encode()
    puts = tuple((name, value) for name in (key, *markers))
    acquire = Change(guards=(may_take_over,), puts=puts, lease=lease)
    try:
        applied = await store.commit([acquire])
        if applied[0]:
            if replaced_lease:
                await store.revoke(replaced_lease)  # This is how the older leader learns of it.
            work = _keep_alive(store, key, lease, ttl), lead(Guard(key, value))
            async with running(*work) as (keep_alive, leading):
                await asyncio.wait((leading, keep_alive), return_when=asyncio.FIRST_COMPLETED)
            if not leading.cancelled():
                leading.result()  # Raises if `lead` has failed.
    finally:
        with suppress(StoreError):  # An error here must not swallow a cancellation.
            await store.revoke(lease)


async def _await_turn(
    store: Store, key: str, machine_id: str, markers: Sequence[str]
) -> tuple[Guard, int]:
    """Wait for a chance to lead. Return the guard for that, and a replaced leader's lease or 0."""
    items, revision = await store.read(key)
    may_take_over = Guard(key, exists=False)
    replaced_lease = 0
    for item in items:  # There is an item only if there is a leader.
        leader, _, leaders_lease = (item.value or b"").decode().partition(" ")
        if leader == machine_id and leaders_lease.isdecimal():
            # An earlier process on this machine was killed as leader. Revoke its lease.
            await store.revoke(int(leaders_lease))
        elif markers and leaders_lease.isdecimal() and not await _is_marked(store, markers, item):
            may_take_over = Guard(key, item.value)
            replaced_lease = int(leaders_lease)
        else:
            # Wait until the leader's key is deleted.
            async for _ in store.watch(key, revision + 1, only_deletes=True):
                break
    return may_take_over, replaced_lease


async def _is_marked(store: Store, markers: Sequence[str], leader: Item) -> bool:
    found = await store.get(markers)
    return all(marker in found and found[marker].value == leader.value for marker in markers)


async def _keep_alive(store: Store, key: str, lease: int, ttl: int) -> None:
    """Renew the lease until it is gone, or until someone has deleted the key."""
    while await store.renew(lease) and key in await store.get([key]):
        await asyncio.sleep(ttl / 3)
