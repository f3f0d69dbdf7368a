"""The database counts a stage as the in-memory group of the random histories does."""

from collections import Counter

import pytest

from services.update_server.policy.testkit_history import History
from services.update_server.store import evidence, machines, participants, rows, schema
from services.update_server.store.testkit import on_sqlite


@pytest.mark.costly
@on_sqlite
async def test_the_database_and_the_histories_agree_on_the_evidence(db):
    soaked = 0
    for seed in range(40):
        history = History(seed, Counter())
        history.run(12)
        world, state = history.world, history.world.state
        async with db.write() as conn:
            await conn.execute(schema.applications.delete())
            await conn.execute(schema.applications.insert().values(id="os"))
            await conn.execute(schema.groups.insert().values(rows.dump(state.group)))
            await machines.save(conn, ((None, machine) for machine in world.machines.values()))
            await participants.save(conn, state.participants.values())
            counted = await evidence.snapshot(conn, state, world.rollout, world.now)
        expected = world.snapshot(world.rollout)
        assert sorted(counted.machines) == sorted(expected.machines), seed
        assert (counted.unmatched, counted.is_complete) == (
            expected.unmatched,
            expected.is_complete,
        )
        assert counted.reboot_waits == expected.reboot_waits, seed
        soaked += sum(count.soaked_for > 0 for count in counted.machines)
    assert soaked
