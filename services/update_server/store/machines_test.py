"""The tallies, and the counts and samples that are read from the machines."""

import asyncio
from dataclasses import replace

import pytest
import sqlalchemy as sa

from services.update_server.model import (
    Application,
    Channel,
    Group,
    MachineRecord,
    Plan,
    Stage,
    State,
)
from services.update_server.policy import rollouts, shares
from services.update_server.policy.group_state import GroupState
from services.update_server.store import catalog, evidence, machines, rows, samples, schema
from services.update_server.store.database import Database
from services.update_server.store.testkit import on_sqlite
from tests.harness.postgres import postgres

NOW = 1_800_000_000


async def register(conn, versions):
    for table, record in (
        (schema.applications, Application("a")),
        (schema.channels, Channel("a", "c")),
        (schema.groups, Group("a", "g", "c")),
    ):
        await conn.execute(table.insert().values(rows.dump(record)))
    fleet = [
        MachineRecord("a", f"é{n}", "g", version, NOW, NOW) for n, version in enumerate(versions)
    ]
    await machines.save(conn, ((None, machine) for machine in fleet))
    return fleet


@on_sqlite
async def test_the_tallies_follow_every_kind_of_change(db):
    async with db.write() as conn:
        one, two, three = await register(conn, "111")
        seen, updated = replace(one, last_seen=NOW + 1), replace(two, version="2")
        await machines.save(conn, [(one, seen), (two, updated)])
        await machines.delete(conn, "a", [three])
        stored = await machines.lock(conn, "a", [one.id, two.id, three.id])
        assert stored == {one.id: seen, two.id: updated}
        counts = await machines.counts(conn, "a", "g")
        assert sorted(counts) == [(State.IDLE, "1", "", 1), (State.IDLE, "2", "", 1)]


@on_sqlite
async def test_the_database_and_the_policy_agree_on_a_share(db):
    async with db.write() as conn:
        fleet = await register(conn, "1" * 200)
        for percent in (10, 33.3, 99.9):
            rollout = rollouts.new(Group("a", "g", "c"), "2", Plan((Stage(percent),)), "", NOW)
            state = GroupState(await catalog.load(conn, "a"), Group("a", "g", "c"))
            counted = await evidence.snapshot(conn, state, rollout, NOW)
            members = sum(count.machines for count in counted.machines if count.in_share)
            assert members == sum(shares.includes(percent, each.id, "2") for each in fleet)


@on_sqlite
async def test_samples_have_a_bounded_size_and_are_thinned_with_age(db):
    async with db.write() as conn:
        await register(conn, map(str, range(60)))
        for offset in (0, 1, 5, 60):
            await samples.take(conn, NOW + offset)
        found = await samples.history(conn, "a", "g", 0, NOW + 60)
        assert [sample.time - NOW for sample in found] == [0, 5, 60]
        assert (len(found[0].versions), found[0].versions[samples.OTHER_VERSIONS]) == (51, 10)
        await samples.thin(conn, NOW + 7200)
        found = await samples.history(conn, "a", "g", 0, NOW + 60)
        assert [sample.time - NOW for sample in found] == [0, 60]


@pytest.mark.costly
def test_a_group_may_be_deleted_while_it_is_sampled(tmp_path):
    async def run(url):
        db, replica = await Database.open(url), await Database.open(url)

        async def sample():
            async with replica.write() as conn:
                await samples.take(conn, NOW)

        async with db.write() as conn:
            await register(conn, "1")
        async with db.write() as conn:
            await conn.execute(schema.groups.delete())
            sampling = asyncio.create_task(sample())
            blocked = sa.text("SELECT count(*) FROM pg_locks WHERE NOT granted")
            async with asyncio.timeout(120):
                while not (sampling.done() or await conn.scalar(blocked)):
                    await asyncio.sleep(0.01)
        await sampling
        async with db.read() as conn:
            assert await samples.history(conn, "a", "g", 0, NOW) == []
        await db.close()
        await replica.close()

    with postgres(tmp_path) as database:
        asyncio.run(run(database.create_database()))
