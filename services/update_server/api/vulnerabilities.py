"""The known vulnerabilities of the machines' releases, from the repository's advisories.

A machine's *build* is the version and the flavor or architecture that it last reported. Its
*exposure* to a vulnerability follows from that build:

    affected   the build's image has the vulnerability
    possible   only an extension has it, or only some of the flavors that the machine may run
    unknown    the advisories cannot tell, for example because they are older than the vulnerability
    free       the advisories show that the build does not have it

An answer must not look better than the facts. So the counts include the machines that have stopped
checking in, and the *strays* that name a group which does not exist. Whatever cannot be counted,
such as deleted machines or releases without advisories, is stated in the response's `notes`.

A machine is `restored` if its last request is known only from a restored backup, so that its
version may be out of date. A `Question` judges one vulnerability for any build: its `exposure`
returns the `Exposure`, and a phrase that qualifies it, such as "only if it runs the metal flavor".
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Annotated, Any, NamedTuple

import sqlalchemy as sa
from fastapi import Query, Request
from pydantic import BaseModel, Field
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.trust import vulnerabilities as published
from services.update_server import model
from services.update_server.api import routing
from services.update_server.api.access import Access, Authenticated, server_of
from services.update_server.api.routing import Items, Paging
from services.update_server.auth.roles import Role
from services.update_server.errors import InvalidError, NotFoundError
from services.update_server.model.advisories import Advisories
from services.update_server.policy import exposure
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.exposure import Build, Exposure, Question, UpdateStatus
from services.update_server.policy.waits import moment
from services.update_server.store import catalog, restore_history, schema, strays
from services.update_server.store.schema import groups, machines

router = routing.router("vulnerabilities")

_MAX_GAPS = 10
"""The most notes about gaps. A gap is a part of a release that its audit did not cover."""
_RESTORE_NOTED_FOR = 30 * 86400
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
    machine_id: str | None = Field(default=None, description="Only this machine.")


class _GroupOffer(NamedTuple):
    """A group's channel, the version of its rollout if any, and whether that is a downgrade."""

    channel: str = ""
    version: str | None = None
    downgrade: bool = False


@router.get("/vulnerabilities")
async def list_vulnerabilities(
    request: Request, access: Authenticated, query: Annotated[VulnerabilityQuery, Query()]
) -> Vulnerabilities:
    """List the vulnerabilities of the releases that machines run, the most severe first."""
    advisories = server_of(request).advisories
    async with access.db.read() as conn:
        fleet = await _fleet(access, conn, query, query.machine_id)
        rows = await _counted(conn, fleet, "state", "reason")
        forgotten = [] if query.machine_id else await _forgotten(access, conn, query)
    builds = _builds(rows)
    listed = await asyncio.to_thread(_listed, advisories, builds)
    if text := (query.search or "").strip().lower():
        listed = [
            entry for entry in listed if text in " ".join([entry.id, *entry.packages]).lower()
        ]
    return Vulnerabilities(
        items=listed[query.offset : query.offset + query.limit],
        total=len(listed),
        as_of=advisories.as_of,
        notes=[
            *_notes(advisories, builds, access.now),
            *_absent(rows),
            *forgotten,
            *(() if query.machine_id else _uncounted(request, access)),
        ],
    )


@router.get("/vulnerabilities/{vulnerability_id}")
async def get_exposure(
    request: Request,
    access: Authenticated,
    vulnerability_id: str,
    query: Annotated[ExposureQuery, Query()],
) -> ExposureReport:
    """List the machines that still lack the fix for a vulnerability, and why they wait."""
    advisories = server_of(request).advisories
    name = vulnerability_id.strip().upper()
    if not published.is_id(name):
        raise InvalidError(f"{name[:40]} is not a vulnerability's ID", "write it as CVE-2026-12345")
    async with access.db.read() as conn:
        fleet = await _fleet(access, conn, query)
        if (as_of := advisories.as_of) is None:
            raise NotFoundError(f"nothing is known about {name}: {_missing(advisories)}")
        rows = await _counted(conn, fleet, "group_id", "state", "reason", "target")
        known = await catalog.load(conn, model.OS_APP_ID)
        builds = _builds(rows)
        offers = await _offers(conn)
        question = await asyncio.to_thread(Question, advisories, known, name, builds)
        if question.known_at is None:  # `known_at` is the date of the first advisory about it.
            raise NotFoundError(
                f"the advisories do not mention {name}",
                f"it became known after {moment(as_of)}, or concerns no package of the releases",
            )
        forgotten = await _forgotten(access, conn, query, question)
        counts, reasons = await asyncio.to_thread(_tally, question, rows, offers)
        free = [f"{build.version} {build.flavor}" for build in builds if _is_free(question, build)]
        # List the machines whose build is not free of the vulnerability. Restored machines are
        # listed in any case, because they may run another version by now.
        exposed = sa.select(fleet).where(
            (fleet.c.version + " " + fleet.c.variant).not_in(free) | fleet.c.restored
        )
        total = counts.total() - counts[Exposure.FREE]
        page, _ = await routing.page(conn, exposed.order_by(fleet.c.id), query, total)
    return ExposureReport(
        **_described(name, question.entries, counts).model_dump(),
        items=[_machine(question, row, offers) for row in page],
        total=total,
        unknown=counts[Exposure.UNKNOWN],
        free=counts[Exposure.FREE],
        reasons=dict(reasons.most_common()),
        as_of=as_of,
        notes=[
            *_notes(advisories, builds, access.now),
            *_absent(rows),
            *forgotten,
            *_uncounted(request, access),
            *_relapses(question, rows, offers),
        ],
    )


