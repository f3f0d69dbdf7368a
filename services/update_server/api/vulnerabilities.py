"""The known vulnerabilities of the machines' releases, from the repository's advisories."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import sqlalchemy as sa
from fastapi import Query, Request
from pydantic import BaseModel, Field
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.release import flavors, variants
from services.lib.trust import vulnerabilities as published
from services.update_server import model
from services.update_server.api import routing
from services.update_server.api.access import Access, Authenticated, server_of
from services.update_server.api.routing import Items, Paging
from services.update_server.errors import InvalidError, NotFoundError
from services.update_server.model.advisories import Advisories
from services.update_server.policy import exposure
from services.update_server.policy.exposure import Build, Exposure, Question, UpdateStatus
from services.update_server.policy.waits import moment
from services.update_server.store import catalog
from services.update_server.store.schema import groups, machines

router = routing.router("vulnerabilities")

# The agent sends its architecture and its flavor as Omaha's `board`.
_BOARDS = {f"{v.architecture.kernel}-{v.flavor}": v.name for v in variants.ALL if not v.is_x86}
_FLAVOR = sa.case(
    *((machines.c.board == board, name) for board, name in _BOARDS.items()),
    *((machines.c.board.endswith(f"-{n}"), n) for n in flavors.ALL),
    else_="",
)
_AS_OF = Field(description="The date of the newest feeds behind the advisories.")
_NOTES = Field(description="Why the answer may be incomplete.")


class Vulnerability(BaseModel):
    """A vulnerability, with the number of machines that have it."""

    id: str
    severity: str
    packages: list[str]
    summary: str
    affected: int
    possible: int = Field(description="For these, it depends on an extension or on the flavor.")


class Vulnerabilities(Items[Vulnerability]):
    as_of: float | None = _AS_OF
    notes: list[str] = _NOTES


class ExposedMachine(BaseModel):
    """A machine that is not known to be free of a vulnerability."""

    id: str
    alias: str
    app_id: str
    group_id: str
    version: str
    state: model.State
    last_seen: float
    exposure: Exposure
    exposure_text: str
    fixed_in: str | None = Field(description="The first later release in its channel with the fix.")
    reason: str = Field(description="The code of the reason for which it lacks the fix.")
    reason_text: str


class ExposureReport(Vulnerability, Items[ExposedMachine]):
    """A vulnerability, and a page of the machines that lack the fix or may."""

    unknown: int = Field(description="The machines whose release has no advisory about it.")
    free: int
    reasons: dict[str, int] = Field(description="The number of machines for each `reason`.")
    as_of: float | None = _AS_OF
    notes: list[str] = _NOTES


class ExposureQuery(Paging):
    group_id: str | None = None


class VulnerabilityQuery(ExposureQuery):
    search: str | None = Field(default=None, description="A part of the ID or of a package's name.")


@router.get("/vulnerabilities")
async def list_vulnerabilities(
    request: Request, access: Authenticated, query: Annotated[VulnerabilityQuery, Query()]
) -> Vulnerabilities:
    """List the vulnerabilities of the releases that machines run, the most severe first."""
    advisories = server_of(request).advisories
    async with access.db.read() as conn:
        rows = await _counted(conn, await _scope(access, conn, query))
    builds = _builds(rows)
    found = await asyncio.to_thread(_listed, advisories, builds)
    if text := (query.search or "").strip().lower():
        found = [each for each in found if text in " ".join([each.id, *each.packages]).lower()]
    return Vulnerabilities(
        items=found[query.offset : query.offset + query.limit],
        total=len(found),
        as_of=advisories.as_of,
        notes=_notes(advisories, builds, access.now),
    )


@router.get("/vulnerabilities/{vulnerability_id}")
async def get_exposure(
    request: Request,
    access: Authenticated,
    vulnerability_id: str,
    query: Annotated[ExposureQuery, Query()],
) -> ExposureReport:
    """List the machines that still lack the fix for a vulnerability, and why they wait."""
    advisories, name = server_of(request).advisories, vulnerability_id.strip().upper()
    if not published.is_id(name):
        raise InvalidError(f"{name[:40]} is not a vulnerability's ID", "write it as CVE-2026-12345")
    async with access.db.read() as conn:
        scope = await _scope(access, conn, query)
        if (as_of := advisories.as_of) is None:
            raise NotFoundError(f"nothing is known about {name}: {_missing(advisories)}")
        rows = await _counted(conn, scope, "group_id", "state", "reason", "target")
        known, builds = await catalog.load(conn, model.OS_APP_ID), _builds(rows)
        ours = sa.select(groups.c.id, groups.c.channel).filter_by(app_id=model.OS_APP_ID)
        channels = {row.id: row.channel for row in await conn.execute(ours)}
        question = await asyncio.to_thread(Question, advisories, known, name, builds)
        if question.known_at is None:
            raise NotFoundError(
                f"the advisories do not mention {name}",
                f"it became known after {moment(as_of)}, or concerns no package of the releases",
            )
        counts, reasons = await asyncio.to_thread(_tally, question, rows, channels)
        free = [" ".join(b) for b in builds if question.exposure(b)[0] is Exposure.FREE]
        exposed = machines.select().where(scope, (machines.c.version + " " + _FLAVOR).not_in(free))
        total = counts.total() - counts[Exposure.FREE]
        page, _ = await routing.page(conn, exposed.order_by(machines.c.id), query, total)
    return ExposureReport(
        **_described(name, question.entries, counts).model_dump(),
        items=[_machine(question, row, channels) for row in page],
        total=total,
        unknown=counts[Exposure.UNKNOWN],
        free=counts[Exposure.FREE],
        reasons=dict(reasons.most_common()),
        as_of=as_of,
        notes=_notes(advisories, builds, access.now),
    )


async def _scope(
    access: Access, conn: AsyncConnection, query: ExposureQuery
) -> sa.ColumnElement[bool]:
    return sa.and_(
        await access.scoped(conn, machines, None, query.group_id),
        machines.c.app_id == model.OS_APP_ID,
        machines.c.state != model.State.GONE,
    )


async def _counted(
    conn: AsyncConnection, scope: sa.ColumnElement[bool], *more: str
) -> Sequence[sa.Row[Any]]:
    """Count the machines by version, board and `more` columns."""
    columns = [machines.c[name] for name in ("version", "board", *more)]
    query = sa.select(*columns, sa.func.count().label("machines")).where(scope).group_by(*columns)
    return (await conn.execute(query)).all()


def _build(row: sa.Row[Any]) -> Build:
    flavor = next((n for n in flavors.ALL if row.board.endswith(f"-{n}")), "")
    return Build(row.version, _BOARDS.get(row.board, flavor))


def _builds(rows: Sequence[sa.Row[Any]]) -> Counter[Build]:
    found: Counter[Build] = Counter()
    for row in rows:
        found[_build(row)] += row.machines
    return found


def _listed(advisories: Advisories, builds: Mapping[Build, int]) -> list[Vulnerability]:
    counts: dict[str, Counter[Exposure]] = {}
    entries: dict[str, tuple[published.Vulnerability, ...]] = {}
    for build in sorted(builds, key=lambda each: model.version_key(each.version)):
        found = exposure.assessments(advisories, [build])
        own = {name: listed for each in found for name, listed in each.by_id.items()}
        entries |= own
        for name in own:
            if answer := exposure.of_listed(advisories, build, name):
                counts.setdefault(name, Counter())[answer[0]] += builds[build]
    ordered = published.most_severe_first(listed[0] for listed in entries.values())
    return [_described(each.id, entries[each.id], counts[each.id]) for each in ordered]


def _described(
    name: str, entries: Sequence[published.Vulnerability], counts: Counter[Exposure]
) -> Vulnerability:
    return Vulnerability(
        id=name,
        severity=entries[0].severity if entries else "",
        packages=sorted(each.package for each in entries),
        summary=entries[0].summary if entries else "",
        affected=counts[Exposure.AFFECTED],
        possible=counts[Exposure.POSSIBLE],
    )


def _tally(
    question: Question, rows: Sequence[sa.Row[Any]], channels: Mapping[str, str]
) -> tuple[Counter[Exposure], Counter[str]]:
    counts: Counter[Exposure] = Counter()
    reasons: Counter[str] = Counter()
    for row in rows:
        build, progress = _build(row), UpdateStatus(model.State(row.state), row.reason, row.target)
        counts[answer := question.exposure(build)[0]] += row.machines
        if answer is not Exposure.FREE:
            delay = question.delay(build, channels.get(row.group_id, ""), progress)
            reasons[str(delay.code)] += row.machines
    return counts, reasons


def _machine(question: Question, row: sa.Row[Any], channels: Mapping[str, str]) -> ExposedMachine:
    build, state = _build(row), model.State(row.state)
    text = (row.error_text if state in model.FAILURES else "") or row.reason_text
    progress = UpdateStatus(state, row.reason, row.target, text)
    delay = question.delay(build, channels.get(row.group_id, ""), progress)
    answer, condition = question.exposure(build)
    return ExposedMachine(
        id=row.id,
        alias=row.alias,
        app_id=row.app_id,
        group_id=row.group_id,
        version=row.version,
        state=state,
        last_seen=row.last_seen,
        exposure=answer,
        exposure_text=condition,
        fixed_in=delay.fixed_in,
        reason=str(delay.code),
        reason_text=delay.text,
    )


def _missing(advisories: Advisories) -> str:
    return advisories.problem or "the server has no repository with advisories"


def _notes(advisories: Advisories, builds: Mapping[Build, int], now: float) -> list[str]:
    """Say for how many machines the advisories are missing or old."""
    if advisories.as_of is None:
        return [f"no vulnerability is known, because {_missing(advisories)}"]
    missing = old = 0
    for build, count in builds.items():
        found = advisories.of(*build).values()
        dates = [each.as_of.timestamp() for each in found if each]
        if len(dates) < max(len(found), 1):
            missing += count
        elif now - min(dates) > published.STALE_AFTER.total_seconds():
            old += count
    days = published.STALE_AFTER.days
    notes = (
        advisories.problem,
        missing and f"machines whose release has no advisories: {missing}",
        old and f"machines whose release has only advisories older than {days} days: {old}",
    )
    return [str(each) for each in notes if each]
