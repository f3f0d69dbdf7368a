"""Leader election: the leader owns a key, which names its machine and is attached to its lease."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from services.fleet.registry.store import Change, Guard, Store, StoreError
from services.lib.runtime.tasks import running


async def campaign(
    store: Store,
    key: str,
    machine_id: str,
    ttl: int,
    lead: Callable[[Guard], Coroutine[Any, Any, None]],
) -> None:
    """Wait until there is no leader, then try to take over and run `lead` for one term.

    A leader notices late that it has been replaced, so `lead` must add the guard that it receives
    to its transactions. Raises StoreError.
    """
    items, revision = await store.read(key)
    for item in items:
        leader, _, old_lease = (item.value or b"").decode().partition(" ")
        if leader == machine_id and old_lease.isdecimal():
            # An earlier process on this machine was killed as leader. Revoke its lease.
            await store.revoke(int(old_lease))
            continue
        async for _ in store.watch(key, revision + 1, only_deletes=True):
            break
    lease = await store.grant(ttl)
    value = f"{machine_id} {lease}".encode()
    acquire = Change((Guard(key, exists=False),), ((key, value),), (), lease)
    try:
        if (await store.commit([acquire]))[0]:
            work = _keep_alive(store, key, lease, ttl), lead(Guard(key, value))
            async with running(*work) as (keep_alive, leading):
                await asyncio.wait((leading, keep_alive), return_when=asyncio.FIRST_COMPLETED)
            if not leading.cancelled():
                leading.result()
    finally:
        with suppress(StoreError):  # An error here must not swallow a cancellation.
            await store.revoke(lease)


async def _keep_alive(store: Store, key: str, lease: int, ttl: int) -> None:
    """Renew the lease until it is gone, or until someone has deleted the key."""
    while await store.renew(lease) and key in await store.get([key]):
        await asyncio.sleep(ttl / 3)
