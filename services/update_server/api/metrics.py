"""Prometheus metrics. Like every route, they cover only the groups that the token can read."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any

import sqlalchemy as sa
from fastapi import Request
from fastapi.responses import PlainTextResponse
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.metrics import COUNTER, GAUGE, HISTOGRAM, Family, Registry, Sample
from services.update_server import model
from services.update_server.api import groups, locks, routing
from services.update_server.api.access import (
    Access,
    access_for,
    authenticate,
    server_of,
    settings_of,
)
from services.update_server.api.statistics import PRESENT
from services.update_server.auth.roles import Caller, Grant, Role
from services.update_server.context import Statistics
from services.update_server.store.schema import applications, deliveries, tallies

router = routing.router("metrics", prefix="")

_PREFIX = "update_server_"
_MAX_VERSIONS = 20
"""The versions per group that get their own series. Machines can report any text as a version."""

_GAUGES = {
    "machines": "Machines by state.",
    "machines_by_version": "Machines by version. Rare versions are counted as other.",
    "machines_waiting": "Machines by the reason for which they wait.",
    "group_paused": "Whether the group is paused.",
    "alarm_machines": "Machines that run a withdrawn or halted version, or are a day late.",
    "alarm_machine": "Some of those machines, with their version.",
    "rollout_state": "Whether the group's latest rollout is in this state.",
    "rollout_percent": "The share of the group that the rollout has reached.",
    "rollout_updates": "The rollout's updates by result.",
    "rollout_seconds_left": "The estimated time until the rollout finishes.",
    "rollout_stalled": "Whether the rollout is on hold, or has not moved for too long.",
    "rollout_last_progress_timestamp_seconds": "When a rollout that has work left last moved.",
    "rollout_stalled_machine": "Some machines that a stalled rollout waits for, with their state.",
    "lock_slots": "The slots of a reboot lock.",
    "lock_holders": "The clients that hold a slot.",
    "lock_oldest_holder_seconds": "The time for which the oldest holder has had its slot.",
    "repository_usable": "Whether machines can use the signed repository.",
    "open_access": "Whether files and reboot locks are given out without a credential.",
    "webhook_deliveries_pending": "The deliveries that a webhook has not accepted yet.",
}
_Reading = tuple[str, Mapping[str, str], float]
"""One value of a gauge: its name in `_GAUGES`, its labels and the value."""


@router.get("/metrics", response_class=PlainTextResponse)
async def get_metrics(request: Request) -> PlainTextResponse:
    """Return metrics in Prometheus's text format. This needs a token, unless --public-metrics."""
    if settings_of(request).public_metrics and "Authorization" not in request.headers:
        # The request is treated as that of a nameless viewer of the whole server.
        access = access_for(request, Caller("", (Grant(Role.VIEWER),)))
    else:
        access = await authenticate(request)
    registry = Registry()
    async with access.db.read() as conn:
        readings = [
            reading for group in await groups.describe(access, conn) for reading in _of_group(group)
        ]
        readings += await _of_waiting(access, conn) + await _of_locks(access, conn)
        # These metrics belong to no group, so they need the role for the whole server.
        if access.caller.has(Role.VIEWER):
            readings += await _of_server(access, conn)
            registry.families += _of_process(server_of(request).statistics)
    for name, about in _GAUGES.items():
        # A sample's first field is a suffix for the metric's name, which only histograms use.
        samples = [("", labels, value) for gauge, labels, value in readings if gauge == name]
        registry.families.append(_family(name, GAUGE, about, samples))
    return PlainTextResponse(registry.render(), media_type="text/plain; version=0.0.4")


def _family(name: str, kind: str, about: str, samples: Iterable[Sample]) -> Family:
    return Family(_PREFIX + name, kind, about, partial(list, samples))


def _of_group(group: groups.Group) -> Iterator[_Reading]:
    labels = {"app": group.app_id, "group": group.id}
    yield "group_paused", labels, group.paused
    for state in model.State:
        if state is not model.State.GONE:
            yield "machines", labels | {"state": state}, group.states.get(state, 0)
    yield from _of_versions(group, labels)
    yield from _of_alarms(group, labels)
    yield from _of_rollout(group, labels)


