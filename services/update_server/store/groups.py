"""The lock on a group, and the counts that its limits need.

The table `grants` has a group's running totals of downloads and reboots, each row with its time.
What the group has used within a period is the newest totals less those at the period's start.
"""

from __future__ import annotations

import logging
import math
from collections import Counter
from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.errors import NotFoundError
from services.update_server.model import BUSY, Group
from services.update_server.policy import clock
from services.update_server.policy.limits import Usage
from services.update_server.store import audit, rows
from services.update_server.store.database import insert
from services.update_server.store.prepared import Prepared
from services.update_server.store.schema import applications, grants, groups, tallies

_APP = sa.bindparam("app", type_=sa.Text)
_GROUP = sa.bindparam("group", type_=sa.Text)

_log = logging.getLogger(__name__)

WITH_REVISION = sa.select(groups, applications.c.revision).join(applications)
"""All groups, each with the revision of its application's catalog."""

# FOR NO KEY UPDATE leaves other transactions free to add rows that refer to the group.
_LOCK = Prepared(
    lambda _: WITH_REVISION.where(groups.c.app_id == _APP, groups.c.id == _GROUP).with_for_update(
        key_share=True, of=groups
    )
)
_COLUMNS = groups.columns.keys()
_BUSY = Prepared(
    lambda _: sa.select(tallies.c.zone, tallies.c.machines).where(
        tallies.c.app_id == _APP,
        tallies.c.group_id == _GROUP,
        sa.or_(*(tallies.c.state == state.value for state in sorted(BUSY))),
    )
)
_TOTALS = Prepared(
    lambda _: (
        sa.select(grants.c.time, grants.c.downloads, grants.c.reboots)
        .where(grants.c.app_id == _APP, grants.c.group_id == _GROUP)
        .where(grants.c.time <= sa.bindparam("at"))
        .order_by(grants.c.time.desc())
        .limit(1)
    )
)


async def try_lock(conn: AsyncConnection, app_id: str, group_id: str) -> tuple[Group, str] | None:
    """Lock a group until the transaction ends, and return it with its catalog's revision."""
    found = await _LOCK.rows(conn, app=app_id, group=group_id)
    if not found:
        return None
    row = found[0]
    revision = row[-1]
    return rows.from_values(Group, _COLUMNS, row), revision


async def lock(conn: AsyncConnection, app_id: str, group_id: str) -> Group:
    """Lock a group until the transaction ends, and return it. Raises NotFoundError."""
    locked = await try_lock(conn, app_id, group_id)
    if locked is None:
        raise NotFoundError(f"there is no group {group_id}")
    group, _revision = locked
    return group


async def get(conn: AsyncConnection, app_id: str, group_id: str) -> Group:
    """Return a group without locking it. Raises NotFoundError."""
    query = sa.select(groups).where(groups.c.app_id == app_id, groups.c.id == group_id)
    row = (await conn.execute(query)).first()
    if row is None:
        raise NotFoundError(f"there is no group {group_id}")
    return rows.load(Group, row)


async def usage(conn: AsyncConnection, group: Group, now: float) -> Usage:
    """Return what a locked group uses of the limits that it has."""
    policy = group.policy
    busy: Counter[str] = Counter()
    if policy.max_concurrent or policy.max_per_zone or policy.max_zones:
        for zone, machines in await _BUSY.rows(conn, app=group.app_id, group=group.id):
            busy[zone] += machines
    if not policy.max_per_period:
        return Usage(busy)
    time, downloads, reboots = await _totals(conn, group, at=math.inf)
    if time > now + clock.TOLERANCE:
        await rewind_grants(conn, group, now)
    _, old_downloads, old_reboots = await _totals(conn, group, at=now - policy.period)
    return Usage(busy, downloads - old_downloads, reboots - old_reboots)


async def add_grants(
    conn: AsyncConnection, group: Group, downloads: int, reboots: int, now: float
) -> None:
    """Add to the running totals of a locked group."""
    time, total_downloads, total_reboots = await _totals(conn, group, at=math.inf)
    totals = {"downloads": total_downloads + downloads, "reboots": total_reboots + reboots}
    # The totals must grow with the time, even if another replica's clock is ahead.
    await conn.execute(
        insert(conn, grants)
        .values(app_id=group.app_id, group_id=group.id, time=max(time, now), **totals)
        .on_conflict_do_update(index_elements=grants.primary_key, set_=totals)
    )


async def rewind_grants(conn: AsyncConnection, group: Group, now: float) -> None:
    """Move the grants that a locked group has in the future to the present."""
    time, downloads, reboots = await _totals(conn, group, at=math.inf)
    if time <= now + clock.TOLERANCE:
        return
    _log.warning(
        "group %s has updates that were granted %d s in the future; check the servers' clocks",
        group.id,
        time - now,
    )
    key = {"app_id": group.app_id, "group_id": group.id}
    await conn.execute(grants.delete().filter_by(**key).where(grants.c.time >= now))
    await conn.execute(
        grants.insert().values(**key, time=now, downloads=downloads, reboots=reboots)
    )


async def save(conn: AsyncConnection, old: Group, new: Group) -> None:
    """Write the fields of a locked group that have changed."""
    if new is old or new == old:
        return
    before = rows.dump(old)
    values = {name: value for name, value in rows.dump(new).items() if value != before[name]}
    await conn.execute(groups.update().filter_by(app_id=new.app_id, id=new.id).values(values))


async def record_restore_pause(conn: AsyncConnection, group: Group) -> None:
    """Say in the audit log that a group was paused because of a restore."""
    await audit.record(
        conn,
        audit.SERVER,
        "group.paused",
        app_id=group.app_id,
        group_id=group.id,
        target=group.id,
        details={"reason": "a backup was restored"},
    )


async def _totals(conn: AsyncConnection, group: Group, at: float) -> Sequence[Any]:
    """Return the time, the downloads and the reboots of the last totals up to `at`."""
    found = await _TOTALS.rows(conn, app=group.app_id, group=group.id, at=at)
    return found[0] if found else (0.0, 0, 0)
