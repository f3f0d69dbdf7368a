"""fleetctl, the API, the registry, the engine and obedient machines in one process."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest

from services.fleet.api import journal_relay
from services.fleet.api.cluster import Answer, Event, Question, Silent, Unavailable
from services.fleet.api.inprocess import serving
from services.fleet.api.registry_cluster import RegistryCluster
from services.fleet.api.testkit import BAD, ClusterApi, running
from services.fleet.ctl import waiting
from services.fleet.ctl.testkit import converse
from services.fleet.engine import leader
from services.fleet.model import Desired, Machine, Placement, Removal, UnitState
from services.fleet.registry import MemoryStore, Registry, StoreError, changes
from services.fleet.registry.testkit import etcd
from services.fleet.unit import unit

ONE = Machine("113f16a7" + "1" * 24, "172.17.8.103", {"disk": "ssd"})
TWO = Machine("d16f9669" + "2" * 24, "10.0.33.214")
HELLO = "[Service]\nExecStart=/bin/hello\n"


async def reached(cluster, name, current, machine=None):
    """Wait until a unit is so, and on a machine."""
    async with asyncio.timeout(10):
        while True:
            known = await cluster.unit(name)
            if known and known.current is current and (machine in (None, known.machine)):
                return known
            await asyncio.sleep(0.01)


@asynccontextmanager
async def memory(directory):
    yield MemoryStore()


@pytest.mark.parametrize("kind", [memory, etcd], ids=["memory", "etcd"])
def test_a_unit_is_placed_moved_and_destroyed(kind, tmp_path):
    async def body():
        async with kind(tmp_path) as store, running(ONE, TWO, store=store) as cluster:
            await cluster.put(unit("a.service", HELLO, Desired.LAUNCHED))
            known = await reached(cluster, "a.service", Desired.LAUNCHED)
            assert tuple(await cluster.units()) == (known,)
            (reason,) = await cluster.explain("a.service")
            assert (
                reason
                == f"a.service is on {known.machine[:8]}: least loaded of 2 machines that fit"
            )
            other = ({ONE.number, TWO.number} - {known.machine}).pop()
            await cluster.drain(known.machine)
            await reached(cluster, "a.service", Desired.LAUNCHED, other)
            await cluster.cordon(known.machine, False)
            await cluster.set_desired("a.service", Desired.LOADED)
            await reached(cluster, "a.service", Desired.LOADED, other)
            await cluster.set_desired("a.service", Desired.INACTIVE)
            await reached(cluster, "a.service", Desired.INACTIVE, "")
            await cluster.destroy("a.service")
            assert await cluster.unit("a.service") is None

    asyncio.run(body())


def test_a_unit_that_has_to_leave_its_machine_first():
    """It was destroyed and started again, or moves: it is nowhere until it runs elsewhere."""

    async def body():
        registry, name = Registry(MemoryStore()), "a.service"
        cluster, lease = RegistryCluster(registry), await registry.store.grant(60)
        await registry.join(ONE, lease)
        await cluster.put(unit(name, HELLO, Desired.LAUNCHED))
        state = UnitState(name, ONE.number, "1" * 40, "loaded", "active", "running", 5.0)

        async def known():
            found = await cluster.unit(name)
            return found.current, found.machine

        await registry.write([Placement(name, ONE.number)])
        await registry.store.commit([changes.report(state, lease)])
        assert await known() == (Desired.LAUNCHED, ONE.number)
        await registry.write([Removal(name, ONE.number, held=True)])
        assert await known() == (Desired.INACTIVE, "")
        await cluster.set_desired(name, Desired.INACTIVE)
        assert await known() == (Desired.LAUNCHED, ONE.number)

    asyncio.run(body())


def test_rebalance():
    async def body():
        async with running(ONE, TWO) as cluster:
            await cluster.cordon(ONE.number, True)
            await asyncio.sleep(0.1)  # The engine hears of machines and of units separately.
            for name in ("a.service", "b.service", "c.service", "d.service"):
                await cluster.put(unit(name, HELLO, Desired.LAUNCHED))
                await reached(cluster, name, Desired.LAUNCHED, TWO.number)
            await cluster.cordon(ONE.number, False)
            moves = await cluster.rebalance()
            assert [(move.unit, move.machine) for move in moves] == [
                ("a.service", TWO.number),
                ("b.service", TWO.number),
            ]
            await reached(cluster, "a.service", Desired.LAUNCHED, ONE.number)
            await reached(cluster, "b.service", Desired.LAUNCHED, ONE.number)
            assert await cluster.rebalance() == []

    asyncio.run(body())


def test_who_waits_hears_why():
    async def body():
        async with running(ONE, TWO) as cluster:
            text = f"{HELLO}[X-Fleet]\nMachineMetadata=disk=tape\n"
            await cluster.put(unit("a.service", text, Desired.LAUNCHED))
            reasons = await cluster.explain("a.service")
            assert reasons[0] == "a.service waits for a machine"
            assert reasons[1].startswith("2 machines ")
            assert (await cluster.unit("a.service")).current is Desired.INACTIVE

    asyncio.run(body())


def test_a_new_text():
    async def body():
        async with running(ONE, TWO) as cluster:
            await cluster.put(unit("a.service", HELLO, Desired.LAUNCHED))
            old = await reached(cluster, "a.service", Desired.LAUNCHED)
            other = ({ONE.number, TWO.number} - {old.machine}).pop()
            new = unit("a.service", HELLO.replace("hello", "new"), Desired.LAUNCHED)
            await cluster.put(new)
            await reached(cluster, "a.service", Desired.LAUNCHED, other)
            async with asyncio.timeout(10):
                while [state.hash for state in await cluster.states()] != [new.hash]:
                    await asyncio.sleep(0.01)

    asyncio.run(body())


def test_what_a_machine_says():
    async def body():
        async with running(ONE, TWO, journal=["one", "two", "three"]) as cluster:
            said = await cluster.ask(TWO.number, Question("a.service", 2))
            assert said == Answer("two\nthree\n", "i=3")
            said = await cluster.ask(TWO.number, Question("a.service", 9, "cat", "i=3"))
            assert said == Answer("", "i=3")
            said = await cluster.ask(TWO.number, Question("a.service"))
            assert said == Answer(f"a.service is well on {TWO.address}\n", "0")

    asyncio.run(body())


def test_a_slow_answer_holds_up_no_other():
    async def body():
        store, may = MemoryStore(), asyncio.Event()
        asked = asyncio.Event()

        async def read(question):
            if question.unit == "slow.service":
                asked.set()
                await may.wait()
            return f"{question.unit}\n-- status: 0\n".encode()

        answering = asyncio.create_task(journal_relay.answer(store, ONE.number, read))
        cluster = RegistryCluster(Registry(store))
        await asyncio.sleep(0)  # It listens.
        slow = asyncio.create_task(cluster.ask(ONE.number, Question("slow.service")))
        await asked.wait()
        assert (await cluster.ask(ONE.number, Question("a.service"))).text == "a.service\n"
        may.set()
        assert (await slow).text == "slow.service\n"
        answering.cancel()

    asyncio.run(body())


def test_a_machine_that_is_silent(monkeypatch):
    monkeypatch.setattr(journal_relay, "PATIENCE_S", 0.01)

    async def body():
        with pytest.raises(Silent, match="does not answer"):
            await RegistryCluster(Registry(MemoryStore())).ask(ONE.number, Question("a.service", 7))

    asyncio.run(body())


def test_events():
    async def body():
        async with running(ONE) as cluster:
            events = await cluster.events()
            await cluster.put(unit("a.service", HELLO, Desired.LAUNCHED))
            seen = []
            async with asyncio.timeout(10):
                async for event in events:
                    seen.append(event)
                    if event.kind == "state":
                        break
            assert seen[0].kind == "unit" and seen[0].name == "a.service"
            assert seen[-1].machine == ONE.number and seen[-1].value.active == "active"
            await cluster.cordon(ONE.number, True)
            async with asyncio.timeout(10):
                async for event in events:
                    if event.kind == "machine":
                        assert event.value.cordoned
                        break
            await events.aclose()
            assert isinstance(seen[0], Event)

    asyncio.run(body())


@pytest.mark.parametrize("kind", [memory, etcd], ids=["memory", "etcd"])
def test_events_tell_how_far_a_unit_is(kind, tmp_path):
    """As asking for it does, at each step."""

    async def body():
        async with kind(tmp_path) as store, running(ONE, TWO, store=store) as cluster:
            events = await cluster.events()

            async def told(current, machine):
                async for event in events:
                    if event.kind == "unit" and event.value is None:
                        return current is None
                    if event.kind == "unit" and event.value.current is current:
                        return bool(event.value.machine) == machine
                return False

            async with asyncio.timeout(60):
                await cluster.put(unit("a.service", HELLO, Desired.LAUNCHED))
                assert await told(Desired.LAUNCHED, True)
                assert (await cluster.unit("a.service")).current is Desired.LAUNCHED
                await cluster.set_desired("a.service", Desired.LOADED)
                assert await told(Desired.LOADED, True)
                await cluster.set_desired("a.service", Desired.INACTIVE)
                assert await told(Desired.INACTIVE, False)
                await cluster.destroy("a.service")
                assert await told(None, False)
                await cluster.put(unit("a.service", HELLO, Desired.LAUNCHED))
                assert await told(Desired.LAUNCHED, True)
            await events.aclose()

    asyncio.run(body())


class Away(MemoryStore):
    async def read(self, prefix):
        raise StoreError("etcd: away")


def test_without_etcd():
    async def body():
        cluster = RegistryCluster(Registry(Away()))
        for call in (cluster.units, cluster.machines, cluster.states, cluster.events):
            with pytest.raises(Unavailable):
                await call()

    asyncio.run(body())


def test_fleetctl_replaces(tmp_path, monkeypatch, capfd):
    monkeypatch.setattr(leader, "STEADY_S", 0.05)
    monkeypatch.setattr(waiting, "STEADY_S", 0.05)
    monkeypatch.chdir(tmp_path)
    everywhere = f"{HELLO}[X-Fleet]\nGlobal=true\n"
    (tmp_path / "hello.service").write_text(HELLO)
    (tmp_path / "all.service").write_text(everywhere)
    with suppress(asyncio.CancelledError), serving(ClusterApi(ONE, TWO)) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        converse(
            """
            $ fleetctl start hello.service
            Unit hello.service inactive
            Unit hello.service launched on 113f16a7.../172.17.8.103
            $ fleetctl start --no-block all.service
            Unit all.service inactive
            Triggered global unit all.service start
            """,
            capfd.readouterr,
        )
        (tmp_path / "hello.service").write_text(HELLO.replace("hello", "new"))
        (tmp_path / "all.service").write_text(everywhere.replace("hello", "new"))
        converse(
            """
            $ fleetctl start --replace hello.service all.service
            Unit hello.service launched on d16f9669.../10.0.33.214
            Unit all.service launched
            """,
            capfd.readouterr,
        )
        (tmp_path / "hello.service").write_text(HELLO.replace("hello", BAD))
        (tmp_path / "all.service").write_text(everywhere.replace("hello", BAD))
        converse(
            """
            $ fleetctl start --replace hello.service
            ! Unit hello.service failed: hello.service is back at its old text
            ! hint: fleetctl journal hello.service
            [1]
            $ fleetctl start --replace all.service
            ! Unit all.service failed: all.service is back at its old text
            ! hint: fleetctl journal all.service
            [1]
            $ fleetctl rolling-restart hello.service all.service
            Unit hello.service launched on d16f9669.../10.0.33.214
            Unit all.service launched
            $ fleetctl list-units --fields=unit,active,machine --no-legend
            all.service	active	113f16a7.../172.17.8.103
            all.service	active	d16f9669.../10.0.33.214
            hello.service	active	d16f9669.../10.0.33.214
            """,
            capfd.readouterr,
        )


def test_fleetctl(tmp_path, monkeypatch, capfd):
    (tmp_path / "hello.service").write_text(HELLO)
    monkeypatch.chdir(tmp_path)
    with suppress(asyncio.CancelledError), serving(ClusterApi(ONE, TWO)) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        converse(
            """
            $ fleetctl list-machines
            MACHINE		IP		METADATA
            113f16a7...	172.17.8.103	disk=ssd
            d16f9669...	10.0.33.214	-
            $ fleetctl cordon d16f
            Machine d16f9669.../10.0.33.214 takes no further unit
            $ fleetctl start hello.service
            Unit hello.service inactive
            Unit hello.service launched on 113f16a7.../172.17.8.103
            $ fleetctl list-units
            UNIT		MACHINE				ACTIVE	SUB
            hello.service	113f16a7.../172.17.8.103	active	running
            $ fleetctl restart hello.service
            Unit hello.service launched on 113f16a7.../172.17.8.103
            $ fleetctl uncordon d16f
            Machine d16f9669.../10.0.33.214 takes units again
            $ fleetctl drain 113f
            Unit hello.service moved to d16f9669.../10.0.33.214
            Machine 113f16a7.../172.17.8.103 is empty but for global units, and takes no further unit
            $ fleetctl stop hello
            ! Successfully stopped units [hello.service].
            Unit hello.service loaded on d16f9669.../10.0.33.214
            $ fleetctl unload hello
            ! Successfully unloaded units [hello.service].
            Unit hello.service inactive
            $ fleetctl destroy hello
            Destroyed hello.service
            """,  # noqa: E501
            capfd.readouterr,
        )
