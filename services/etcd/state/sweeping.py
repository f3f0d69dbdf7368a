"""Wait until the memory of compacted versions is free."""

from __future__ import annotations

import asyncio

from services.etcd.mvcc.store import Store

_PINNED_POLL_S = 0.01


async def free_compacted(store: Store) -> None:
    """Sweep between other requests. A snapshot or a hash keeps its versions until it is done."""
    while store.sweeping:
        await asyncio.sleep(0 if store.sweep() or not store.sweeping else _PINNED_POLL_S)