async def _fleet(
    access: Access, conn: AsyncConnection, query: ExposureQuery, machine_id: str | None = None
) -> sa.Subquery:
    """Return a query with one row for each machine of the operating system.

    That includes the machines that are *gone*, which have not checked in for a long time.

    A request that names an unknown group is stored in the table `strays`, and not in `machines`.
    That leaves three cases:

    - A machine is only in `machines`, or its row there is the newer one. That row is used.
    - It is in both tables, and its latest request named the unknown group. It keeps its group, and
      gets the unknown group as its reason to wait.
    - It is only in `strays`. It is listed as waiting, with the version that it reported.
    """
    machine = machines.c
    stray = schema.strays.c
    same = (stray.app_id == machine.app_id) & (stray.machine_id == machine.id)
    has_no_group = stray.problem == strays.Problem.UNKNOWN_GROUP.value
    # The version becomes "", which means uncertain, in two cases:
    # - `machines` has 401.0.0, and a later request for an unknown group has reported 402.0.0. Such
    #   a request needs no credential, so the server cannot tell which version is true.
    # - Several machines share one ID (`shared_at`), and each may run a different version.
    uncertain = (stray.version != machine.version) | machine.shared_at.is_not(None)
    registered = sa.select(
        *machine["id", "alias", "app_id", "group_id", "variant", "state", "target", "error_text"],
        sa.case((uncertain, ""), else_=machine.version).label("version"),
        sa.func.coalesce(stray.last_seen, machine.last_seen).label("last_seen"),
        sa.func.coalesce(stray.problem, machine.reason).label("reason"),
        sa.func.coalesce(stray.detail, machine.reason_text).label("reason_text"),
    ).outerjoin_from(
        machines, schema.strays, same & has_no_group & (stray.last_seen >= machine.last_seen)
    )
    unregistered = sa.select(
        *stray["machine_id", "alias", "app_id", "group_id", "variant"],
        # These stand for `state`, `target` and `error_text`.
        *map(sa.literal, (model.State.WAITING.value, "", "")),
        *stray["version", "last_seen", "problem", "detail"],
    ).where(has_no_group, ~sa.exists().where(same))
    both = sa.union_all(
        registered.where(await access.scoped(conn, machines, None, query.group_id)),
        unregistered.where(access.visible(schema.strays, None, query.group_id)),
    ).subquery()
    # `heard_until` is the time of the last request in the backup that was restored, or 0.
    restored = both.c.last_seen <= (await restore_history.load(conn)).heard_until
    chosen = sa.select(both, restored.label("restored")).where(both.c.app_id == model.OS_APP_ID)
    return (chosen.where(both.c.id == machine_id) if machine_id else chosen).subquery()


async def _offers(conn: AsyncConnection) -> dict[str, _GroupOffer]:
    """Return what each group offers, by its ID."""
    latest = schema.rollouts.c
    query = sa.select(groups.c.id, groups.c.channel, latest.version, latest.plan)
    query = query.outerjoin_from(groups, schema.rollouts, latest.id == groups.c.rollout_id)
    return {
        row.id: _GroupOffer(row.channel, row.version, bool(row.plan and row.plan.get("downgrade")))
        for row in await conn.execute(query.where(groups.c.app_id == model.OS_APP_ID))
    }


