"""Retention: age out the machines that no longer check in, and delete old rows.

By default, a machine that has not been seen for a day gets the state `gone`, and no longer counts
in its group's figures. After 30 days it is deleted, unless its record still matters:

- It is a canary of the group's current rollout.
- It is the `pilot` of an update barrier whose test has not passed yet.
- It has updated to the current rollout's version, and that rollout is below 100 %.
- An operator has ordered it back, say from 402.0.0 to 401.0.0. Its `left_version` is then 402.0.0,
  which keeps rollouts from giving it that version again.

Nothing ages out just after an outage of the server, when no machine could have checked in.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

import sqlalchemy as sa

from services.update_server.checks.transaction import (
    load_participants,
    lock_group,
    save_group,
    save_timelines,
)
from services.update_server.model import BUSY, State
from services.update_server.model.settings import MAX_PERIOD
from services.update_server.policy import lifecycle
from services.update_server.store import (
    audit,
    canaries,
    machines,
    participants,
    samples,
    schema,
    strays,
)
from services.update_server.store.catalog import Catalogs
from services.update_server.store.database import Database
from services.update_server.store.schema import events, grants, groups, tallies

_AT_REST = [state for state in State if state is not State.GONE and state not in BUSY]
_CHUNK = 500
_EVENT_CHUNK = 5000
_GRACE = 3600
"""After an outage, machines have this long to check in before any of them counts as gone."""


@dataclass(frozen=True, slots=True)
class Retention:
    """How long things are kept, in seconds.

    Attributes:
        gone_after: the time without contact after which a machine is gone.
        forget_after: the time without contact after which it is deleted. Events, and the audit
            entries that machines caused, are deleted at this age too.
        audit: the age at which the other audit entries are deleted. None keeps them.
    """

    gone_after: float = 86400
    forget_after: float = 30 * 86400
    audit: float | None = None

    @property
    def interval(self) -> float:
        """The seconds between two sweeps."""
        return min(max(self.gone_after / 10, 1), 300)


async def sweep(db: Database, retention: Retention, now: float, listening_since: float) -> None:
    """Age out machines and delete old rows, in transactions that are too short to delay checks.

    `listening_since` is the end of the server's last outage. A jump of the clock is treated as an
    outage too. Otherwise a jump of two days ahead would make every machine seem to be gone.
    """
    # Give the machines time to check in after the outage.
    if now - listening_since >= min(retention.gone_after, _GRACE):
        await _age_out(db, retention, now)
    await _drop_empty_tallies(db)


async def _age_out(db: Database, retention: Retention, now: float) -> None:
    """Mark and delete machines, and delete old rows.

    Each helper handles one chunk of rows in one transaction, and returns True if there may be more.
    """
    async with db.read() as conn:
        group_keys = (await conn.execute(sa.select(groups.c.app_id, groups.c.id))).all()
    forget_before = now - retention.forget_after
    for row in group_keys:
        for mark in (_mark_updating_gone, _mark_gone):
            while await mark(db, (row.app_id, row.id), now, now - retention.gone_after):
                pass
        while await _forget(db, (row.app_id, row.id), now, forget_before):
            pass
    while await _delete_events(db, forget_before):
        pass
    while await _delete_participants(db, forget_before):
        pass
    while await _delete_audit(db, retention, now):
        pass
    async with db.write() as conn:
        await samples.thin(conn, now)
        await strays.age_out(conn, forget_before)
        await conn.execute(_deletion_of_old_grants(now))


def _deletion_of_old_grants(now: float) -> sa.Delete:
    # `grants` has each group's running total of updates over time. The number within a period is
    # the newest total minus the last total before that period. Of the rows that are older than the
    # longest period, only each group's newest is therefore still needed.
    later = grants.alias()
    superseded = sa.exists().where(
        later.c.app_id == grants.c.app_id,
        later.c.group_id == grants.c.group_id,
        later.c.time > grants.c.time,
        later.c.time < now - MAX_PERIOD,
    )
    return grants.delete().where(grants.c.time < now - MAX_PERIOD, superseded)


async def _drop_empty_tallies(db: Database) -> None:
    """Delete the tallies that count no machine.

    Machines can send any text as a version, and each text gets a row, so those rows could pile up.
    """
    async with db.write() as conn:
        key = sa.tuple_(*tallies.primary_key)
        empty = sa.select(*tallies.primary_key).where(tallies.c.machines == 0).correlate(None)
        await conn.execute(tallies.delete().where(key.in_(empty.with_for_update(skip_locked=True))))


async def _mark_updating_gone(
    db: Database, group: tuple[str, str], now: float, since: float
) -> bool:
    """Mark the updating machines that were last seen before `since` as silent.

    A machine that vanishes in the middle of an update gets the state `silent` before it gets the
    state `gone` from `_mark_gone`. Its silence can count as a failure of the rollout, so this first
    step needs the group's lock. Return whether there may be more.
    """
    async with db.write() as conn:
        locked = await lock_group(conn, Catalogs(), group, lambda: now)
        unseen = await machines.lock_unseen(conn, group, BUSY, since, _CHUNK)
        if locked and unseen:
            # `granted_for` is the version of the rollout that the machine's update belongs to.
            goals = {machine.granted_for for machine in unseen}
            await load_participants(conn, [locked], [machine.id for machine in unseen], goals)
            changes = [
                lifecycle.fall_silent(locked.state, machine, now, silence=now - machine.last_seen)
                for machine in unseen
            ]
            await machines.save(
                conn, zip(unseen, (change.machine for change in changes), strict=True)
            )
            await save_timelines(conn, changes)
            await save_group(conn, locked, now)
    return len(unseen) == _CHUNK


async def _mark_gone(db: Database, group: tuple[str, str], now: float, since: float) -> bool:
    """Mark the machines that are not updating, and were last seen before `since`, as gone."""
    async with db.write() as conn:
        unseen = await machines.lock_unseen(conn, group, _AT_REST, since, _CHUNK)
        gone = (
            replace(machine, state=State.GONE, changed_at=now, reason="", reason_text="")
            for machine in unseen
        )
        await machines.save(conn, zip(unseen, gone, strict=True))
    return len(unseen) == _CHUNK


async def _delete_participants(db: Database, before: float) -> bool:
    async with db.write() as conn:
        return await participants.delete_old(conn, before, _EVENT_CHUNK) == _EVENT_CHUNK


async def _delete_audit(db: Database, retention: Retention, now: float) -> bool:
    log = schema.audit.c
    of_machines = (log.actor == audit.SERVER.name) & log.action.startswith("machine.")
    expired = of_machines & (log.time < now - retention.forget_after)
    if retention.audit is not None:
        expired |= log.time < now - retention.audit
    # The newest entry is never deleted. SQLite would give its ID to the next entry, and webhooks
    # tell entries apart by their IDs.
    newest = sa.select(sa.func.max(log.id)).correlate(None).scalar_subquery()
    chosen = sa.select(log.id).where(expired, log.id < newest).limit(_EVENT_CHUNK).correlate(None)
    async with db.write() as conn:
        deleted = await conn.execute(schema.audit.delete().where(log.id.in_(chosen)))
    return deleted.rowcount == _EVENT_CHUNK


async def _forget(db: Database, group: tuple[str, str], now: float, since: float) -> bool:
    """Delete gone machines, except those that a rollout needs or an operator has ordered back."""
    machine = schema.machines.c
    async with db.write() as conn:
        locked = await lock_group(conn, Catalogs(), group, lambda: now)
        kept = machine.left_version != ""
        if locked and (rollout := locked.rollout):
            kept |= machine.id.in_([trial.pilot for trial in rollout.barriers if not trial.passed])
            kept |= canaries.is_canary(rollout)
            if rollout.percent < 100:
                kept |= (machine.version == rollout.version) & machine.updated_at.is_not(None)
        unseen = await machines.lock_unseen(conn, group, [State.GONE], since, _CHUNK, ~kept)
        if unseen:
            app_id, _group_id = group
            # Reports on vulnerabilities still need the last versions of deleted machines.
            await strays.note_forgotten(conn, app_id, unseen)
            await machines.delete(conn, app_id, unseen)
    return len(unseen) == _CHUNK


async def _delete_events(db: Database, before: float) -> bool:
    # IDs grow with the time, so the old events are the first ones.
    first = sa.select(events.c.id).order_by(events.c.id).limit(_EVENT_CHUNK).correlate(None)
    async with db.write() as conn:
        deleted = await conn.execute(
            events.delete().where(events.c.id.in_(first), events.c.time < before)
        )
    return deleted.rowcount == _EVENT_CHUNK
