"""Counts of machines: by version, over time, by the cause of a failure and by reason to wait.

Most counts are read from the table `tallies`, which holds each group's number of machines by state,
version and reason to wait. They leave out the machines that are *gone*: not seen for longer than
`--gone-after`.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Annotated, Any

import sqlalchemy as sa
from fastapi import Query
from pydantic import BaseModel, Field
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.omaha import error_name
from services.update_server.api import rollouts, routing
from services.update_server.api.access import AppId, Authenticated
from services.update_server.api.routing import Items, Scope, Time, items
from services.update_server.model import Reason, State, version_key
from services.update_server.policy import architecture
from services.update_server.policy.lifecycle import HARMLESS_SILENCE
from services.update_server.store import participants, samples, schema
from services.update_server.store.schema import events, machines, tallies

router = routing.router("figures")

PRESENT = sa.and_(tallies.c.machines > 0, tallies.c.state != State.GONE)
"""Selects the rows of `tallies` that have any machines, except those for gone machines."""

_GROUP = "/apps/{app_id}/groups/{group_id}"
_FAILURES = (State.FAILED.value, State.ROLLED_BACK.value, State.SILENT.value)
"""The states of machines that failed. The event that leads to each state has the same name."""
_MAX_CAUSES = 50
_EXAMPLES = 5
_DAY = 86400
_POINTS = 240
"""The number of samples in a history if no resolution is given."""
_MAX_POINTS = 5000


class Period(Scope):
    start: Time | None = None
    end: Time | None = None


class Series(Period):
    """By default, the last day."""

    resolution: int | None = Field(default=None, ge=1, le=366 * _DAY, description="Seconds.")

    def bounds(self, now: float) -> tuple[float, float]:
        end = now if self.end is None else self.end
        start = end - _DAY if self.start is None else self.start
        return start, end


class VersionCount(BaseModel):
    app_id: str
    group_id: str
    version: str
    machines: int


class Sample(BaseModel):
    time: float
    versions: dict[str, int]
    states: dict[str, int]


class EventCount(BaseModel):
    time: int
    version: str
    event_type: int
    event_result: int
    events: int


class Example(BaseModel):
    id: str
    alias: str


class Failure(BaseModel):
    """The machines that failed for one cause. `detail` is the text that one of them sent."""

    state: str
    error_code: int | None
    cause: str
    detail: str
    machines: int
    examples: list[Example]
    variants: dict[str, int] = Field(description="The machines by x86-64 flavor or architecture.")


class Waiting(BaseModel):
    """The machines that wait for one reason. `text` is the sentence that one of them was told."""

    reason: str
    text: str
    machines: int


def seen_within(period: Period) -> list[sa.ColumnElement[bool]]:
    """Return the conditions for the machines whose last request was in a period."""
    bounds: list[sa.ColumnElement[bool]] = []
    if period.start is not None:
        bounds.append(machines.c.last_seen >= period.start)
    if period.end is not None:
        bounds.append(machines.c.last_seen <= period.end)
    return bounds


@router.get("/versions")
async def count_versions(
    access: Authenticated, query: Annotated[Period, Query()]
) -> Items[VersionCount]:
    """Count machines by group and version, optionally only those last seen in a period."""
    bounds = seen_within(query)
    # The tallies do not say when a machine was seen, so a period needs a count of the machines.
    table = machines if bounds else tallies
    number = sa.func.count() if bounds else sa.func.sum(tallies.c.machines)
    key = table.c.app_id, table.c.group_id, table.c.version
    async with access.db.read() as conn:
        is_visible = await access.scoped(conn, table, query.app_id, query.group_id)
        counts = sa.select(*key, number.label("machines")).where(is_visible, *(bounds or [PRESENT]))
        results = [
            VersionCount(**row._asdict()) for row in await conn.execute(counts.group_by(*key))
        ]
    return items(
        sorted(results, key=lambda row: (row.app_id, row.group_id, version_key(row.version)))
    )


@router.get("/history")
async def get_history(access: Authenticated, query: Annotated[Series, Query()]) -> Items[Sample]:
    """Count machines by version and by state over time."""
    start, end = query.bounds(access.now)
    versions = defaultdict[float, Counter[str]](Counter)
    states = defaultdict[float, Counter[str]](Counter)
    async with access.db.read() as conn:
        is_visible = await access.scoped(conn, schema.groups, query.app_id, query.group_id)
        # The groups' samples add up only if they have the same times. So one step is chosen for all
        # groups, from the oldest sample that any of them has in the period.
        sample_time = schema.samples.c.time
        earliest = sa.select(sa.func.min(sample_time)).where(
            sample_time.between(int(start), int(end))
        )
        of_group = schema.samples.c.app_id == schema.groups.c.app_id
        of_group &= schema.samples.c.group_id == schema.groups.c.id
        oldest = earliest.where(of_group).scalar_subquery().label("oldest")
        chosen = sa.select(schema.groups.c.app_id, schema.groups.c.id, oldest).where(is_visible)
        sampled_groups = [row for row in await conn.execute(chosen) if row.oldest is not None]
        period_s = min(end, access.now) - min((row.oldest for row in sampled_groups), default=end)
        # `step` is the number of seconds between two samples of the result.
        step = max(query.resolution or period_s / _POINTS, period_s / _MAX_POINTS)
        for group in sampled_groups:
            for sample in await samples.history(conn, group.app_id, group.id, start, end, step):
                versions[sample.time].update(sample.versions)
                states[sample.time].update(sample.states)
    return items(
        [
            Sample(time=time, versions=versions[time], states=states[time])
            for time in sorted(versions)
        ]
    )


@router.get("/event-counts")
async def count_events(
    access: Authenticated, query: Annotated[Series, Query()]
) -> Items[EventCount]:
    """Count the Omaha events that machines sent over time, by default per minute."""
    step = query.resolution or 60
    async with access.db.read() as conn:
        is_visible = await access.scoped(conn, events, query.app_id, query.group_id)
        slot = (sa.func.floor(events.c.time / step) * step).label("time")
        sent = (
            sa.select(slot, events.c.version, events.c.event_type, events.c.event_result)
            .where(is_visible, events.c.time.between(*query.bounds(access.now)))
            .where(events.c.event_type.is_not(None), events.c.event_result.is_not(None))
            .subquery()
        )
        counts = sa.select(sent, sa.func.count().label("events")).group_by(*sent.c)
        results = await conn.execute(counts.order_by(*sent.c))
    return items([EventCount(**row._asdict()) for row in results])


@router.get(f"{_GROUP}/waiting")
async def count_waiting(access: Authenticated, app_id: AppId, group_id: str) -> Items[Waiting]:
    """Count a group's machines by the reason for which they wait, most frequent first."""
    async with access.db.read() as conn:
        is_visible = await access.scoped(conn, tallies, app_id, group_id)
        number = sa.func.sum(tallies.c.machines).label("total")
        counts = (
            sa.select(tallies.c.reason, sa.func.max(tallies.c.state).label("state"), number)
            .where(is_visible, PRESENT, tallies.c.reason.not_in(("", Reason.UP_TO_DATE)))
            .group_by(tallies.c.reason)
            .order_by(number.desc(), tallies.c.reason)
        )
        # Each reason gets the sentence that one of its machines was told. `state` is any state that
        # has machines with that reason, and only narrows the search for such a machine.
        told = sa.select(machines.c.reason_text).filter_by(app_id=app_id, group_id=group_id)
        results = []
        for row in await conn.execute(counts):
            text = await conn.scalar(told.filter_by(state=row.state, reason=row.reason).limit(1))
            results.append(Waiting(reason=row.reason, text=text or "", machines=row.total))
    return items(results)