async def _counted(
    conn: AsyncConnection, fleet: sa.Subquery, *more: str
) -> Sequence[sa.Row[*tuple[Any, ...]]]:
    """Count the machines by version, variant and `more` columns."""
    columns = [fleet.c[name] for name in ("version", "variant", "restored", *more)]
    query = sa.select(*columns, sa.func.count().label("machines")).group_by(*columns)
    return (await conn.execute(query)).all()


def _build(row: sa.Row[*tuple[Any, ...]]) -> Build:
    return Build(row.version, row.variant, row.restored)


def _is_free(question: Question, build: Build) -> bool:
    answer, _condition = question.exposure(build)
    return answer is Exposure.FREE


def _builds(rows: Sequence[sa.Row[Any]]) -> Counter[Build]:
    builds: Counter[Build] = Counter()
    for row in rows:
        builds[_build(row)] += row.machines
    return builds


def _listed(advisories: Advisories, builds: Mapping[Build, int]) -> list[Vulnerability]:
    """Return the vulnerabilities of some builds, with their machines, the most severe first."""
    counts: dict[str, Counter[Exposure]] = {}
    entries: dict[str, tuple[published.Vulnerability, ...]] = {}
    # A vulnerability has one entry for each package that it affects. The builds are taken from the
    # oldest to the newest, so that the newest release's entries describe it.
    for build in sorted(builds, key=lambda build: model.version_key(build.version)):
        assessments = exposure.assessments(advisories, [build])
        of_build = {
            name: listed for assessment in assessments for name, listed in assessment.by_id.items()
        }
        entries |= of_build
        for name in of_build:
            if answer := exposure.of_listed(advisories, build, name):
                level, _condition = answer
                counts.setdefault(name, Counter())[level] += builds[build]
    ordered = published.most_severe_first(listed[0] for listed in entries.values())
    return [_described(entry.id, entries[entry.id], counts[entry.id]) for entry in ordered]


def _described(
    name: str, entries: Sequence[published.Vulnerability], counts: Counter[Exposure]
) -> Vulnerability:
    return Vulnerability(
        id=name,
        severity=entries[0].severity if entries else "",
        packages=sorted(entry.package for entry in entries),
        summary=entries[0].summary if entries else "",
        affected=counts[Exposure.AFFECTED],
        possible=counts[Exposure.POSSIBLE],
    )


def _tally(
    question: Question, rows: Sequence[sa.Row[Any]], offers: Mapping[str, _GroupOffer]
) -> tuple[Counter[Exposure], Counter[str]]:
    """Count the machines by exposure, and those that are not free by their reason to wait."""
    counts: Counter[Exposure] = Counter()
    reasons: Counter[str] = Counter()
    for row in rows:
        build = _build(row)
        progress = UpdateStatus(model.State(row.state), row.reason, row.target)
        answer, _condition = question.exposure(build)
        counts[answer] += row.machines
        if answer is not Exposure.FREE:
            offer = offers.get(row.group_id, _GroupOffer())
            delay = question.delay(build, offer.channel, progress, offer.version)
            reasons[str(delay.code)] += row.machines
    return counts, reasons


def _machine(
    question: Question, row: sa.Row[Any], offers: Mapping[str, _GroupOffer]
) -> ExposedMachine:
    """Describe one row of `_fleet`: the machine's exposure, and why it lacks the fix."""
    build = _build(row)
    state = model.State(row.state)
    text = (row.error_text if state in model.FAILURES else "") or row.reason_text
    progress = UpdateStatus(state, row.reason, row.target, text)
    offer = offers.get(row.group_id, _GroupOffer())
    delay = question.delay(build, offer.channel, progress, offer.version)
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
    """Say for how many machines the advisories are missing, old or incomplete."""
    if advisories.as_of is None:
        return [f"no vulnerability is known, because {_missing(advisories)}"]
    notes = [advisories.problem] if advisories.problem else []
    notes += _coverage_notes(advisories, builds, now)
    gaps: Counter[str] = Counter()
    for build, count in builds.items():
        assessments = filter(None, advisories.of(build.version, build.flavor).values())
        gaps.update({gap: count for assessment in assessments for gap in assessment.gaps})
    for gap, count in gaps.most_common(_MAX_GAPS):
        notes.append(f"machines whose release was not fully audited: {count} ({gap})")
    return notes


