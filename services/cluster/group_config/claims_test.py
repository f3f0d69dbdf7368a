import json
from dataclasses import replace

import pytest

from services.cluster.ca import records
from services.cluster.group_config import claims, keys, store
from services.cluster.group_config.model import Status
from services.fleet.api.routes import Request, RequestError
from services.fleet.registry import Change, MemoryStore, Registry
from services.lib.runtime import tasks

OWN = {"role": "db", "zone": "a"}
GROUPS = ("all", "role=db", "role=web", "role=web,zone=a", "zone=a")


async def cluster():
    """A member, a worker with a token for role=web, and one whose token has no metadata."""
    registry = MemoryStore()
    for name, token in (("member", {}), ("web", {"role": "web"}), ("plain", {})):
        holder = records.Enrollment(records.WORKER, metadata=token)
        holder = replace(holder, role=records.MEMBER) if name == "member" else holder
        status = keys.encode_status(Status(metadata=OWN))
        puts = (records.MACHINES + name, holder.encode()), (keys.STATUSES + name, status)
        await registry.commit([Change(puts=puts)])
        await Registry(registry).change_machine(name, token)
    await store.set_configs(registry, {"role=db": b"secret"}, "", 1.0)
    return registry


async def groups_of(registry, name):
    return list(filter((await store.read(registry)).nodes()[name].belongs_to, GROUPS))


def change(registry, **fields):
    request = Request(None, (), {}, "application/json", json.dumps(fields).encode())
    return claims.change(registry, request)


def test_denied_claims_leave_a_worker_the_groups_of_its_token_and_the_administrator():
    async def scenario():
        registry = await cluster()
        assert await groups_of(registry, "plain") == ["all", "role=db", "zone=a"]
        assert await groups_of(registry, "web") == ["all", "role=web", "role=web,zone=a"]
        with pytest.raises(RequestError) as refusal:
            await change(registry, allowed=False)
        assert refusal.value.hint.endswith(":\n  fleetctl metadata set plain role=db")
        await change(registry, allowed=False, force=True)
        assert await groups_of(registry, "plain") == ["all"]
        assert await groups_of(registry, "web") == ["all", "role=web"]
        assert await groups_of(registry, "member") == ["all", "role=db", "zone=a"]
        await Registry(registry).change_machine("plain", {"role": "db"})
        assert await groups_of(registry, "plain") == ["all", "role=db"]
        await change(registry, allowed=True)
        await change(registry, allowed=False)

    tasks.run(scenario())


def test_an_upgraded_cluster_denies_claims_and_every_worker_keeps_its_groups():
    async def scenario():
        registry = await cluster()
        await claims.deny_by_default(registry)
        assert (await store.read(registry)).binds_groups
        assert await groups_of(registry, "plain") == ["all", "role=db", "zone=a"]
        assert await groups_of(registry, "web") == ["all", "role=web"]
        status = keys.encode_status(Status(metadata={"role": "web"}))
        await registry.commit([Change(puts=((keys.STATUSES + "plain", status),))])
        await claims.deny_by_default(registry)
        assert await groups_of(registry, "plain") == ["all", "role=db", "zone=a"]

    tasks.run(scenario())


def test_a_limited_worker_keeps_a_config_that_it_has_claimed():
    async def scenario():
        registry = await cluster()
        await store.set_configs(registry, {"role=web,zone=a": b"secret"}, "", 2.0)
        await claims.deny_by_default(registry)
        assert "role=web,zone=a" in await groups_of(registry, "web")
        assert "role=db" not in await groups_of(registry, "web")

    tasks.run(scenario())


def test_claims_that_an_administrator_has_allowed_stay_allowed():
    async def scenario():
        registry = await cluster()
        await change(registry, allowed=True)
        await claims.deny_by_default(registry)
        assert not (await store.read(registry)).binds_groups

    tasks.run(scenario())
