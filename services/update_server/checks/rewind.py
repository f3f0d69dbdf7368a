"""Repair the times that the server stored while its clock was ahead.

Suppose that the clock is a day ahead for a while, and is then corrected. Updates that were granted
meanwhile would count against a group's limit per period for a day too long, and a rollout's stage
would seem to begin tomorrow. So stored times in the future are moved back to the present.

The clocks of replicas may differ by `rules.TOLERANCE` seconds, which needs no repair.
"""

from __future__ import annotations

from collections.abc import Callable

import sqlalchemy as sa

from services.update_server.policy import clock as rules
from services.update_server.store import groups, machines, rollouts, schema
from services.update_server.store.database import Database

_CHUNK = 500
_FARTHEST_DUE = 3600
"""No webhook delivery is put off for longer, so a later due time comes from a wrong clock."""


async def rewind(db: Database, clock: Callable[[], float]) -> None:
    """Move the stored times that are in the future to the present."""
    async with db.read() as conn:
        keys = (await conn.execute(sa.select(schema.groups.c.app_id, schema.groups.c.id))).all()
    for row in keys:
        async with db.write() as conn:
            if locked := await groups.try_lock(conn, row.app_id, row.id):
                group, _revision = locked
                now = clock()
                await groups.save(conn, group, rules.rewind_group(group, now))
                await groups.rewind_grants(conn, group, now)
                # A group's earlier rollouts were replaced, but go on for some of its machines.
                earlier_rollouts = await rollouts.latest_of(conn, group, group.earlier)
                current = await rollouts.current(conn, group)
                for rollout in filter(None, (*earlier_rollouts.values(), current)):
                    await rollouts.save(conn, rollout, rules.rewind_rollout(rollout, now))
    while await _rewind_machines(db, clock()):
        pass
    async with db.write() as conn:
        now = clock()
        samples = schema.samples
        deliveries = schema.deliveries
        # The charts' samples that are more than an hour ahead are deleted, and not moved.
        await conn.execute(samples.delete().where(samples.c.time > int(now) + _FARTHEST_DUE))
        records = schema.participants
        ahead = records.update().where(records.c.changed_at > now + rules.TOLERANCE)
        await conn.execute(ahead.values(changed_at=now))
        late = deliveries.update().where(deliveries.c.due_at > now + _FARTHEST_DUE)
        await conn.execute(late.values(due_at=now))


async def _rewind_machines(db: Database, now: float) -> bool:
    """Repair the times of one chunk of machines. Return whether there may be more."""
    async with db.write() as conn:
        found = await machines.lock_ahead(conn, now + rules.TOLERANCE, _CHUNK)
        await machines.save(
            conn, ((machine, rules.rewind_machine(machine, now)) for machine in found)
        )
    return len(found) == _CHUNK