def _of_versions(group: groups.Group, labels: dict[str, str]) -> Iterator[_Reading]:
    versions: Counter[str] = Counter()
    for rank, (version, count) in enumerate(Counter(group.versions).most_common()):
        has_own_series = rank < _MAX_VERSIONS and model.is_version(version)
        versions[version if has_own_series else "other"] += count
    for version, count in versions.items():
        yield "machines_by_version", labels | {"version": version}, count


def _of_alarms(group: groups.Group, labels: dict[str, str]) -> Iterator[_Reading]:
    for cause in model.AlarmCause:
        alarms = [alarm for alarm in group.alarms if alarm.cause is cause]
        yield "alarm_machines", labels | {"cause": cause}, sum(alarm.machines for alarm in alarms)
        for late in (machine for alarm in alarms for machine in alarm.named):
            named = {
                "cause": cause,
                "version": late.version,
                "machine": late.id,
                "alias": late.alias,
            }
            yield "alarm_machine", labels | named, 1


def _of_rollout(group: groups.Group, labels: dict[str, str]) -> Iterator[_Reading]:
    rollout = group.rollout
    if not rollout:
        return
    labels = labels | {"version": rollout.version}
    for phase in model.RolloutState:
        yield "rollout_state", labels | {"state": phase}, rollout.state is phase
    yield "rollout_percent", labels, rollout.percent
    for result in ("granted", "succeeded", "failed", "rolled_back", "silent"):
        yield "rollout_updates", labels | {"result": result}, getattr(rollout, result)
    if rollout.progress.seconds_left is not None:
        yield "rollout_seconds_left", labels, rollout.progress.seconds_left
    yield "rollout_stalled", labels, rollout.stalled_at is not None
    if rollout.moved_at is not None:
        yield "rollout_last_progress_timestamp_seconds", labels, rollout.moved_at
    if rollout.stalled_at is not None:
        for machine in rollout.progress.machines:
            named = {"machine": machine.id, "alias": machine.alias, "state": machine.state}
            yield "rollout_stalled_machine", labels | named, 1


async def _of_waiting(access: Access, conn: AsyncConnection) -> list[_Reading]:
    """Count the machines by group and by their reason to wait, without those that are gone."""
    key = tallies.c.app_id, tallies.c.group_id, tallies.c.reason
    waiting = tallies.c.reason.not_in(("", model.Reason.UP_TO_DATE))
    query = sa.select(*key, sa.func.sum(tallies.c.machines).label("total")).group_by(*key)
    found = await conn.execute(query.where(access.visible(tallies), PRESENT, waiting))
    return [
        (
            "machines_waiting",
            {"app": row.app_id, "group": row.group_id, "reason": row.reason},
            row.total,
        )
        for row in found
    ]


async def _of_locks(access: Access, conn: AsyncConnection) -> list[_Reading]:
    readings: list[_Reading] = []
    for lock in await locks.visible(access, conn):
        oldest = min((holder.since for holder in lock.holders), default=access.now)
        values = {
            "lock_slots": lock.slots,
            "lock_holders": len(lock.holders),
            "lock_oldest_holder_seconds": access.now - oldest,
        }
        readings += [(name, {"lock": lock.name}, value) for name, value in values.items()]
    return readings


async def _of_server(access: Access, conn: AsyncConnection) -> list[_Reading]:
    signed = (await conn.execute(applications.select().filter_by(signed=True))).all()
    pending = await conn.execute(sa.select(sa.func.count()).select_from(deliveries))
    return [
        *(("repository_usable", {}, not (app.problem or access.files.outage)) for app in signed),
        *(("open_access", {}, app.open_access) for app in signed),
        ("webhook_deliveries_pending", {}, pending.scalar_one()),
    ]


def _of_process(statistics: Statistics) -> Iterator[Family]:
    """Yield the counters that this replica has kept in memory since it started."""
    counters: tuple[tuple[str, str, str, Counter[Any]], ...] = (
        ("checks_total", "Update checks by result.", "result", statistics.checks),
        ("events_total", "The events that machines sent.", "kind", statistics.events),
        ("refused_total", "Machines' requests that were refused.", "status", statistics.refused),
    )
    for name, about, label, counts in counters:
        samples = [("", {label: str(key)}, count) for key, count in sorted(counts.items())]
        yield _family(name, COUNTER, about, samples)
    about = "The time to answer a machine's request."
    yield _family("request_duration_seconds", HISTOGRAM, about, statistics.seconds.samples({}))
