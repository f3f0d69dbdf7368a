"""What a full collection has to walk while an engine leads, and afterwards."""

from __future__ import annotations

import asyncio
import gc

from services.fleet.engine.heap_freezer import EVERY
from services.fleet.engine.leader import Engine
from services.fleet.engine.records import Job
from services.fleet.model import Machine, Unit
from services.fleet.registry import MemoryStore, Registry

UNITS = 3 * EVERY + 10


def walked():
    return sum(isinstance(one, Job) for one in gc.get_objects())


def test_a_leader_freezes_its_cluster_and_lets_go_of_it():
    async def body():
        registry = Registry(MemoryStore())
        await registry.join(Machine("a"), await registry.store.grant(600))
        await asyncio.gather(*(registry.put(Unit(f"u@{n}.service", "")) for n in range(UNITS)))
        engine = Engine(registry, "a", ttl=600)
        running = asyncio.create_task(engine.run())
        async with asyncio.timeout(120):
            while not (engine.cluster and engine.cluster.ready):
                await asyncio.sleep(0.01)
        assert len(engine.cluster.jobs) == UNITS
        assert walked() < EVERY
        running.cancel()
        await asyncio.wait((running,))

    gc.collect()
    asyncio.run(body())
    assert gc.get_freeze_count() == 0
