"""The migrations keep what operators and rollbacks have decided, on both databases."""

import asyncio

import pytest
import sqlalchemy as sa

from services.update_server.model import Group, MachineRecord, Plan, Stage
from services.update_server.policy import rollouts as rules
from services.update_server.policy import stages
from services.update_server.store import groups, machines, rollouts, rows, schema
from services.update_server.store.database import Database
from tests.harness.postgres import postgres

NOW = 1_800_000_000.0
PLAN = Plan((Stage(1), Stage(10), Stage(100)))
TEXTS = ("label", "description", "problem", "revision", "root_digest")
APPLICATION = {"id": "a", "signed": False, "snapshot": 0, **dict.fromkeys(TEXTS, "")}
HALT = {"rollout": "2", "time": NOW, "note": "3 of 3 updates failed"}
STOPPED = {"state": "stopped", "note": HALT["note"], "halted_at": NOW, "brake_failed": 3}
GROUPS = {
    "silence": ({"halts": {"2": HALT}}, STOPPED),
    "silence in a pause": ({"halts": {"2": HALT}}, STOPPED | {"was_paused": True}),
    "rollback": ({"halts": {"2": HALT}}, STOPPED | {"brake_rolled_back": 1}),
    "cancelled": ({"halts": {"2": HALT | {"cancelled": True}}}, STOPPED | {"state": "cancelled"}),
    "way back": ({"halts": {"2": HALT | {"back_to": "1"}}}, STOPPED | {"state": "superseded"}),
    "paused": ({"paused_at": NOW}, {"state": "paused"}),
    "proven": ({"proven": {"2": {}}}, {"state": "finished"}),
    "staged": ({}, {"stage": 1, "percent": 10, "cleared": ["default"]}),
}


async def insert_old(conn, table, values):
    """Insert a row with only the columns that the older schema has."""
    found = await conn.run_sync(lambda sync: sa.inspect(sync).get_columns(table.name))
    columns = [sa.column(each["name"], table.c[each["name"]].type) for each in found]
    known = {column.name: values[column.name] for column in columns if column.name in values}
    await conn.execute(sa.table(table.name, *columns).insert().values(known))


async def fill(conn):
    await insert_old(conn, schema.applications, APPLICATION)
    for number, (name, (of_group, of_rollout)) in enumerate(GROUPS.items()):
        group = Group("a", name, "c", rollout_id=number)
        await insert_old(conn, schema.groups, rows.dump(group) | of_group)
        rollout = rows.dump(rules.new(group, "2", PLAN, "op", NOW))
        await insert_old(
            conn, schema.rollouts, rollout | {"id": number, "was_paused": False} | of_rollout
        )
    for name, facts in (
        ("updated", {"target": "2", "changed_at": NOW - 9}),
        ("installed with it", {}),
        ("ordered back", {"left_version": "3"}),
    ):
        machine = rows.dump(MachineRecord("a", name, "staged", "2", NOW, NOW))
        await insert_old(conn, schema.machines, machine | {"lock_id": name} | facts)


async def migrate(location):
    old = await Database.open(location, revision="0003")
    async with old.write() as conn:
        await fill(conn)
    await old.close()
    db = await Database.open(location)
    async with db.write() as conn:
        found = {name: await groups.get(conn, "a", name) for name in GROUPS}
        latest = {name: await rollouts.current(conn, group) for name, group in found.items()}
        fleet = await machines.lock(conn, "a", ["updated", "installed with it", "ordered back"])
    await db.close()
    return found, latest, fleet


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.costly)])
def location(request, tmp_path):
    if request.param == "sqlite":
        yield tmp_path / "server.db"
        return
    with postgres(tmp_path) as server:
        yield server.create_database()


@pytest.mark.costly
def test_only_the_stops_without_a_rollback_end(location):
    found, latest, fleet = asyncio.run(migrate(location))
    halted = [name for name, group in found.items() if group.halts]
    assert halted == ["rollback", "cancelled", "way back"]
    assert [rollout.state for rollout in latest.values()] == [
        *("running", "paused", "stopped", "cancelled", "superseded", "paused", "finished"),
        "running",
    ]
    assert (found["paused"].paused_at, found["proven"].earlier) == (NOW, ("2",))
    shares = [stages.of_variant(latest["staged"], name).percent for name in ("default", "arm64")]
    assert shares == [10, 1]
    assert (fleet["updated"].updated_at, fleet["installed with it"].updated_at) == (NOW - 9, None)
    assert fleet["ordered back"].left_version == "3"


@pytest.mark.costly
def test_an_inherited_pause_survives(location):
    async def upgraded():
        old = await Database.open(location, revision="0004")
        group = Group("a", "g", "c", rollout_id=3)
        async with old.write() as conn:
            await insert_old(conn, schema.applications, APPLICATION)
            await insert_old(conn, schema.groups, rows.dump(group))
            for number, state in enumerate(("finished", "superseded", "paused"), 1):
                rollout = rows.dump(rules.new(group, str(number), PLAN, "op", NOW))
                facts = {"id": number, "state": state, "was_paused": number == 2}
                await insert_old(conn, schema.rollouts, rollout | facts)
        await old.close()
        db = await Database.open(location)
        async with db.write() as conn:
            group = await groups.get(conn, "a", "g")
            latest = await rollouts.current(conn, group)
        await db.close()
        return group, latest

    group, latest = asyncio.run(upgraded())
    assert (latest.version, latest.state) == ("3", "paused")
    assert {version: halt.paused for version, halt in group.halts.items()} == {"2": True}
