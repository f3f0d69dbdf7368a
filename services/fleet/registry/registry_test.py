"""Registry tests, run against the in-memory store, this project's etcd and upstream etcd."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from services.fleet import unit as units
from services.fleet.engine.leader import Engine
from services.fleet.events import MachineGone, MachineSet, Ready, UnitSet
from services.fleet.model import Assignment, FleetMachine, JobState, Placement, Removal, Resources
from services.fleet.registry import Change, Guard, MemoryStore, Registry, StoreError, changes
from services.fleet.registry.testkit import gateway, upstream_node
from services.fleet.unit_state import UnitState
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel

A = FleetMachine("a" * 32, "10.0.0.1", {"zone": "x"}, Resources(cpu=4, memory=1 << 30))
B = FleetMachine("b" * 32, "10.0.0.2", {"zone": "y"})
WEB = units.unit("web@1.service", "[Service]\nExecStart=/bin/web\n", JobState.LAUNCHED)


@asynccontextmanager
async def memory(directory):
    yield MemoryStore()


def upstream(directory):
    return gateway(directory, upstream_node)


@pytest.fixture(params=[memory, gateway, upstream])
def run_with_registry(request, tmp_path):
    def run(test):
        async def body():
            async with asyncio.timeout(60), request.param(tmp_path) as store:
                registry = Registry(store)
                await registry.open()
                await test(registry)

        tasks.run(body())

    return run


async def join_all(registry, *machines):
    leases = [await registry.store.grant(60) for _ in machines]
    for machine, lease in zip(machines, leases, strict=True):
        await registry.join(machine, lease)
    return leases


def test_units(run_with_registry):
    async def test(registry):
        await registry.put(WEB)
        assert await registry.units() == (WEB,)
        assert await registry.set_desired(WEB.name, JobState.LOADED)
        assert await registry.restart(WEB.name, 7.0)
        (found,) = await registry.units()
        assert (found.desired, found.restarted, found.hash) == (JobState.LOADED, 7.0, WEB.hash)
        assert await registry.destroy(WEB.name)
        assert not await registry.destroy(WEB.name)
        assert not await registry.set_desired(WEB.name, JobState.LOADED)
        assert await registry.units() == ()

    run_with_registry(test)


def test_machines_expire_with_their_lease_and_keep_overrides(run_with_registry):
    async def test(registry):
        lease, _ = await join_all(registry, A, B)
        await registry.change_machine(A.id, {"zone": "", "disk": "ssd"}, cordoned=True)
        changed = replace(A, metadata={"disk": "ssd"}, cordoned=True)
        assert await registry.machines() == (changed, B)
        await registry.store.revoke(lease)
        assert await registry.machines() == (B,)
        await join_all(registry, A)
        assert await registry.machines() == (changed, B)

    run_with_registry(test)


def test_a_unit_is_placed_once(run_with_registry):
    async def test(registry):
        first, second = Placement("u", A.id), Placement("u", B.id)
        assert await registry.write([first]) == ()
        (observed,) = await registry.write([second])
        assert (observed.machine, list(observed.assignments)) == (A.id, [A.id])

    run_with_registry(test)


def test_unit_is_reassigned_only_from_a_dead_machine(run_with_registry):
    async def test(registry):
        (lease,) = await join_all(registry, A)
        await registry.write([Placement("u", A.id)])
        moved = Placement("u", B.id, previous=A.id, exclusive=True)
        assert [observed.machine for observed in await registry.write([moved])] == [A.id]
        await registry.store.revoke(lease)
        assert await registry.write([moved]) == ()
        items, _ = await registry.store.read("placed/")
        assert [item.key for item in items] == [f"placed/{B.id}/u"]

    run_with_registry(test)


def test_release_requires_the_latest_assignment_revision(run_with_registry):
    async def test(registry):
        (lease,) = await join_all(registry, A)
        await registry.write([Placement("u", A.id)])
        state = UnitState("u", A.id, "1" * 40, "loaded", "active", "running", used=Resources(0.5))
        assert await registry.store.commit([changes.report(state, lease)]) == [True]
        assert await registry.states() == (state,)
        await registry.write([Removal("u", A.id)])
        ((assignment,), _) = await registry.store.read("placed/")
        assert changes.decode_assignment(assignment.value) == Assignment(JobState.INACTIVE)
        await registry.write([Placement("u", A.id, previous=A.id)])
        old = changes.release("u", A.id, assignment.revision)
        assert await registry.store.commit(old) == [False, False]
        ((assignment,), _) = await registry.store.read("placed/")
        observed, _ = changes.release("u", A.id, assignment.revision)
        assert await registry.store.commit([observed]) == [True]
        assert [(await registry.store.read(k))[0] for k in ("placed/", "holder/", "states/")] == [
            [],
            [],
            [],
        ]

    run_with_registry(test)


def test_one_conflict_does_not_fail_a_batch(run_with_registry):
    async def test(registry):
        await registry.write([Placement("u7", B.id)])
        many = [Placement(f"u{index}", A.id) for index in range(300)]
        assert [observed.unit for observed in await registry.write(many)] == ["u7"]
        assert len((await registry.store.read("holder/"))[0]) == 300

    run_with_registry(test)


def test_many_keys_at_once(run_with_registry):
    async def test(registry):
        keys = [f"k/{index:03}" for index in range(300)]
        await registry.store.commit([Change((), ((key, key.encode()),)) for key in keys])
        found = await registry.get("k", *keys, "k/3000")
        assert {key: item.value.decode() for key, item in found.items()} == {k: k for k in keys}
        assert await registry.get() == {}

    run_with_registry(test)


def test_concurrent_unit_writes(run_with_registry):
    async def test(registry):
        units = [replace(WEB, name=f"web@{index}.service") for index in range(200)]
        await asyncio.gather(*map(registry.put, units))
        assert {unit.name for unit in await registry.units()} == {unit.name for unit in units}
        states = [*JobState] * 2
        await asyncio.gather(*(registry.set_desired(units[0].name, state) for state in states))
        assert not await registry.set_desired("nobody.service", JobState.LOADED)

    run_with_registry(test)


def test_changes_of_one_key_keep_their_order(run_with_registry):
    async def test(registry):
        commits = [
            Change((Guard("k", exists=False),), (("k", b"1"),)),
            Change((Guard("k", b"1"),), (), ("k",)),
            Change((Guard("k", exists=False),), (("k", b"2"),)),
        ]
        assert await registry.store.commit(commits) == [True, True, True]

    run_with_registry(test)


def test_unknown_layout_version_is_rejected(run_with_registry):
    async def test(registry):
        await registry.store.commit([Change((), (("version", b"9"),))])
        with pytest.raises(StoreError, match="layout 9"):
            await registry.open()

    run_with_registry(test)


def test_feed_yields_a_snapshot_and_then_changes(run_with_registry):
    async def test(registry):
        (lease,) = await join_all(registry, A)
        await registry.put(WEB)
        async with registry.feed() as feed:
            batches = aiter(feed)
            first = await anext(batches)
            assert first[0] == UnitSet(WEB) and MachineSet(A) in first and first[-1] == Ready()
            await registry.store.revoke(lease)
            assert await anext(batches) == [MachineGone(A.id)]

    run_with_registry(test)


class Busy(MemoryStore):
    """A store in which a unit changes during the last read of a snapshot."""

    async def read(self, prefix):
        if prefix == "holder/":
            await Registry(self).put(replace(WEB, desired=JobState.LOADED))
            for _ in range(9):
                await asyncio.sleep(0)  # Let the watchers receive the change.
        return await super().read(prefix)


def test_changes_during_the_snapshot_are_delivered_after_it():
    async def body():
        registry = Registry(Busy())
        await registry.put(WEB)
        async with asyncio.timeout(60), registry.feed() as feed:
            batches = aiter(feed)
            first, then = await anext(batches), await anext(batches)
            assert (first[0].unit.desired, first[-1]) == (JobState.LAUNCHED, Ready())
            assert [event.unit.desired for event in then] == [JobState.LOADED]

    tasks.run(body())


def test_malformed_units_are_skipped_and_machines_cordoned(run_with_registry):
    async def test(registry):
        bad = [("units/x.service", b"{"), ("machines/1", b"[]"), ("units/no name", b'{"text":""}')]
        await registry.store.commit([Change((), (entry,)) for entry in bad])
        async with registry.feed() as feed:
            assert await anext(aiter(feed)) == [
                MachineSet(FleetMachine("1", cordoned=True)),
                Ready(),
            ]
        await registry.put(WEB)
        assert await registry.units() == (WEB,)

    run_with_registry(test)


def test_coalesced_reads_return_only_the_requested_keys(run_with_registry):
    async def test(registry):
        await registry.put(WEB)
        keys = ("version", f"units/{WEB.name}")
        found = await asyncio.gather(*map(registry.get, keys))
        assert [list(one) for one in found] == [[key] for key in keys]

    run_with_registry(test)


async def until(condition):
    while not await condition():
        await asyncio.sleep(0.01)


def test_leader_failover(run_with_registry):
    """The second engine takes over when the first exits, and moves no running unit."""

    async def test(registry):
        lease, _ = await join_all(registry, A, B)
        first, second = (Engine(registry, n, ttl=2) for n in ("1", "2"))
        leading = asyncio.create_task(first.run())

        async def placed():
            return len((await registry.store.read("holder/"))[0]) == 4

        for n in range(4):
            cut_off = "CutOff=stay" if n == 0 else ""
            text = f"[Service]\nExecStart=/bin/x\n[X-Fleet]\n{cut_off}\n"
            await registry.put(units.unit(f"w@{n}.service", text, JobState.LAUNCHED))
        await until(placed)
        standby = asyncio.create_task(second.run())
        before = await registry.store.read("placed/")
        await cancel(leading)

        async def leads():
            return second.cluster is not None and second.cluster.ready

        await until(leads)
        assert (await registry.store.read("placed/"))[0] == before[0]
        await registry.store.revoke(lease)

        async def moved():
            holders = [item.value.decode() for item in (await registry.store.read("holder/"))[0]]
            return holders.count(B.id) >= 3

        await until(moved)
        await cancel(standby)

    run_with_registry(test)


def test_restarted_leader_revokes_its_old_lease(run_with_registry):
    async def test(registry):
        lease = await registry.store.grant(600)
        await registry.store.commit([Change((), (("engine", f"1 {lease}".encode()),), (), lease)])
        engine = Engine(registry, "1")
        leading = asyncio.create_task(engine.run())

        async def leads():
            return engine.cluster is not None and engine.cluster.ready

        await until(leads)
        await cancel(leading)

    run_with_registry(test)
