"""Wait until the memory of compacted versions is free."""

from __future__ import annotations

import asyncio

from services.etcd.mvcc.store import Store

_PINNED_POLL_S = 0.01


async def free_compacted(store: Store) -> None:
    """Sweep between other requests. A snapshot or a hash keeps its versions until it is done."""
    while store.sweeping:
        can_continue = store.sweep()
        is_pinned = not can_continue and store.sweeping
        await asyncio.sleep(_PINNED_POLL_S if is_pinned else 0)
