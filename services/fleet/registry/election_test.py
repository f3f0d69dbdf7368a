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


def test_a_leader_without_the_marker_is_replaced_but_one_with_it_is_not():
    async def body():
        store, terms = MemoryStore(), asyncio.Queue()

        def candidate(name, marker):
            async def lead(guard):
                terms.put_nowait(guard)
                await asyncio.Event().wait()

            return asyncio.create_task(campaign(store, "engine", name, 1, lead, marker))

        old = candidate("old", "")
        old_guard = await terms.get()
        new = candidate("new", "mover")
        new_guard = await terms.get()
        await old
        other = candidate("other", "mover")
        await asyncio.sleep(0.05)
        assert list(await store.commit([Change((old_guard,)), Change((new_guard,))])) == [
            False,
            True,
        ]
        await tasks.cancel(new, other)

    tasks.run(asyncio.wait_for(body(), 60))
