"""The machines that name an unknown group, or share an ID. Only the latest ones are kept."""

from __future__ import annotations

import enum
from collections.abc import Iterable

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.model import MachineRecord, Report
from services.update_server.policy import architecture
from services.update_server.store.prepared import Rows
from services.update_server.store.schema import machines, strays

MAX_KEPT = 1000
"""The most rows for one problem of one application."""

_KEY_FIELDS = ("app_id", "problem", "machine_id")
_VALUE_FIELDS = ("group_id", "alias", "address", "detail", "last_seen", "version", "variant")
_FIELDS = (*_KEY_FIELDS, *_VALUE_FIELDS)
_SAVE = Rows(strays, _FIELDS, replace=_VALUE_FIELDS)
_NO_DETAILS = ("", "", "")
"""The alias, the address and the detail of a forgotten machine."""


FORGOTTEN = "forgotten"
"""In place of a `Problem` for a deleted machine, which vulnerability reports must mention."""


class Problem(enum.StrEnum):
    """What is wrong with a machine's settings."""

    UNKNOWN_GROUP = "unknown-group"
    SHARED_ID = "shared-id"


IS_REGISTERED = sa.exists().where(
    machines.c.app_id == strays.c.app_id, machines.c.id == strays.c.machine_id
)
UNRESOLVED = (strays.c.problem == Problem.SHARED_ID.value) | (
    (strays.c.problem == Problem.UNKNOWN_GROUP.value)
    & ~IS_REGISTERED.where(machines.c.last_seen > strays.c.last_seen)
)
"""The condition that leaves out the machines that have named a known group since."""


async def note(
    conn: AsyncConnection, problem: Problem, found: Iterable[tuple[Report, str]], now: float
) -> None:
    """Store the requests that showed a problem, each with a sentence."""
    latest = {
        (report.app_id, report.machine_id): (
            report.group_id,
            report.alias,
            report.address,
            detail,
            now,
            report.version,
            architecture.variant(report.board, report.architecture),
        )
        for report, detail in found
    }
    values = [
        (app_id, problem.value, machine_id, *fields)
        for (app_id, machine_id), fields in sorted(latest.items())
    ]
    await _SAVE.write(conn, values)
    for app_id in sorted({app for app, _ in latest}):
        await _trim(conn, app_id, problem.value)


async def note_forgotten(
    conn: AsyncConnection, app_id: str, found: Iterable[MachineRecord]
) -> None:
    """Keep the last version of machines that are deleted by age, or with their group."""
    values = [
        (app_id, FORGOTTEN, m.id, m.group_id, *_NO_DETAILS, m.last_seen, m.version, m.variant)
        for m in found
    ]
    await _SAVE.write(conn, values)
    await _trim(conn, app_id, FORGOTTEN)


async def age_out(conn: AsyncConnection, before: float) -> None:
    """Delete the problems that were last seen before a time.

    A machine that named an unknown group is then kept as `FORGOTTEN`. That mark is removed from all
    machines that are registered by now.
    """
    old = strays.delete().where(strays.c.last_seen < before, strays.c.problem != FORGOTTEN)
    deleted = (await conn.execute(old.returning(strays))).all()
    values = [
        (
            row.app_id,
            FORGOTTEN,
            row.machine_id,
            row.group_id,
            *_NO_DETAILS,
            row.last_seen,
            row.version,
            row.variant,
        )
        for row in deleted
        if row.problem == Problem.UNKNOWN_GROUP
    ]
    await _SAVE.write(conn, values)
    await conn.execute(strays.delete().where(strays.c.problem == FORGOTTEN, IS_REGISTERED))
    for app_id in sorted({row.app_id for row in deleted}):
        await _trim(conn, app_id, FORGOTTEN)


async def _trim(conn: AsyncConnection, app_id: str, problem: str) -> None:
    mine = (strays.c.app_id == app_id) & (strays.c.problem == problem)
    newest = sa.select(strays.c.machine_id).where(mine).order_by(strays.c.last_seen.desc())
    surplus = newest.offset(MAX_KEPT).correlate(None)
    await conn.execute(strays.delete().where(mine, strays.c.machine_id.in_(surplus)))
