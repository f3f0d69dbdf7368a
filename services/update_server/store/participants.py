"""The table that holds each machine's outcome in a group's rollout of a version.

A record is created when a machine is granted the version or fails with it. A machine that tries
five times still has one record, and so counts once. The record outlives the machine's own row: if a
machine has rolled back, deleting it or moving it to another group does not hide that failure.

A stage of a rollout waits for the results of the machines to which it has granted the version.
Their records have `member` set. If an operator deletes such a machine, `member` is cleared, and the
stage no longer waits for it.
"""

from __future__ import annotations

import dataclasses
import operator
from collections.abc import Collection, Iterable

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.model import Participant, Rollout
from services.update_server.store import schema
from services.update_server.store.prepared import Prepared, Rows, one_of

_table = schema.participants
_FIELDS = tuple(field.name for field in dataclasses.fields(Participant))
_values = operator.attrgetter(*_FIELDS)

_OF_MACHINES = Prepared(
    lambda conn: sa.select(*(_table.c[name] for name in _FIELDS)).where(
        one_of(conn, _table.c.machine_id, "ids"),
        _table.c.app_id == sa.bindparam("app"),
        # `trim` changes no version. It keeps the query planner from using the index on `version`,
        # which would read a whole rollout, in place of the primary key.
        one_of(conn, sa.func.trim(_table.c.version, type_=sa.Text), "versions"),
    )
)
_SAVE = Rows(_table, _FIELDS, replace=[n for n in _FIELDS if not _table.c[n].primary_key])


async def load(
    conn: AsyncConnection, app_id: str, ids: Collection[str], versions: Collection[str]
) -> list[Participant]:
    """Return the records of some machines for some versions, in all groups."""
    if not ids or not versions:
        return []
    found = await _OF_MACHINES.rows(conn, app=app_id, ids=list(ids), versions=list(versions))
    return [Participant(*row) for row in found]


async def save(conn: AsyncConnection, records: Iterable[Participant]) -> None:
    """Write records of a locked group."""
    await _SAVE.write(conn, list(map(_values, records)))


async def clear(conn: AsyncConnection, rollout: Rollout) -> None:
    """Delete the records for a rollout's version, so that it counts from zero."""
    await conn.execute(_table.delete().where(in_rollout(rollout)))


def in_rollout(rollout: Rollout) -> sa.ColumnElement[bool]:
    """Return the condition for the records of a rollout's group and version."""
    columns = _table.c
    return sa.and_(
        columns.version == rollout.version,
        columns.group_id == rollout.group_id,
        columns.app_id == rollout.app_id,
    )


async def forgive(conn: AsyncConnection, app_id: str, machine_id: str) -> None:
    """Let no stage wait for a machine that an operator has deleted. A rollback still counts."""
    mine = _table.update().filter_by(app_id=app_id, machine_id=machine_id)
    await conn.execute(mine.values(member=False))


async def delete_old(conn: AsyncConnection, before: float, most: int) -> int:
    """Delete up to `most` records that last changed before the time `before`. Return how many.

    A record is kept, however old, in these cases:

    - It belongs to a group's current rollout, and its machine still exists.
    - It belongs to a current rollout below 100 %, and is a `member`. The stage may be waiting for
      a machine that updated and then vanished.
    - It is a `member` that has failed, and has not succeeded since.
    """
    columns = _table.c
    machine = schema.machines.c
    rollout = schema.rollouts.c
    has_machine = sa.exists().where(
        machine.app_id == columns.app_id, machine.id == columns.machine_id
    )
    is_current = sa.exists().where(
        rollout.id.in_(sa.select(schema.groups.c.rollout_id)),
        rollout.app_id == columns.app_id,
        rollout.group_id == columns.group_id,
        rollout.version == columns.version,
    )
    is_awaited = columns.member & ~columns.succeeded & (columns.failure != "")
    is_awaited |= columns.member & is_current.where(rollout.percent < 100)
    old = sa.select(*_table.primary_key).where(
        columns.changed_at < before, ~is_awaited, ~(has_machine & is_current)
    )
    chosen = old.limit(most).correlate(None)
    deleted = await conn.execute(_table.delete().where(sa.tuple_(*_table.primary_key).in_(chosen)))
    return deleted.rowcount
