"""An agent on a registry in memory, with units that do at once what they are told."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

import pytest

from services.fleet import unit as units
from services.fleet.agent import agent as module
from services.fleet.agent.agent import Agent
from services.fleet.agent.reconcile import Local
from services.fleet.agent.unit_files import now
from services.fleet.model import Desired, Machine, Order, Placement, UnitState
from services.fleet.registry import Change, MemoryStore, Registry, StoreError

ME = Machine("a" * 32, "10.0.0.1")
TTL_S = 1.0


def unit(cut_off="keep", name="web.service"):
    text = f"[Service]\nExecStart=/bin/web\n[X-Fleet]\nCutOff={cut_off}\n"
    return units.unit(name, text, Desired.LAUNCHED)


@dataclass
class LeaseRecord:
    lease: float = 0.0


class LocalUnits:
    """Notes what is done, and tells who waits for it."""

    def __init__(self):
        self.local, self.done = {}, []
        self.changed = lambda: None
        self._wakeup = asyncio.Event()

    def _set(self, name, what, **fields):
        if fields:
            before = self.local[name]
            self.local[name] = replace(before, state=replace(before.state, **fields))
        self.done.append(what)
        self._wakeup.set()
        self.changed()

    async def until(self, *done):
        while self.done != list(done):
            self._wakeup.clear()
            await self._wakeup.wait()

    async def load(self, unit):
        state = UnitState(unit.name, ME.number, unit.hash, "loaded", "inactive", "dead")
        self.local[unit.name] = Local(state, unit.requirements.cut_off)
        self._set(unit.name, "load")

    async def start(self, name, asked=0.0):
        self._set(name, "start", active="active", sub="running", since=max(1.0, asked))

    async def stop(self, name, by=None):
        self._set(name, "stop", active="inactive", sub="dead")

    async def unload(self, name):
        del self.local[name]
        self._set(name, "unload")


class Store(MemoryStore):
    """It can be away, or tell nobody of changes."""

    away = mute = False

    async def watch(self, prefix, revision, *, only_deletes=False):
        async for items in super().watch(prefix, revision, only_deletes=only_deletes):
            if not self.mute:
                yield items

    async def renew(self, lease):
        if self.away:
            raise StoreError("away")
        return await super().renew(lease)


@asynccontextmanager
async def playing(store, here, ttl=TTL_S):
    agent = Agent(Registry(store), lambda: ME, here, LeaseRecord(), ttl)
    running = asyncio.create_task(agent.run())
    try:
        yield
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def told(store, prefix, test):
    """Wait until the keys that begin so pass a test."""
    async for _ in store.watch(prefix, 0):
        items, _ = await store.read(prefix)
        if test(items):
            return


async def placed(store, wanted):
    registry = Registry(store)
    await registry.put(wanted)
    await registry.write([Placement(wanted.name, ME.number, order=Order(hash=wanted.hash))])


@pytest.fixture
def sleep(monkeypatch):
    """Let the machine sleep for so many seconds, in which the loop's clock stands still."""
    slept = []
    monkeypatch.setattr(module, "now", lambda: now() + sum(slept))
    monkeypatch.setattr(module, "_GLANCE_S", 0.01)
    return slept.append


def run(test):
    async def body():
        async with asyncio.timeout(60):
            await test(Store(), LocalUnits())

    asyncio.run(body())


def test_it_obeys_and_reports():
    async def test(store, here):
        web = unit()
        await placed(store, web)
        async with playing(store, here):
            await here.until("load", "start")
            await told(store, "states/", lambda items: b"running" in items[0].value)
            order = Placement(web.name, ME.number, order=Order(Desired.INACTIVE), before=ME.number)
            await Registry(store).write([order])
            for prefix in ("placed/", "holder/", "states/"):
                await told(store, prefix, lambda items: not items)
        assert here.done == ["load", "start", "stop", "unload"]

    run(test)


def test_another_agent_goes_on_where_the_first_was_killed():
    async def test(store, here):
        await placed(store, unit())
        async with playing(store, here):
            await here.until("load", "start")
        seen = store.keys.revision
        async with playing(store, here):
            await told(store, "states/", lambda items: items and items[0].revision > seen)
        assert here.done == ["load", "start"]

    run(test)


def test_a_machine_with_a_number_that_another_has():
    async def test(store, here):
        registry = Registry(store)
        lease = await store.grant(60)
        await registry.join(replace(ME, address="10.0.0.2"), lease)
        await placed(store, unit())
        agent = Agent(registry, lambda: ME, here, LeaseRecord(), TTL_S)
        running = asyncio.create_task(agent.run())
        while not agent.fault:
            await asyncio.sleep(0.01)
        assert agent.fault == f"10.0.0.2 has this machine's number {ME.number} too"
        assert here.done == []
        await store.revoke(lease)
        await here.until("load", "start")
        assert agent.fault == ""
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    run(test)


def test_cut_off():
    async def test(store, here):
        await placed(store, unit("stop"))
        async with playing(store, here):
            await here.until("load", "start")
            store.away = True
            await here.until("load", "start", "stop", "unload")
            store.away = False
            await here.until("load", "start", "stop", "unload", "load", "start")

    run(test)


def test_a_machine_that_slept_ends_what_others_may_start(sleep):
    async def test(store, here):
        await placed(store, unit("stop"))
        async with playing(store, here, 60.0):
            await here.until("load", "start")
            sleep(50.0)
            await here.until("load", "start", "stop", "unload")

    run(test)


def test_orders_of_a_lease_that_was_over_are_not_obeyed(sleep):
    """They may have gone to another machine, and nobody has told yet."""

    async def test(store, here):
        await placed(store, unit("stop"))
        async with playing(store, here):
            await here.until("load", "start")
            store.mute = True
            await store.commit([Change(deletes=(f"placed/{ME.number}/web.service",))])
            await placed(store, unit(name="db.service"))
            store.keys.expire(1)
            sleep(10.0)
            await here.until("load", "start", "stop", "unload", "load", "start")
            assert list(here.local) == ["db.service"]

    run(test)
