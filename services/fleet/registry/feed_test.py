import asyncio

import pytest

from services.fleet.registry import MemoryStore, StoreError
from services.fleet.registry.feed import Feed
from services.lib.runtime import tasks


def test_a_feed_that_cannot_start_leaves_no_watch_behind():
    class Store(MemoryStore):
        async def read(self, prefix):
            if prefix == "holder/":
                raise StoreError("down")
            return await super().read(prefix)

    async def main():
        with pytest.raises(StoreError):
            await Feed(Store()).__aenter__()
        assert asyncio.all_tasks() == {asyncio.current_task()}

    tasks.run(main())
