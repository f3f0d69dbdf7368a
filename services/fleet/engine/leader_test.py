"""Tests for the leader's cancellation and metrics."""

from __future__ import annotations

import asyncio

from services.fleet.engine.leader import Engine
from services.fleet.metrics import Metrics
from services.fleet.model import FleetMachine, JobState, Unit
from services.fleet.registry import MemoryStore, Registry, StoreError
from services.lib.runtime import tasks


class Store(MemoryStore):
    """A store that fails every lease revocation."""

    async def revoke(self, lease: int) -> None:
        raise StoreError("down")


def test_cancellation_works_during_a_registry_outage():
    async def body():
        store = Store()
        running = asyncio.create_task(Engine(Registry(store), "a").run())
        async for _ in store.watch("engine", 0):
            break
        running.cancel()
        async with asyncio.timeout(60):
            await asyncio.wait((running,))
        assert running.cancelled()

    tasks.run(body())


def test_decisions_are_counted():
    async def body():
        registry, metrics = Registry(MemoryStore()), Metrics()
        await registry.join(FleetMachine("a"), await registry.store.grant(60))
        await registry.put(Unit("web.service", "[Service]\nUser=web\n", JobState.LAUNCHED))
        running = asyncio.create_task(Engine(registry, "a", metrics=metrics).run())
        async with asyncio.timeout(60):
            while 'task_count_total{type="AttemptScheduleUnit"} 1' not in metrics.render():
                await asyncio.sleep(0.01)
        assert "leader_start_time" in metrics.render()
        running.cancel()
        await asyncio.wait((running,))
        assert "leader_start_time" not in metrics.render()

    tasks.run(body())