def _coverage_notes(advisories: Advisories, builds: Mapping[Build, int], now: float) -> list[str]:
    missing = old = uncertain = 0
    for build, count in builds.items():
        # One assessment, or None, for each flavor that the build may have. There are several if the
        # machine does not report its flavor, and then each of them must have an assessment.
        assessments = advisories.of(build.version, build.flavor).values()
        dates = [assessment.as_of.timestamp() for assessment in assessments if assessment]
        if not build.version:
            uncertain += count
        elif not dates or len(dates) < len(assessments):
            missing += count
        elif now - min(dates) > published.STALE_AFTER.total_seconds():
            old += count
    days = published.STALE_AFTER.days
    counts = {
        "machines whose release has no advisories": missing,
        f"machines whose release has only advisories older than {days} days": old,
        "machines that share an ID, or whose version is uncertain": uncertain,
    }
    return [f"{text}: {count}" for text, count in counts.items() if count]


def _absent(rows: Sequence[sa.Row[Any]]) -> list[str]:
    """Return notes on the counted machines that are gone, restored, or name an unknown group."""
    notes = []
    if gone := sum(row.machines for row in rows if row.state == model.State.GONE):
        notes.append(f"machines that are gone, and count with their last version: {gone}")
    if restored := sum(row.machines for row in rows if row.restored):
        notes.append(f"machines whose version is known only from a restored backup: {restored}")
    strays_count = sum(row.machines for row in rows if row.reason == model.Reason.UNKNOWN_GROUP)
    if strays_count:
        more = ", and perhaps more that are not counted" if strays_count >= strays.MAX_KEPT else ""
        notes.append(
            f"machines that name an unknown group, and get no updates: {strays_count}{more}"
        )
    return notes


async def _forgotten(
    access: Access, conn: AsyncConnection, query: ExposureQuery, question: Question | None = None
) -> list[str]:
    """Return notes on the machines that the server no longer has, and so cannot count.

    The first note counts the machines that were deleted with their group, or after
    `--forget-after`, and have not registered again. With a `question`, a machine is left out if its
    last version was free of that vulnerability. The table `strays` keeps those versions for only
    `MAX_KEPT` machines, so once it is full, the note says "or more".

    For 30 days after a restore, a second note says that the machines which are newer than the
    backup are missing.
    """
    deleted = schema.strays.select().filter_by(app_id=model.OS_APP_ID, problem=strays.FORGOTTEN)
    total = await conn.scalar(sa.select(sa.func.count()).select_from(deleted.subquery())) or 0
    visible = deleted.where(
        access.visible(schema.strays, None, query.group_id), ~strays.IS_REGISTERED
    )
    visible = visible.add_columns(sa.literal(False).label("restored"))
    count = sum(
        row.machines
        for row in await _counted(conn, visible.subquery())
        if question is None or not _is_free(question, _build(row))
    )
    more = " or more" if total >= strays.MAX_KEPT else ""
    notes = []
    if count or more:
        notes.append(
            "machines that may be exposed, but were deleted with their group or after"
            f" --forget-after, and are not counted: {count}{more}"
        )
    restored_at = (await restore_history.load(conn)).restored_at
    if access.now - restored_at < _RESTORE_NOTED_FOR:
        notes.append(
            f"a backup was restored at {moment(restored_at)}; machines that are newer than it are"
            " missing until they check in"
        )
    return notes


def _uncounted(request: Request, access: Access) -> list[str]:
    """Return a note if this replica has turned machines away without recording them.

    The figure covers all groups, so only a viewer of the whole server gets it.
    """
    statistics = server_of(request).statistics
    # 401 is for a missing credential, and 429 for the limit on new machines.
    refused = statistics.refused[401] + statistics.refused[429]
    refused += statistics.checks[model.Reason.NO_MACHINE_ID]
    if not refused or not access.caller.has(Role.VIEWER):
        return []
    return [
        "machines may be missing, because requests since the server's start lacked a credential or"
        f" a machine ID, or exceeded the limit on new machines: {refused}"
    ]


def _relapses(
    question: Question, rows: Sequence[sa.Row[Any]], offers: Mapping[str, _GroupOffer]
) -> list[str]:
    """Return notes on the machines that a rollout would expose to the vulnerability again."""
    by_version: Counter[str] = Counter()
    for row in rows:
        offer = offers.get(row.group_id, _GroupOffer())
        build = _build(row)
        if not offer.version or not _is_free(question, build):
            continue
        would_move = offer.downgrade or is_newer(offer.version, build.version)
        if would_move and question.is_listed(offer.version, build):
            by_version[offer.version] += row.machines
    return [
        f"machines that are free of it, and would get it with {version}: {count}"
        for version, count in by_version.items()
    ]
