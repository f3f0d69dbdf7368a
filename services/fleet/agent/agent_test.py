"""Tests for the agent loop, with an in-memory registry and fake local units."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from services.fleet import unit as units
from services.fleet.agent import agent as module
from services.fleet.agent import continuity
from services.fleet.agent.agent import Agent
from services.fleet.agent.last_address import LastAddress
from services.fleet.agent.testkit import ME, LeaseRecord, LocalUnits
from services.fleet.agent.unit_files import now
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.engine.leader import Engine
from services.fleet.model import Assignment, JobState, Placement
from services.fleet.registry import Change, MemoryStore, Registry, StoreError, changes
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel

TTL_S = 1.0


def unit(cut_off="keep", name="web.service"):
    text = f"[Service]\nExecStart=/bin/web\n[X-Fleet]\nCutOff={cut_off}\n"
    return units.unit(name, text, JobState.LAUNCHED)


class Store(MemoryStore):
    """A store that can fail lease renewals (`down`) or drop watch events (`mute`)."""

    down = mute = False

    async def watch(self, prefix, revision, *, only_deletes=False):
        async for items in super().watch(prefix, revision, only_deletes=only_deletes):
            if not self.mute:
                yield items

    async def renew(self, lease):
        if self.down:
            raise StoreError("down")
        return await super().renew(lease)


@asynccontextmanager
async def running_agent(store, local_units, ttl=TTL_S, record=None):
    agent = Agent(Registry(store), lambda: ME, local_units, record or LeaseRecord(), ttl)
    running = asyncio.create_task(agent.run())
    try:
        yield
    finally:
        await cancel(running)


async def wait_for_keys(store, prefix, test):
    """Wait until the items under `prefix` satisfy `test`."""
    async for _ in store.watch(prefix, 0):
        items, _ = await store.read(prefix)
        if test(items):
            return


async def assign(store, subject):
    registry = Registry(store)
    await registry.put(subject)
    await registry.write([Placement(subject.name, ME.id, assignment=Assignment(hash=subject.hash))])


@pytest.fixture
def suspend(monkeypatch):
    """Return a function that simulates a system suspend, which the event loop's clock misses."""
    slept = []
    monkeypatch.setattr(module, "now", lambda: now() + sum(slept))
    monkeypatch.setattr(module, "_DEADLINE_POLL_S", 0.01)
    return slept.append


def run(test):
    async def body():
        async with asyncio.timeout(60):
            await test(Store(), LocalUnits())

    tasks.run(body())


def test_applies_assignments_and_reports_states():
    async def test(store, local_units):
        web = unit()
        await assign(store, web)
        async with running_agent(store, local_units):
            await local_units.wait_for("load", "start")
            await wait_for_keys(store, "states/", lambda items: b"running" in items[0].value)
            removal = Placement(
                web.name, ME.id, assignment=Assignment(JobState.INACTIVE), previous=ME.id
            )
            await Registry(store).write([removal])
            for prefix in ("placed/", "holder/", "states/"):
                await wait_for_keys(store, prefix, lambda items: not items)
        assert local_units.done == ["load", "start", "stop", "unload"]

    run(test)


def test_restarted_agent_adopts_running_units():
    async def test(store, local_units):
        await assign(store, unit())
        async with running_agent(store, local_units):
            await local_units.wait_for("load", "start")
        seen = store.keys.revision
        async with running_agent(store, local_units):
            await wait_for_keys(store, "states/", lambda items: items and items[0].revision > seen)
        assert local_units.done == ["load", "start"]

    run(test)


def test_duplicate_machine_id_blocks_joining():
    async def test(store, local_units):
        registry = Registry(store)
        lease = await store.grant(60)
        await registry.join(replace(ME, address="10.0.0.2"), lease)
        await assign(store, unit())
        agent = Agent(registry, lambda: ME, local_units, LeaseRecord(), TTL_S)
        running = asyncio.create_task(agent.run())
        while not agent.join_error:
            await asyncio.sleep(0.01)
        assert agent.join_error == f"machine ID {ME.id} is already in use by 10.0.0.2"
        assert local_units.done == []
        await store.revoke(lease)
        await local_units.wait_for("load", "start")
        assert agent.join_error == ""
        await cancel(running)

    run(test)


