"""The registry on a dictionary, on our etcd and on upstream's: all behave alike."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from services.fleet import unit as units
from services.fleet.engine import MachineGone, MachineSet, Ready, UnitSet
from services.fleet.engine.leader import Engine
from services.fleet.model import (
    Desired,
    Machine,
    Need,
    Order,
    Placement,
    Removal,
    UnitState,
)
from services.fleet.registry import Change, Guard, MemoryStore, Registry, StoreError, changes
from services.fleet.registry.testkit import etcd, gateway, upstream_node

A = Machine("a" * 32, "10.0.0.1", {"zone": "x"}, Need(cpu=4, memory=1 << 30))
B = Machine("b" * 32, "10.0.0.2", {"zone": "y"})
WEB = units.unit("web@1.service", "[Service]\nExecStart=/bin/web\n", Desired.LAUNCHED)


@asynccontextmanager
async def memory(directory):
    yield MemoryStore()


def upstream(directory):
    return gateway(directory, upstream_node)


@pytest.fixture(params=[memory, etcd, gateway, upstream])
def play(request, tmp_path):
    def run(test):
        async def body():
            async with asyncio.timeout(60), request.param(tmp_path) as store:
                registry = Registry(store)
                await registry.open()
                await test(registry)

        asyncio.run(body())

    return run


async def joined(registry, *machines):
    leases = [await registry.store.grant(60) for _ in machines]
    for machine, lease in zip(machines, leases, strict=True):
        await registry.join(machine, lease)
    return leases


def test_units(play):
    async def test(registry):
        await registry.put(WEB)
        assert await registry.units() == (WEB,)
        assert await registry.set_desired(WEB.name, Desired.LOADED)
        assert await registry.restart(WEB.name, 7.0)
        (found,) = await registry.units()
        assert (found.desired, found.restarted, found.hash) == (Desired.LOADED, 7.0, WEB.hash)
        assert await registry.destroy(WEB.name)
        assert not await registry.destroy(WEB.name)
        assert not await registry.set_desired(WEB.name, Desired.LOADED)
        assert await registry.units() == ()

    play(test)


def test_machines_leave_with_their_lease_and_keep_what_the_api_changed(play):
    async def test(registry):
        lease, _ = await joined(registry, A, B)
        await registry.change_machine(A.number, {"zone": "", "disk": "ssd"}, cordoned=True)
        changed = replace(A, metadata={"disk": "ssd"}, cordoned=True)
        assert await registry.machines() == (changed, B)
        await registry.store.revoke(lease)
        assert await registry.machines() == (B,)
        await joined(registry, A)
        assert await registry.machines() == (changed, B)

    play(test)


def test_a_unit_is_placed_once(play):
    async def test(registry):
        first, second = Placement("u", A.number), Placement("u", B.number)
        assert await registry.write([first]) == ()
        (held,) = await registry.write([second])
        assert (held.machine, list(held.orders)) == (A.number, [A.number])

    play(test)


def test_a_unit_is_taken_only_from_a_machine_that_is_gone(play):
    async def test(registry):
        (lease,) = await joined(registry, A)
        await registry.write([Placement("u", A.number)])
        moved = Placement("u", B.number, before=A.number, alone=True)
        assert [held.machine for held in await registry.write([moved])] == [A.number]
        await registry.store.revoke(lease)
        assert await registry.write([moved]) == ()
        items, _ = await registry.store.read("placed/")
        assert [item.key for item in items] == [f"placed/{B.number}/u"]

    play(test)


def test_a_machine_lets_go_only_of_what_it_was_told_to_last(play):
    async def test(registry):
        (lease,) = await joined(registry, A)
        await registry.write([Placement("u", A.number)])
        state = UnitState("u", A.number, "1" * 40, "loaded", "active", "running", used=Need(0.5))
        assert await registry.store.commit([changes.report(state, lease)]) == [True]
        assert await registry.states() == (state,)
        await registry.write([Removal("u", A.number)])
        ((order,), _) = await registry.store.read("placed/")
        assert changes.order_from(order.value) == Order(Desired.INACTIVE)
        await registry.write([Placement("u", A.number, before=A.number)])
        old = changes.release("u", A.number, order.revision)
        assert await registry.store.commit(old) == [False, False]
        ((order,), _) = await registry.store.read("placed/")
        held, _ = changes.release("u", A.number, order.revision)
        assert await registry.store.commit([held]) == [True]
        assert [(await registry.store.read(k))[0] for k in ("placed/", "holder/", "states/")] == [
            [],
            [],
            [],
        ]

    play(test)


def test_many_decisions_of_which_one_is_refused(play):
    async def test(registry):
        await registry.write([Placement("u7", B.number)])
        many = [Placement(f"u{number}", A.number) for number in range(300)]
        assert [held.unit for held in await registry.write(many)] == ["u7"]
        assert len((await registry.store.read("holder/"))[0]) == 300

    play(test)


def test_many_keys_at_once(play):
    async def test(registry):
        keys = [f"k/{number:03}" for number in range(300)]
        await registry.store.commit([Change((), ((key, key.encode()),)) for key in keys])
        found = await registry.get("k", *keys, "k/3000")
        assert {key: item.value.decode() for key, item in found.items()} == {k: k for k in keys}
        assert await registry.get() == {}

    play(test)


def test_units_that_many_write_at_once(play):
    async def test(registry):
        units = [replace(WEB, name=f"web@{number}.service") for number in range(200)]
        await asyncio.gather(*map(registry.put, units))
        assert {unit.name for unit in await registry.units()} == {unit.name for unit in units}
        states = [*Desired] * 2
        await asyncio.gather(*(registry.set_desired(units[0].name, state) for state in states))
        assert not await registry.set_desired("nobody.service", Desired.LOADED)

    play(test)


def test_changes_of_one_key_keep_their_order(play):
    async def test(registry):
        commits = [
            Change((Guard("k", exists=False),), (("k", b"1"),)),
            Change((Guard("k", b"1"),), (), ("k",)),
            Change((Guard("k", exists=False),), (("k", b"2"),)),
        ]
        assert await registry.store.commit(commits) == [True, True, True]

    play(test)


def test_a_registry_of_another_layout_is_left_alone(play):
    async def test(registry):
        await registry.store.commit([Change((), (("version", b"9"),))])
        with pytest.raises(StoreError, match="layout 9"):
            await registry.open()

    play(test)


def test_the_feed_tells_what_there_is_and_what_happens(play):
    async def test(registry):
        (lease,) = await joined(registry, A)
        await registry.put(WEB)
        async with registry.feed() as feed:
            batches = aiter(feed)
            first = await anext(batches)
            assert first[0] == UnitSet(WEB) and MachineSet(A) in first and first[-1] == Ready()
            await registry.store.revoke(lease)
            assert await anext(batches) == [MachineGone(A.number)]

    play(test)


class Busy(MemoryStore):
    """A unit changes while the last keys are read."""

    async def read(self, prefix):
        if prefix == "holder/":
            await Registry(self).put(replace(WEB, desired=Desired.LOADED))
            for _ in range(9):
                await asyncio.sleep(0)  # Whoever watches hears of it.
        return await super().read(prefix)


def test_what_changes_while_the_feed_begins_is_told_last():
    async def body():
        registry = Registry(Busy())
        await registry.put(WEB)
        async with asyncio.timeout(60), registry.feed() as feed:
            batches = aiter(feed)
            first, then = await anext(batches), await anext(batches)
            assert (first[0].unit.desired, first[-1]) == (Desired.LAUNCHED, Ready())
            assert [event.unit.desired for event in then] == [Desired.LOADED]

    asyncio.run(body())


def test_what_somebody_wrote_wrongly_is_passed_over(play):
    async def test(registry):
        bad = [("units/x.service", b"{"), ("machines/1", b"[]"), ("units/no name", b'{"text":""}')]
        await registry.store.commit([Change((), (entry,)) for entry in bad])
        async with registry.feed() as feed:
            assert await anext(aiter(feed)) == [Ready()]
        await registry.put(WEB)
        assert await registry.units() == (WEB,)

    play(test)


def test_who_reads_with_others_gets_only_its_own_keys(play):
    async def test(registry):
        await registry.put(WEB)
        keys = ("version", f"units/{WEB.name}")
        found = await asyncio.gather(*map(registry.get, keys))
        assert [list(one) for one in found] == [[key] for key in keys]

    play(test)


async def until(condition):
    while not await condition():
        await asyncio.sleep(0.01)


def test_engines_one_after_another(play):
    """The second takes over when the first ends, and moves nothing that runs."""

    async def test(registry):
        lease, _ = await joined(registry, A, B)
        first, second = (Engine(registry, number, ttl=2) for number in ("1", "2"))
        leading = asyncio.create_task(first.run())

        async def placed():
            return len((await registry.store.read("holder/"))[0]) == 4

        for number in range(4):
            cut_off = "CutOff=stay" if number == 0 else ""
            text = f"[Service]\nExecStart=/bin/x\n[X-Fleet]\n{cut_off}\n"
            await registry.put(units.unit(f"w@{number}.service", text, Desired.LAUNCHED))
        await until(placed)
        standing = asyncio.create_task(second.run())
        before = await registry.store.read("placed/")
        leading.cancel()
        await asyncio.gather(leading, return_exceptions=True)

        async def leads():
            return second.cluster is not None and second.cluster.ready

        await until(leads)
        assert (await registry.store.read("placed/"))[0] == before[0]
        await registry.store.revoke(lease)

        async def moved():
            holders = [item.value.decode() for item in (await registry.store.read("holder/"))[0]]
            return holders.count(B.number) >= 3

        await until(moved)
        standing.cancel()
        await asyncio.gather(standing, return_exceptions=True)

    play(test)


def test_a_machine_leads_again_whose_engine_was_killed(play):
    async def test(registry):
        lease = await registry.store.grant(600)
        await registry.store.commit([Change((), (("engine", f"1 {lease}".encode()),), (), lease)])
        engine = Engine(registry, "1")
        leading = asyncio.create_task(engine.run())

        async def leads():
            return engine.cluster is not None and engine.cluster.ready

        await until(leads)
        leading.cancel()
        await asyncio.gather(leading, return_exceptions=True)

    play(test)
