"""The machines that name an unknown group, or share an ID. Only the latest ones are kept."""

from __future__ import annotations

import enum
from collections.abc import Iterable

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.model import Report
from services.update_server.policy import architecture
from services.update_server.store.prepared import Rows
from services.update_server.store.schema import machines, strays

MAX_KEPT = 1000
"""The most rows for one problem of one application."""

_FIELDS = (
    *("app_id", "problem", "machine_id"),
    *("group_id", "alias", "address", "detail", "last_seen", "version", "variant"),
)
_SAVE = Rows(strays, _FIELDS, replace=_FIELDS[3:])


class Problem(enum.StrEnum):
    """What is wrong with a machine's settings."""

    UNKNOWN_GROUP = "unknown-group"
    SHARED_ID = "shared-id"


UNRESOLVED = (strays.c.problem != Problem.UNKNOWN_GROUP.value) | ~sa.exists().where(
    machines.c.app_id == strays.c.app_id,
    machines.c.id == strays.c.machine_id,
    machines.c.last_seen > strays.c.last_seen,
)
"""The condition that leaves out the machines that have named a known group since."""


async def note(
    conn: AsyncConnection, problem: Problem, found: Iterable[tuple[Report, str]], now: float
) -> None:
    """Store the requests that showed a problem, each with a sentence."""
    latest = {
        (r.app_id, r.machine_id): (
            r.group_id,
            r.alias,
            r.address,
            detail,
            now,
            r.version,
            architecture.variant(r.board, r.architecture),
        )
        for r, detail in found
    }
    values = [(key[0], problem.value, key[1], *rest) for key, rest in sorted(latest.items())]
    await _SAVE.write(conn, values)
    for app_id in sorted({key[0] for key in latest}):
        mine = (strays.c.app_id == app_id) & (strays.c.problem == problem.value)
        newest = sa.select(strays.c.machine_id).where(mine).order_by(strays.c.last_seen.desc())
        surplus = newest.offset(MAX_KEPT).correlate(None)
        await conn.execute(strays.delete().where(mine, strays.c.machine_id.in_(surplus)))