def test_units_wait_for_the_barrier_and_end_with_the_eviction():
    async def test(store, local_units):
        await assign(store, unit())
        agent, passed = (
            Agent(Registry(store), lambda: ME, local_units, LeaseRecord()),
            asyncio.Event(),
        )
        agent.start_barrier.append(passed.wait)
        running = asyncio.create_task(agent.run())
        await agent.join_attempted.wait()
        await asyncio.sleep(0.05)
        assert agent.leases.current == 1 and local_units.done == []
        passed.set()
        await local_units.wait_for("load", "start")
        await agent.retire()
        await asyncio.sleep(0.05)
        assert local_units.done == ["load", "start", "stop", "unload"]
        await cancel(running)

    run(test)


def test_cut_off():
    async def test(store, local_units):
        await assign(store, unit("stop"))
        async with running_agent(store, local_units):
            await local_units.wait_for("load", "start")
            store.down = True
            await local_units.wait_for("load", "start", "stop", "unload")
            store.down = False
            await local_units.wait_for("load", "start", "stop", "unload", "load", "start")

    run(test)


def test_cut_off_units_stop_after_a_long_suspend(suspend):
    async def test(store, local_units):
        await assign(store, unit("stop"))
        async with running_agent(store, local_units, 60.0):
            await local_units.wait_for("load", "start")
            suspend(50.0)
            await local_units.wait_for("load", "start", "stop", "unload")

    run(test)


def test_assignments_from_an_expired_lease_are_ignored(suspend):
    """The units may have been reassigned before the watch has reported it."""

    async def test(store, local_units):
        await assign(store, unit("stop"))
        async with running_agent(store, local_units):
            await local_units.wait_for("load", "start")
            store.mute = True
            await store.commit([Change(deletes=(f"placed/{ME.id}/web.service",))])
            await assign(store, unit(name="db.service"))
            store.keys.expire(1)
            suspend(10.0)
            await local_units.wait_for("load", "start", "stop", "unload", "load", "start")
            assert list(local_units.local) == ["db.service"]

    run(test)


def backup(store):
    return {item.key: item.value for item in store.keys.read("") if "states/" not in item.key}


async def restore(store, keys):
    others = tuple(item.key for item in store.keys.read("") if item.key not in keys)
    await store.commit([Change((), tuple(keys.items()), others)])


async def kept(store, *names):
    await wait_for_keys(
        store, "kept/", lambda items: [i.key.split("/")[1] for i in items] == [*names]
    )


def test_empty_registry_stops_nothing_until_the_operator_decides():
    async def test(store, local_units):
        await assign(store, unit())
        record = LeaseRecord()
        async with running_agent(store, local_units, record=record):
            await local_units.wait_for("load", "start")
            await restore(store, {})
            await kept(store, "web.service")
        async with running_agent(store, local_units, record=record):  # The next agent keeps it too.
            await asyncio.sleep(0.1)
            assert [machine.kept for machine in await Registry(store).machines()] == [
                ("web.service",)
            ]
            assert local_units.done == ["load", "start"]
            await RegistryBackend(Registry(store)).recover(["web.service"], discard=True)
            await local_units.wait_for("load", "start", "stop", "unload")
            await wait_for_keys(store, "states/", lambda items: not items)

    run(test)


def test_unit_that_the_backup_was_moving_can_be_kept():
    async def test(store, local_units):
        registry, web = Registry(store), unit()
        await assign(store, web)
        async with running_agent(store, local_units):
            await local_units.wait_for("load", "start")
            moving = changes.encode_assignment(Assignment(JobState.INACTIVE), "")
            keys = {key: value for key, value in backup(store).items() if "seen/" not in key}
            await restore(store, {})
            await kept(store, web.name)
            await restore(store, keys | {f"placed/{ME.id}/{web.name}": moving})
            await kept(store, web.name)
            engine = asyncio.create_task(Engine(registry, ME.id).run())
            await RegistryBackend(registry).recover([web.name], discard=False)
            await kept(store)
            await cancel(engine)
        assert local_units.done == ["load", "start"]

    run(test)