@router.get(f"{_GROUP}/failures")
async def count_failures(access: Authenticated, app_id: AppId, group_id: str) -> Items[Failure]:
    """Count the machines whose last update failed, for the 50 most frequent causes."""
    machine = machines.c
    async with access.db.read() as conn:
        is_visible = await access.scoped(conn, machines, app_id, group_id)
        failed = sa.select(
            machine.state, machine.error_code, machine.id, machine.error_text.label("detail")
        )
        failed = failed.where(is_visible, _is_failure(machine.state, machine.error_text))
        return await _by_cause(conn, app_id, failed)


@router.get("/rollouts/{rollout_id}/failures")
async def count_rollout_failures(
    access: Authenticated, rollout_id: rollouts.RolloutId
) -> Items[Failure]:
    """Count the machines that failed in a rollout, including those that succeeded later."""
    async with access.db.read() as conn:
        rollout = await rollouts.find(access, conn, rollout_id)
        scope = {"app_id": rollout.app_id, "group_id": rollout.group_id}
        # A group can roll out the same version twice, and events name only the version. So an event
        # counts for this rollout if it happened after the rollout was created, and before the
        # group's next rollout of that version was (`end`).
        later = sa.select(sa.func.min(schema.rollouts.c.created_at)).filter_by(**scope)
        same = schema.rollouts.c.version == rollout.version
        end = await conn.scalar(later.where(schema.rollouts.c.id > rollout.id, same))
        event = events.c
        failed = (
            sa.select(
                event.kind.label("state"),
                event.error_code,
                event.machine_id.label("id"),
                event.detail,
            )
            .filter_by(**scope, target=rollout.version)
            .where(_is_failure(event.kind, event.detail), event.time >= rollout.created_at)
            .where(event.time < end if end else sa.true())
        )
        if end:
            return await _by_cause(conn, rollout.app_id, failed)
        # There is no `end`, so this is the group's latest rollout of the version. The table
        # `participants` describes only that rollout. It adds two kinds of failures that the events
        # above miss: those in a release that a machine had to install first (a barrier), and those
        # of machines that have left the group.
        participant = schema.participants.c
        recorded = sa.select(
            participant.failure, participant.error_code, participant.machine_id, participant.detail
        ).where(participants.in_rollout(rollout), participant.failure > "")
        return await _by_cause(conn, rollout.app_id, sa.select(failed.union(recorded).subquery()))


