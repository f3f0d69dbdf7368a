import asyncio

from services.etcd.mvcc.store import Store
from services.etcd.state.sweeping import free_compacted


def test_success_waits_for_the_end_of_a_snapshot():
    async def scenario():
        store = Store()
        for _ in range(10):
            txn = store.begin()
            txn.put(b"key", bytes(1000))
            txn.end()
        store.compact(store.revision)
        with store.pinned():
            freeing = asyncio.create_task(free_compacted(store))
            await asyncio.sleep(0.03)
            assert not freeing.done()
        await freeing
        assert store.size < 2000

    asyncio.run(scenario())
