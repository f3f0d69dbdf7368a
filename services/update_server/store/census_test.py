"""The database counts a stage as the in-memory group of the random histories does."""

from collections import Counter
from dataclasses import replace

from services.update_server.policy.testkit_history import History
from services.update_server.store import census, machines, participants, rows, schema
from services.update_server.store.testkit import on_sqlite


@on_sqlite
async def test_the_database_and_the_histories_agree_on_the_evidence(db):
    confirmed = 0
    for seed in range(40):
        history = History(seed, Counter())
        history.run(12)
        world, state = history.world, history.world.state
        percent = min(world.rollout.percent, 60)
        world.rollout = replace(world.rollout, percent=percent, soaked_at=world.now - 30)
        async with db.write() as conn:
            await conn.execute(schema.applications.delete())
            await conn.execute(schema.applications.insert().values(id="os"))
            await conn.execute(schema.groups.insert().values(rows.dump(state.group)))
            await machines.save(conn, ((None, machine) for machine in world.machines.values()))
            await participants.save(conn, state.participants.values())
            counted = await census.of_share(conn, state, world.rollout, world.now)
        assert counted == world.stage_census(), seed
        confirmed += sum(found.confirmed for found in counted.evidence.values())
    assert confirmed
