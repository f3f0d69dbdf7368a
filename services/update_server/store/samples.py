"""Counts of machines over time, for charts. Drawing one never reads machines or events."""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import dataclass, field

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.model import State
from services.update_server.store import schema
from services.update_server.store.database import insert
from services.update_server.store.schema import samples, tallies

STEP = 5
"""The seconds between two samples."""
_THINNING = ((3600, 60), (2 * 86400, 3600))
"""Pairs of an age and a step: after an hour, one sample a minute is kept, and later one an hour."""
_MAX_AGE = 400 * 86400
_DEFAULT_POINTS = 240
_MAX_POINTS = 5000
_MAX_VERSIONS = 50
_MAX_TIME = 1 << 40
OTHER_VERSIONS = "other"


@dataclass(frozen=True, slots=True)
class Sample:
    """The machines that were not gone at one time, by version and by state."""

    time: int
    versions: dict[str, int] = field(default_factory=dict)
    states: dict[str, int] = field(default_factory=dict)


async def take(conn: AsyncConnection, now: float) -> None:
    """Store a sample of every group that has or had machines, unless another replica has."""
    # The lock keeps a group from being deleted before its sample is stored.
    key = schema.groups.c.app_id, schema.groups.c.id
    has_tallies = sa.tuple_(*key).in_(sa.select(tallies.c.app_id, tallies.c.group_id))
    lock = (
        sa.select(*key).where(has_tallies).order_by(*key).with_for_update(read=True, key_share=True)
    )
    locked = set(map(tuple, await conn.execute(lock)))
    groups: dict[tuple[str, str], tuple[Counter[str], Counter[str]]] = {}
    for row in await conn.execute(sa.select(tallies)):
        versions, states = groups.setdefault((row.app_id, row.group_id), (Counter(), Counter()))
        if row.machines and row.state != State.GONE:
            versions[row.version] += row.machines
            states[row.state] += row.machines
    time = int(now) // STEP * STEP
    values = [
        {
            "app_id": app,
            "group_id": group,
            "time": time,
            "versions": _most(versions),
            "states": states,
        }
        for (app, group), (versions, states) in sorted(groups.items())
        if (app, group) in locked
    ]
    if values:
        await conn.execute(insert(conn, samples).on_conflict_do_nothing(), values)


async def thin(conn: AsyncConnection, now: float) -> None:
    """Delete the samples that are too old for their step."""
    old = [
        (samples.c.time < int(now - age)) & (samples.c.time % step != 0) for age, step in _THINNING
    ]
    await conn.execute(samples.delete().where(sa.or_(samples.c.time < int(now - _MAX_AGE), *old)))


async def history(
    conn: AsyncConnection,
    app_id: str,
    group_id: str | None,
    start: float,
    end: float,
    resolution: float | None = None,
) -> list[Sample]:
    """Return the last sample of every `resolution` seconds, of one group or the sum of all."""
    first, last = (int(min(max(time, 0), _MAX_TIME)) for time in (start, end))
    scope = [samples.c.app_id == app_id, samples.c.time.between(first, last)]
    if group_id is not None:
        scope.append(samples.c.group_id == group_id)
    oldest, newest = (
        await conn.execute(
            sa.select(sa.func.min(samples.c.time), sa.func.max(samples.c.time)).where(*scope)
        )
    ).one()
    if oldest is None:
        return []
    span = newest - oldest
    wanted_step = resolution or span / _DEFAULT_POINTS
    step = min(max(wanted_step, span / _MAX_POINTS, STEP), _MAX_AGE)
    last_times = (
        sa.select(sa.func.max(samples.c.time))
        .where(*scope)
        .group_by(samples.c.time // math.ceil(step))
        .correlate(None)
    )
    sums: dict[int, tuple[Counter[str], Counter[str]]] = {}
    for row in await conn.execute(sa.select(samples).where(*scope, samples.c.time.in_(last_times))):
        versions, states = sums.setdefault(row.time, (Counter(), Counter()))
        versions.update(row.versions)
        states.update(row.states)
    return [
        Sample(time, dict(versions), dict(states))
        for time, (versions, states) in sorted(sums.items())
    ]


def _most(versions: Counter[str]) -> dict[str, int]:
    """Keep the most common versions, because machines can send any text as a version."""
    kept = Counter(dict(versions.most_common(_MAX_VERSIONS)))
    kept[OTHER_VERSIONS] += versions.total() - kept.total()
    return dict(+kept)  # Unary plus drops a count of 0.
