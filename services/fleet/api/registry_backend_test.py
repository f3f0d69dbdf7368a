"""Integration tests of fleetctl, the API, the registry and the engine, with fake agents."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest

from services.fleet.api import journal_relay
from services.fleet.api.backend import Event, MachineTimeout, QueryResult, Unavailable, UnitQuery
from services.fleet.api.inprocess import serving
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.api.testkit import FAILURE_MARKER, ClusterApi, running
from services.fleet.client import waiting
from services.fleet.ctl.testkit import check_transcript
from services.fleet.engine import leader
from services.fleet.model import FleetMachine, JobState, Placement, Removal
from services.fleet.registry import MemoryStore, Registry, StoreError, changes
from services.fleet.registry.testkit import gateway
from services.fleet.unit import unit
from services.fleet.unit_state import UnitState
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel

ONE = FleetMachine("113f16a7" + "1" * 24, "172.17.8.103", {"disk": "ssd"})
TWO = FleetMachine("d16f9669" + "2" * 24, "10.0.33.214")
HELLO = "[Service]\nExecStart=/bin/hello\n"


async def wait_for_state(cluster, name, current, machine=None):
    """Wait until a unit has the state `current` and, if `machine` is given, is on that machine."""
    async with asyncio.timeout(10):
        while True:
            known = await cluster.unit(name)
            if known and known.current is current and (machine in (None, known.machine)):
                return known
            await asyncio.sleep(0.01)


@asynccontextmanager
async def memory(directory):
    yield MemoryStore()


@pytest.mark.parametrize("kind", [memory, gateway], ids=["memory", "etcd"])
def test_a_unit_is_placed_moved_and_destroyed(kind, tmp_path):
    async def body():
        async with kind(tmp_path) as store, running(ONE, TWO, store=store) as cluster:
            await cluster.put(unit("a.service", HELLO, JobState.LAUNCHED))
            known = await wait_for_state(cluster, "a.service", JobState.LAUNCHED)
            assert tuple(await cluster.units()) == (known,)
            (reason,) = await cluster.explain("a.service")
            assert (
                reason
                == f"a.service is on {known.machine[:8]}: least loaded of 2 eligible machines"
            )
            other = ({ONE.id, TWO.id} - {known.machine}).pop()
            await cluster.drain(known.machine)
            await wait_for_state(cluster, "a.service", JobState.LAUNCHED, other)
            await cluster.cordon(known.machine, False)
            await cluster.set_desired("a.service", JobState.LOADED)
            await wait_for_state(cluster, "a.service", JobState.LOADED, other)
            await cluster.set_desired("a.service", JobState.INACTIVE)
            await wait_for_state(cluster, "a.service", JobState.INACTIVE, "")
            await cluster.destroy("a.service")
            assert await cluster.unit("a.service") is None

    tasks.run(body())


def test_unit_that_is_being_moved_counts_as_unscheduled():
    """A launched unit whose assignment is being removed has no machine until it is placed again."""

    async def body():
        registry, name = Registry(MemoryStore()), "a.service"
        cluster, lease = RegistryBackend(registry), await registry.store.grant(60)
        await registry.join(ONE, lease)
        await cluster.put(unit(name, HELLO, JobState.LAUNCHED))
        state = UnitState(name, ONE.id, "1" * 40, "loaded", "active", "running", 5.0)

        async def known():
            found = await cluster.unit(name)
            return found.current, found.machine

        await registry.write([Placement(name, ONE.id)])
        await registry.store.commit([changes.report(state, lease)])
        assert await known() == (JobState.LAUNCHED, ONE.id)
        await registry.write([Removal(name, ONE.id, is_holder=True)])
        assert await known() == (JobState.INACTIVE, "")
        await cluster.set_desired(name, JobState.INACTIVE)
        assert await known() == (JobState.LAUNCHED, ONE.id)

    tasks.run(body())


def test_rebalance():
    async def body():
        async with running(ONE, TWO) as cluster:
            await cluster.cordon(ONE.id, True)
            await asyncio.sleep(0.1)  # The engine watches machines and units separately.
            for name in ("a.service", "b.service", "c.service", "d.service"):
                await cluster.put(unit(name, HELLO, JobState.LAUNCHED))
                await wait_for_state(cluster, name, JobState.LAUNCHED, TWO.id)
            await cluster.cordon(ONE.id, False)
            moves = await cluster.rebalance()
            assert [(move.name, move.source) for move in moves] == [
                ("a.service", TWO.id),
                ("b.service", TWO.id),
            ]
            await wait_for_state(cluster, "a.service", JobState.LAUNCHED, ONE.id)
            await wait_for_state(cluster, "b.service", JobState.LAUNCHED, ONE.id)
            assert not await cluster.rebalance()

    tasks.run(body())


def test_pending_unit_is_explained():
    async def body():
        async with running(ONE, TWO) as cluster:
            text = f"{HELLO}[X-Fleet]\nMachineMetadata=disk=tape\n"
            await cluster.put(unit("a.service", text, JobState.LAUNCHED))
            reasons = await cluster.explain("a.service")
            assert reasons[0] == "a.service is waiting for a machine"
            assert reasons[1].startswith("2 machines ")
            assert (await cluster.unit("a.service")).current is JobState.INACTIVE

    tasks.run(body())


@pytest.mark.costly
def test_updated_unit_moves_to_another_machine():
    async def body():
        async with running(ONE, TWO) as cluster:
            await cluster.put(unit("a.service", HELLO, JobState.LAUNCHED))
            old = await wait_for_state(cluster, "a.service", JobState.LAUNCHED)
            other = ({ONE.id, TWO.id} - {old.machine}).pop()
            new = unit("a.service", HELLO.replace("hello", "new"), JobState.LAUNCHED)
            await cluster.put(new)
            await wait_for_state(cluster, "a.service", JobState.LAUNCHED, other)
            async with asyncio.timeout(10):
                while [state.hash for state in await cluster.states()] != [new.hash]:
                    await asyncio.sleep(0.01)

    tasks.run(body())


def test_journal_and_status_are_relayed():
    async def body():
        async with running(ONE, TWO, journal=["one", "two", "three"]) as cluster:
            result = await cluster.query_machine(TWO.id, UnitQuery("a.service", 2))
            assert result == QueryResult("two\nthree\n", "i=3")
            result = await cluster.query_machine(TWO.id, UnitQuery("a.service", 9, "cat", "i=3"))
            assert result == QueryResult("", "i=3")
            result = await cluster.query_machine(TWO.id, UnitQuery("a.service"))
            assert result == QueryResult(f"a.service is active on {TWO.address}\n", "0")

    tasks.run(body())


def test_slow_query_does_not_block_others():
    async def body():
        store, proceed = MemoryStore(), asyncio.Event()
        received = asyncio.Event()

        async def read(query):
            if query.unit == "slow.service":
                received.set()
                await proceed.wait()
            return f"{query.unit}\n-- status: 0\n".encode()

        cluster = RegistryBackend(Registry(store))
        slow = asyncio.create_task(cluster.query_machine(ONE.id, UnitQuery("slow.service")))
        await anext(store.watch("asked/", 0))  # The query arrives before the relay listens.
        relay = asyncio.create_task(journal_relay.serve_queries(store, ONE.id, read))
        await received.wait()
        assert (await cluster.query_machine(ONE.id, UnitQuery("a.service"))).output == "a.service\n"
        proceed.set()
        assert (await slow).output == "slow.service\n"
        await cancel(relay)

    tasks.run(body())


def test_unresponsive_machine_times_out(monkeypatch):
    monkeypatch.setattr(journal_relay, "TIMEOUT_S", 0.01)

    async def body():
        with pytest.raises(MachineTimeout, match="did not respond"):
            await RegistryBackend(Registry(MemoryStore())).query_machine(
                ONE.id, UnitQuery("a.service", 7)
            )

    tasks.run(body())


def test_events():
    async def body():
        async with running(ONE) as cluster:
            events = await cluster.events()
            await cluster.put(unit("a.service", HELLO, JobState.LAUNCHED))
            seen = []
            async with asyncio.timeout(10):
                async for event in events:
                    seen.append(event)
                    if event.kind == "state":
                        break
            assert seen[0].kind == "unit" and seen[0].name == "a.service"
            assert seen[-1].machine == ONE.id and seen[-1].value.active == "active"
            await cluster.cordon(ONE.id, True)
            async with asyncio.timeout(10):
                async for event in events:
                    if event.kind == "machine":
                        assert event.value.cordoned
                        break
            await events.aclose()
            assert isinstance(seen[0], Event)

    tasks.run(body())


@pytest.mark.parametrize("kind", [memory, gateway], ids=["memory", "etcd"])
def test_events_report_the_current_state(kind, tmp_path):
    """The events agree with a direct read after each state change."""

    async def body():
        async with kind(tmp_path) as store, running(ONE, TWO, store=store) as cluster:
            events = await cluster.events()

            async def wait_for_event(current, machine):
                async for event in events:
                    if event.kind == "unit" and event.value is None:
                        return current is None
                    if event.kind == "unit" and event.value.current is current:
                        return bool(event.value.machine) == machine
                return False

            async with asyncio.timeout(60):
                await cluster.put(unit("a.service", HELLO, JobState.LAUNCHED))
                assert await wait_for_event(JobState.LAUNCHED, True)
                assert (await cluster.unit("a.service")).current is JobState.LAUNCHED
                await cluster.set_desired("a.service", JobState.LOADED)
                assert await wait_for_event(JobState.LOADED, True)
                await cluster.set_desired("a.service", JobState.INACTIVE)
                assert await wait_for_event(JobState.INACTIVE, False)
                await cluster.destroy("a.service")
                assert await wait_for_event(None, False)
                await cluster.put(unit("a.service", HELLO, JobState.LAUNCHED))
                assert await wait_for_event(JobState.LAUNCHED, True)
            await events.aclose()

    tasks.run(body())


class UnavailableStore(MemoryStore):
    async def read(self, prefix):
        raise StoreError("etcd: down")


def test_without_etcd():
    async def body():
        cluster = RegistryBackend(Registry(UnavailableStore()))
        for call in (cluster.units, cluster.machines, cluster.states, cluster.events):
            with pytest.raises(Unavailable):
                await call()

    tasks.run(body())


def test_fleetctl_replaces(tmp_path, monkeypatch, capfd):
    monkeypatch.setattr(leader, "MIN_HEALTHY_S", 0.05)
    monkeypatch.setattr(waiting, "MIN_HEALTHY_S", 0.05)
    monkeypatch.chdir(tmp_path)
    global_unit = f"{HELLO}[X-Fleet]\nGlobal=true\n"
    (tmp_path / "hello.service").write_text(HELLO)
    (tmp_path / "all.service").write_text(global_unit)
    with suppress(asyncio.CancelledError), serving(ClusterApi(ONE, TWO)) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        check_transcript(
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
        (tmp_path / "all.service").write_text(global_unit.replace("hello", "new"))
        check_transcript(
            """
            $ fleetctl start --replace hello.service all.service
            Unit hello.service launched on d16f9669.../10.0.33.214
            Unit all.service launched
            """,
            capfd.readouterr,
        )
        (tmp_path / "hello.service").write_text(HELLO.replace("hello", FAILURE_MARKER))
        (tmp_path / "all.service").write_text(global_unit.replace("hello", FAILURE_MARKER))
        check_transcript(
            """
            $ fleetctl start --replace hello.service
            ! Unit hello.service failed on 113f16a7.../172.17.8.103: rolled back to the previous version of hello.service
            ! hint: fleetctl journal hello.service
            [1]
            $ fleetctl start --replace all.service
            ! Unit all.service failed on 113f16a7.../172.17.8.103: rolled back to the previous version of all.service
            ! hint: fleetctl journal all.service
            [1]
            $ fleetctl rolling-restart hello.service all.service
            ! WARNING: hello.service is down while it restarts: no other instance is healthy
            ! WARNING: all.service is down while it restarts: it is global
            Unit hello.service launched on d16f9669.../10.0.33.214
            Unit all.service launched
            $ fleetctl list-units --fields=unit,active,machine --no-legend
            all.service	active	113f16a7.../172.17.8.103
            all.service	active	d16f9669.../10.0.33.214
            hello.service	active	d16f9669.../10.0.33.214
            """,  # noqa: E501
            capfd.readouterr,
        )


def test_fleetctl(tmp_path, monkeypatch, capfd):
    monkeypatch.setattr(waiting, "MIN_HEALTHY_S", 0.0)
    (tmp_path / "hello.service").write_text(HELLO)
    monkeypatch.chdir(tmp_path)
    with suppress(asyncio.CancelledError), serving(ClusterApi(ONE, TWO)) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        check_transcript(
            """
            $ fleetctl list-machines
            MACHINE		IP		METADATA
            113f16a7...	172.17.8.103	disk=ssd
            d16f9669...	10.0.33.214	-
            $ fleetctl cordon d16f
            Machine d16f9669.../10.0.33.214 cordoned
            $ fleetctl start hello.service
            Unit hello.service inactive
            Unit hello.service launched on 113f16a7.../172.17.8.103
            $ fleetctl list-units
            UNIT		MACHINE				ACTIVE	SUB
            hello.service	113f16a7.../172.17.8.103	active	running
            $ fleetctl restart hello.service
            Unit hello.service launched on 113f16a7.../172.17.8.103
            $ fleetctl uncordon d16f
            Machine d16f9669.../10.0.33.214 uncordoned
            $ fleetctl drain 113f
            Unit hello.service moved to d16f9669.../10.0.33.214
            Machine 113f16a7.../172.17.8.103 drained and cordoned; only global units remain
            $ fleetctl stop hello
            ! Successfully stopped units [hello.service].
            Unit hello.service loaded on d16f9669.../10.0.33.214
            $ fleetctl unload hello
            ! Successfully unloaded units [hello.service].
            Unit hello.service inactive
            $ fleetctl destroy hello
            Destroyed hello.service
            """,
            capfd.readouterr,
        )
