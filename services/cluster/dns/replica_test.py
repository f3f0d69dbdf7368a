"""Publishers and replicas against a real etcd."""

import asyncio
import itertools
import json
from contextlib import AsyncExitStack

import pytest

from services.cluster.dns import pages, publisher, records, replica
from services.cluster.dns.pages import PagedStore
from services.cluster.dns.replica import Replica
from services.cluster.dns.testkit import ONE, TWO, until
from services.cluster.dns.zone import Zone
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.model import Assignment, FleetMachine
from services.fleet.registry import Change, changes, testkit
from services.fleet.unit_state import UnitState
from services.lib.runtime.tasks import cancel


class Cluster:
    """A prefix of its own in etcd, and the tasks that use it."""

    def __init__(self, store, directory):
        self.store, self.directory, self.tasks = store, directory, []

    def start(self, coroutine):
        self.tasks.append(asyncio.create_task(coroutine))

    async def stop(self):
        await cancel(*self.tasks)

    def replica(self):
        zone = Zone("cluster.internal")
        paths = self.directory / "run", self.directory / "var/records"
        return zone, Replica(self.store, zone, ONE, *paths)

    def follow(self):
        zone, found = self.replica()
        self.start(found.run())
        return zone

    def publish(self, machine=ONE):
        self.start(publisher.run(self.store, machine, 30, tuple))

    async def place(self, unit, machine):
        state = UnitState(unit, machine, "h", "loaded", "active", "running")
        puts = (
            *changes.join(FleetMachine(machine, f"192.0.2.{machine[0]}"), 0).puts,
            (f"placed/{machine}/{unit}", changes.encode_assignment(Assignment(), "")),
            *changes.report(state, 0).puts,
        )
        await self.store.commit([Change(puts=puts)])

    async def delete(self, prefix):
        keys = tuple(item.key for item in (await self.store.read(prefix))[0])
        await self.store.commit([Change(deletes=keys)])

    async def two_units(self):
        await self.place("web.service", ONE)
        await self.place("db.service", TWO)
        self.publish()
        zone = self.follow()
        await until(lambda: len(found(zone)) == 2)
        while not await self.store.get([records.MARKER]):
            await asyncio.sleep(0.005)
        return zone


def found(zone):
    return sorted((record.name, record.address) for record in zone)


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with asyncio.Runner() as runner:
        stack = AsyncExitStack()
        url = runner.run(stack.enter_async_context(testkit.node(tmp_path_factory.mktemp("etcd"))))
        yield runner, url, itertools.count()
        runner.run(stack.aclose())


@pytest.fixture
def run(server, tmp_path, monkeypatch):
    monkeypatch.setattr(replica, "_RETRY_DELAY_S", 0.01)
    monkeypatch.setattr(pages, "PAGE_KEYS", 2)
    runner, url, numbers = server

    async def with_cluster(test):
        client = GatewayClient(GatewayConfig((url,), request_timeout=30.0))
        cluster = Cluster(PagedStore(client, f"/{next(numbers)}/"), tmp_path)
        try:
            await test(cluster)
        finally:
            await cluster.stop()
            client.close()

    return lambda test: runner.run(with_cluster(test))


def scenario(test):
    """Make a test out of a coroutine function that takes a `Cluster`."""

    def run_test(run):
        run(test)

    return run_test


@scenario
async def test_the_key_and_the_zone_follow_a_move(cluster):
    zone = await cluster.two_units()
    await cluster.delete(f"placed/{ONE}/")
    await cluster.place("web.service", TWO)
    await until(lambda: found(zone) == [("db", "192.0.2.2"), ("web", "192.0.2.2")])
    (item,), _ = await cluster.store.read("services/web/")
    assert item.key == f"services/web/web.service:{TWO}"
    assert changes.load(item.value) == {
        "unit": "web.service",
        "machine": TWO,
        "name": "web",
        "address": "192.0.2.2",
        "port": 0,
        "ports": [],
    }


@scenario
async def test_the_next_publisher_writes_only_what_has_changed(cluster):
    await cluster.two_units()
    before, _ = await cluster.store.read("services/db/")
    await cluster.stop()
    await cluster.delete(f"machines/{ONE}")
    await cluster.store.commit([Change(puts=(("services/junk", b"junk"),))])
    zone = cluster.follow()
    cluster.publish(TWO)
    await until(lambda: found(zone) == [("db", "192.0.2.2")])
    assert (await cluster.store.read("services/"))[0] == before


@scenario
async def test_the_next_process_and_the_next_boot_need_no_etcd(cluster):
    assert not cluster.replica()[0].is_loaded
    before = found(await cluster.two_units())
    await cluster.stop()
    assert found(cluster.replica()[0]) == before
    (cluster.directory / "run").unlink()
    zone, _ = cluster.replica()
    assert zone.is_loaded and found(zone) == [("db", "192.0.2.2")]
    await cluster.delete("")
    zone = cluster.follow()
    await until(lambda: not found(zone))


@scenario
async def test_damaged_files_are_ignored(cluster):
    (cluster.directory / "var").mkdir()
    for name in ("var/records", "run"):
        (cluster.directory / name).write_bytes(b'{"marker')
        assert not cluster.replica()[0].is_loaded


def test_the_records_of_a_lost_registry_are_held_for_a_while(run, monkeypatch):
    monkeypatch.setattr(replica, "HOLD_S", 0.3)

    async def lose(cluster):
        await cluster.two_units()
        await cluster.stop()
        zone, copy = cluster.replica()
        cluster.start(copy.run())
        await copy.is_current.wait()
        await cluster.delete("")
        await until(copy.former)
        assert len(found(zone)) == 2
        await until(lambda: not found(zone))

    run(lose)


@pytest.mark.parametrize("new_id", [True, False])
def test_a_restore_is_noticed_although_the_revision_is_higher(run, tmp_path, new_id):
    async def restore(cluster):
        await cluster.two_units()
        await cluster.stop()
        await cluster.delete("services/db/")
        header, _, rest = (tmp_path / "run").read_text().partition("\n")
        # The copy is from another history, in which the record existed at the present revision.
        other = {"cluster": "1"} if new_id else {"revision": (await cluster.store.read(""))[1]}
        (tmp_path / "run").write_text(f"{json.dumps(json.loads(header) | other)}\n{rest}")
        await cluster.delete(f"placed/{TWO}/")
        keeping = FleetMachine(TWO, "192.0.2.2", kept=("db.service",))
        await cluster.store.commit([Change(puts=changes.join(keeping, 0).puts)])
        zone, copy = cluster.replica()
        cluster.start(copy.run())
        await copy.is_current.wait()
        assert len(found(zone)) == 2
        cluster.start(publisher.run(cluster.store, ONE, 30, copy.former))
        await until(lambda: any(record.kept for record in zone))

    run(restore)