def test_older_backup_stops_nothing_and_a_current_one_ends_the_keeping():
    async def test(store, local_units):
        await assign(store, unit())
        async with running_agent(store, local_units):
            await local_units.wait_for("load", "start")
            await wait_for_keys(store, "seen/", lambda items: items[0].value.endswith(b" 1"))
            older = backup(store)
            await assign(store, unit(name="db.service"))
            await wait_for_keys(store, "seen/", lambda items: items[0].value.endswith(b" 2"))
            current = backup(store)
            await restore(store, older)
            await kept(store, "db.service")
            await restore(store, current)
            await wait_for_keys(store, "states/", lambda items: len(items) == 2)
            await kept(store)
        assert local_units.done == ["load", "start"] * 2

    run(test)


def test_single_writer_does_not_start_while_another_machine_keeps_it(monkeypatch):
    monkeypatch.setattr(module, "RETRY_DELAY_S", 0.01)
    monkeypatch.setattr(continuity, "SETTLE_S", 0.0)

    async def test(store, local_units):
        await store.commit([Change(puts=(("kept/web.service/other", b"{}"),))])
        await assign(store, unit("stay"))
        async with running_agent(store, local_units, 60.0):
            await local_units.wait_for("load")
            await asyncio.sleep(0.1)
            assert local_units.done == ["load"]
            await store.commit([Change(deletes=("kept/web.service/other",))])
            await local_units.wait_for("load", "start")

    run(test)


@pytest.mark.parametrize("rebooted", [False, True])
def test_own_earlier_address_is_not_a_duplicate(tmp_path, rebooted):
    async def test(store, local_units):
        registry, boot = Registry(store), tmp_path / "boot"
        boot.write_text("first")
        LastAddress(tmp_path / "last", boot).save("10.0.0.2")
        boot.write_text("second" if rebooted else "first")
        lease = await store.grant(600)
        await registry.join(replace(ME, address="10.0.0.2"), lease)
        await assign(store, unit())
        last = LastAddress(tmp_path / "last", boot)
        agent = Agent(registry, lambda: ME, local_units, LeaseRecord(), 600, last)
        running = asyncio.create_task(agent.run())
        await agent.join_attempted.wait()
        assert agent.join_error == ""
        assert (await registry.machines())[0].address == ("10.0.0.2" if rebooted else ME.address)
        await cancel(running)

    run(test)


def test_the_lease_is_renewed_during_a_shutdown_until_it_is_lost():
    async def test(store, local_units):
        record = LeaseRecord()
        agent = Agent(Registry(store), lambda: ME, local_units, record, TTL_S)
        await assign(store, unit("stop"))
        running = asyncio.create_task(agent.run())
        await local_units.wait_for("load", "start")
        await cancel(running)

        store.down, record.lease = True, 0.0
        keeping = asyncio.create_task(agent.keep_lease())
        await asyncio.sleep(0)
        assert not keeping.done() and not record.lease, "a failed renewal is only tried again"

        store.down, recovered = False, now()
        while not record.lease:
            await asyncio.sleep(0.01)
        assert recovered + TTL_S <= record.lease <= now() + TTL_S

        await store.revoke(agent.leases.current)
        deadline = record.lease
        await keeping
        assert record.lease == deadline

    run(test)


def test_a_shutdown_reports_the_units_as_stopping():
    async def test(store, local_units):
        registry = Registry(store)
        agent = Agent(registry, lambda: ME, local_units, LeaseRecord(), 60)
        await assign(store, unit())
        running = asyncio.create_task(agent.run())
        await wait_for_keys(
            store, "states/", lambda items: b"running" in items[0].value if items else False
        )
        await cancel(running)

        await agent.report_shutdown()
        (state,) = await registry.states()
        assert state.active == "deactivating"

    run(test)


def test_a_replica_is_reported_as_stopping_before_it_stops(monkeypatch):
    monkeypatch.setattr(module, "LINGER_S", 3600)

    async def test(store, local_units):
        web = unit(name="web@1.service")
        await assign(store, web)
        async with running_agent(store, local_units, ttl=60):
            await local_units.wait_for("load", "start")
            local_units.set(web.name, "listen", ports=("80/tcp",))
            stop = Assignment(JobState.LOADED, web.hash)
            await Registry(store).write(
                [Placement(web.name, ME.id, assignment=stop, previous=ME.id)]
            )
            await wait_for_keys(
                store, "states/", lambda items: any(b"deactivating" in i.value for i in items)
            )
            assert local_units.done == ["load", "start", "listen"]

    run(test)
