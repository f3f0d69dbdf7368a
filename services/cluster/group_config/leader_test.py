import asyncio
from contextlib import asynccontextmanager

import pytest

from services.cluster.group_config import keys, rollout, store
from services.cluster.group_config.history import Outcome
from services.cluster.group_config.leader import Leader
from services.cluster.group_config.model import State, Status
from services.fleet.registry import Change, Guard
from services.fleet.registry.memory import MemoryStore
from services.lib.runtime import tasks


async def put(memory, key, value):
    await memory.commit([Change(puts=((key, value),))])


@asynccontextmanager
async def leading(memory, term=b"1"):
    task = asyncio.create_task(Leader(memory, "a", Guard("engine", term)).run())
    try:
        yield
    finally:
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task


async def registry():
    memory = MemoryStore()
    await put(memory, "engine", b"1")
    await put(memory, keys.STATUSES + "a", keys.encode_status(Status(1, State.APPLIED)))
    await put(memory, keys.LIVE + "a", b"")
    await store.set_configs(memory, {"all": b"one"}, "root", 1.0)
    return memory


async def next_value(memory, key, after):
    async with asyncio.timeout(10):
        return (await anext(memory.watch(key, after + 1)))[0].value


def test_a_new_leader_finishes_the_rollout_of_the_last_one(caplog):
    async def scenario():
        memory = await registry()
        async with leading(memory):
            target = keys.decode_target(await next_value(memory, keys.TARGETS, 0))
        await put(memory, "engine", b"2")
        async with leading(memory, b"2"):
            status = Status(target.serial, State.APPLIED, target.layers)
            await put(memory, keys.STATUSES + "a", keys.encode_status(status))
            await next_value(memory, keys.GROUPS, memory.keys.revision)
            revision = memory.keys.revision
            await asyncio.sleep(0.1)
            assert memory.keys.revision == revision
        assert (await store.read_history(memory, "all")).revisions[0].outcome is Outcome.APPLIED

    caplog.set_level("INFO")
    tasks.run(scenario())
    assert "config all, revision 1: applied" in caplog.messages


def test_a_former_leader_orders_nothing():
    async def scenario():
        memory = await registry()
        async with leading(memory, b"0"):
            await asyncio.sleep(0.1)
        assert not memory.keys.read(keys.TARGETS)

    tasks.run(scenario())


def test_a_timeout_wakes_the_leader(monkeypatch):
    async def scenario():
        memory = await registry()
        async with leading(memory):
            await next_value(memory, keys.TARGETS, 0)
            withdrawn = await next_value(memory, keys.TARGETS, memory.keys.get(keys.TURN).revision)
        assert keys.decode_target(withdrawn).serial == 0

    monkeypatch.setattr(rollout, "ANSWER_S", 0.05)
    tasks.run(scenario())
