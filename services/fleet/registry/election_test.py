import asyncio

from services.fleet.registry import MemoryStore
from services.fleet.registry.election import campaign
from services.fleet.registry.store import Change
from services.lib.runtime import tasks


def test_a_term_ends_when_the_key_is_deleted_although_the_lease_lives():
    store, ended = MemoryStore(), []

    async def lead(_guard):
        await store.commit([Change((), (), ("engine",))])
        try:
            await asyncio.Event().wait()
        finally:
            ended.append(True)

    tasks.run(asyncio.wait_for(campaign(store, "engine", "a", 1, lead), 10))
    assert ended == [True]