def _is_failure(
    state: sa.ColumnElement[str], text: sa.ColumnElement[str]
) -> sa.ColumnElement[bool]:
    """Return the condition for a failure, given the columns of the state and of its text.

    A machine that stops reporting during an update becomes `silent`. That is no failure if it
    cannot have rebooted yet, as in the text "no contact for ... in the state downloading".
    """
    is_harmless = sa.or_(*(text.endswith(ending) for ending in HARMLESS_SILENCE))
    return state.in_(_FAILURES) & ~((state == State.SILENT.value) & is_harmless)


async def _by_cause(conn: AsyncConnection, app_id: str, query: sa.Select[Any]) -> Items[Failure]:
    """Group the rows of a query with the columns `state`, `error_code`, `id` and `detail`.

    A *cause* is a pair of a state and an error code. Each of the most frequent causes gets its
    number of machines, a few of them as examples, and their number by flavor or architecture.
    """
    failed = query.subquery()
    key = (failed.c.state, failed.c.error_code)
    number = sa.func.count(failed.c.id.distinct())
    counts = sa.select(*key, number.label("total")).group_by(*key).order_by(number.desc(), *key)
    causes = (await conn.execute(counts)).all()
    failures = []
    for cause in causes[:_MAX_CAUSES]:
        state = cause.state
        code = cause.error_code
        of_cause = sa.select(failed.c.id, failed.c.detail).where(
            failed.c.state == state, failed.c.error_code == code
        )
        details = {row.id: row.detail for row in await conn.execute(of_cause.limit(_EXAMPLES))}
        named = sa.select(machines.c.id, machines.c.alias).filter_by(app_id=app_id)
        aliases = {
            row.id: row.alias for row in await conn.execute(named.where(machines.c.id.in_(details)))
        }
        by_variant = sa.select(machines.c.variant, sa.func.count().label("total"))
        by_variant = by_variant.filter_by(app_id=app_id)
        by_variant = by_variant.where(machines.c.id.in_(of_cause.with_only_columns(failed.c.id)))
        variants: Counter[str] = Counter()
        for row in await conn.execute(by_variant.group_by(machines.c.variant)):
            variants[architecture.counted_as(row.variant)] += row.total
        failure = Failure(
            state=state,
            error_code=code,
            cause=_cause(state, code),
            detail=next(filter(None, details.values()), ""),
            machines=cause.total,
            variants=variants,
            examples=[Example(id=name, alias=aliases.get(name, "")) for name in details],
        )
        failures.append(failure)
    return items(failures, len(causes))


def _cause(state: str, code: int | None) -> str:
    if state == State.SILENT:
        return "stopped reporting during the update"
    return "rolled back" if state == State.ROLLED_BACK else error_name(code or 0)
