"""Tests for migrating fleet 1.0's keys, from etcd's v2 store or from a copy in the v3 store."""

import asyncio
import json
import logging
from hashlib import sha1
from http.client import HTTPConnection
from urllib.parse import urlencode

import pytest

from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.model import FleetMachine, JobState
from services.fleet.registry import Change, MemoryStore, Registry, StoreError
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.migration import PREFIX, V2Keys, migrate
from services.fleet.registry.testkit import gateway
from services.lib.runtime import tasks
from tests.faults.processes import LocalCluster, upstream
from tests.harness.programs import package_tree

HELLO = "[Service]\nExecStart=/bin/hello\n"
OTHER = "[Service]\nExecStart=/bin/other\n"
MACHINE_ID = "1" * 32


def keys(name, text, state, **changed):
    digest = sha1(text.encode()).digest()
    return {
        f"job/{name}/object": json.dumps({"Name": name, "UnitHash": list(digest)}),
        f"job/{name}/target-state": state,
        f"job/{name}/target": MACHINE_ID,
        f"unit/{digest.hex()}": json.dumps({"Raw": text}),
        **changed,
    }


def stored(found):
    puts = tuple((key, value.encode()) for key, value in found.items())
    return [Change((), (put,)) for put in puts]


OLD = {
    **keys("hello.service", HELLO, "launched"),
    **keys("web@.service", f"{HELLO}\n[X-Fleet]\nConflicts=%p@*\n", "inactive"),
    f"machines/{MACHINE_ID}/object": json.dumps({"ID": MACHINE_ID}),
    f"machines/{MACHINE_ID}/metadata/disk": "ssd",
    "lease/engine-leader": json.dumps({"MachineID": MACHINE_ID, "Version": 1}),
}


def test_units_are_migrated_once(tmp_path):
    async def body():
        async with asyncio.timeout(60), gateway(tmp_path) as store:
            old = GatewayStore(store._client, PREFIX)
            registry = Registry(store)
            await registry.open(old)
            assert await registry.units() == ()
            await old.commit(stored(OLD))
            await registry.open(old)
            hello, web = await registry.units()
            assert (hello.name, hello.contents, hello.desired) == (
                "hello.service",
                HELLO,
                JobState.LAUNCHED,
            )
            assert f"unit/{hello.hash}" in OLD
            assert web.desired is JobState.INACTIVE
            await registry.join(FleetMachine(MACHINE_ID), await store.grant(60))
            assert (await registry.machines())[0].metadata == {"disk": "ssd"}
            await registry.destroy("hello.service")
            await registry.open(old)
            assert await registry.units() == (web,)

    tasks.run(body())


@pytest.mark.parametrize(("served", "count"), [("true", 2), ("false", 0)], ids=["v2", "v3 alone"])
def test_hidden_keys_of_upstream_etcd(tmp_path, served, count):
    with LocalCluster(
        upstream(package_tree("peers")), tmp_path, 1, [f"--enable-v2={served}"]
    ) as cluster:
        cluster.wait_healthy()
        (member,) = cluster.members
        http = HTTPConnection(member.endpoint, timeout=60)
        for key, value in OLD.items():
            http.request("PUT", f"/v2/keys{PREFIX}{key}?{urlencode({'value': value})}")
            http.getresponse().read()
        http.close()
        old = V2Keys(GatewayClient(GatewayConfig((member.client_url,), request_timeout=60)))
        assert tasks.run(migrate(MemoryStore(), old)) == count
    with pytest.raises(StoreError, match=member.client_url):
        tasks.run(migrate(MemoryStore(), old))


def test_both_versions_can_share_a_prefix(caplog):
    async def body():
        store = MemoryStore()
        registry = Registry(store)
        await store.commit(stored(OLD))
        await registry.join(FleetMachine(MACHINE_ID), await store.grant(60))
        await registry.open(store)
        assert len(await registry.units()) == 2
        assert await registry.machines() == (FleetMachine(MACHINE_ID, metadata={"disk": "ssd"}),)

    tasks.run(body())
    assert "cannot read" not in caplog.text


BROKEN = {
    "missing contents": {"unit/" + sha1(OTHER.encode()).hexdigest(): "{}"},
    "invalid JSON": {"job/x.service/object": "{"},
    "no hash": {"job/x.service/object": '{"Name":"x.service"}'},
    "invalid hash": {"job/x.service/object": '{"UnitHash":[999]}'},
    "invalid state": {"job/x.service/target-state": "up"},
}


@pytest.mark.parametrize("changed", BROKEN.values(), ids=BROKEN)
def test_malformed_units_are_skipped(changed, caplog):
    async def body():
        store, old = MemoryStore(), MemoryStore()
        await old.commit(stored({**keys("x.service", OTHER, "launched"), **changed}))
        await old.commit(stored(keys("hello.service", HELLO, "launched")))
        assert await migrate(store, old) == 1
        assert [unit.name for unit in await Registry(store).units()] == ["hello.service"]

    with caplog.at_level(logging.WARNING):
        tasks.run(body())
    assert "cannot migrate x.service from fleet 1.0" in caplog.text
