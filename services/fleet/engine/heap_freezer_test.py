"""Tests that a leader's cluster state is excluded from garbage collection."""

from __future__ import annotations

import asyncio
import gc

from services.fleet.engine.heap_freezer import FREEZE_THRESHOLD
from services.fleet.engine.leader import Engine
from services.fleet.engine.records import Job
from services.fleet.model import FleetMachine, Unit
from services.fleet.registry import MemoryStore, Registry
from services.lib.runtime import tasks

UNITS = 3 * FREEZE_THRESHOLD + 10


def tracked_jobs():
    return sum(isinstance(one, Job) for one in gc.get_objects())


def test_heap_is_frozen_only_while_leading():
    async def body():
        registry = Registry(MemoryStore())
        await registry.join(FleetMachine("a"), await registry.store.grant(600))
        await asyncio.gather(*(registry.put(Unit(f"u@{n}.service", "")) for n in range(UNITS)))
        engine = Engine(registry, "a", ttl=600)
        running = asyncio.create_task(engine.run())
        async with asyncio.timeout(120):
            while not (engine.cluster and engine.cluster.ready):
                await asyncio.sleep(0.01)
        assert len(engine.cluster.jobs) == UNITS
        assert tracked_jobs() < FREEZE_THRESHOLD
        running.cancel()
        await asyncio.wait((running,))

    gc.collect()
    tasks.run(body())
    assert gc.get_freeze_count() == 0
