"""Counting a rollout's machines.

Below 100 %, the count decides whether further machines get the release, so `of_stage` counts only
real updates, and each variant by itself. At 100 %, `of_group` needs only the running totals.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from services.update_server.model import (
    FAILURES,
    Evidence,
    Policy,
    Reason,
    Rollout,
    State,
    version_key,
)
from services.update_server.policy import architecture, rollouts
from services.update_server.policy.decision import DEFAULT_INTERVAL, QUEUED, GroupState, needs

_EXEMPT = (Reason.OEM, Reason.PINNED, Reason.ARCHITECTURE)
_LOST = "lost"
STUCK = {
    _LOST: "left the group or the stage, or went missing",
    State.SILENT: "stopped reporting during the update",
    Reason.ROLLED_BACK: "rolled back",
    Reason.NOT_SIGNED: "cannot take the version, which is not signed for the machine's channel",
    Reason.FLOOR: "cannot get the update barrier that the version requires",
    Reason.SIGNED_PERCENT: "cannot take a version that is signed for only a share of machines",
}
"""The reasons to wait that time does not end."""


@dataclass(frozen=True, slots=True)
class Census:
    """The machines within a rollout's share. `Rollout` explains the fields that it also has.

    Attributes:
        populated: whether the group has any machine at all.
        reasons: the machines that need the version, by their reason to wait. Only at 100 %.
        versions: all machines that are not gone, by version. Only at 100 %.
        waiting: the variants of the group's machines that need the version. Only below 100 %.
        has_new_update: whether a machine has updated since the stage started.
    """

    members: int
    updated: int
    failed: int = 0
    populated: bool = True
    stuck: int = 0
    stuck_reason: str = ""
    reasons: Mapping[str, int] = field(default_factory=dict)
    versions: Mapping[str, int] = field(default_factory=dict)
    evidence: dict[str, Evidence] = field(default_factory=dict)
    waiting: frozenset[str] = frozenset()
    unmatched: tuple[str, ...] = ()
    has_new_update: bool = False


class Count(NamedTuple):
    """The number of machines with one state, version and reason."""

    state: str
    version: str
    reason: str
    machines: int


class Cohort(NamedTuple):
    """The number of machines that are alike for a stage. A deleted machine has the state `gone`.

    Attributes:
        member: like `succeeded` and `failure`, from the machines' `Participant` records.
        granted_here: whether their last update was this group's grant of the rollout's version.
        confirmed: like `overdue`, how their last request compares with `ContactTimes`.
        is_new: whether their `Participant` records have changed since the stage started.
    """

    variant: str
    state: str
    version: str
    reason: str
    in_group: bool
    in_share: bool
    member: bool
    succeeded: bool
    failure: str
    granted_here: bool
    confirmed: bool
    overdue: bool
    is_new: bool
    machines: int


class ContactTimes(NamedTuple):
    """When a machine must have been heard from.

    Attributes:
        since: a request from this time on confirms an update, if it is also `soak` seconds after
            the machine's own update. None while the stage has not soaked.
        overdue_before: a machine that was last seen before this time has missed a check.
    """

    since: float | None
    soak: float
    overdue_before: float


def contact_times(rollout: Rollout, policy: Policy, now: float) -> ContactTimes:
    """Return the times by which a census judges the machines' last requests."""
    interval = policy.interval or DEFAULT_INTERVAL
    overdue_before = now - max(policy.silence_timeout, interval * 4 / 3)
    if ramp := rollout.plan.ramp:
        return ContactTimes(overdue_before, ramp.frame, overdue_before)
    soak = rollouts.current_stage(rollout).soak
    if soak and rollout.soaked_at is None:
        return ContactTimes(None, soak, overdue_before)
    soaked_at = rollout.soaked_at if soak else None
    return ContactTimes(max(soaked_at or 0, overdue_before), soak, overdue_before)


def of_group(rollout: Rollout, counts: Iterable[Count], failures: Iterable[Count] = ()) -> Census:
    """Count the machines that have or need a rollout's version.

    `failures` are the participants that have failed. Those that left have the state `gone`.
    """
    members = updated = failed = 0
    versions: Counter[str] = Counter()
    stuck: Counter[str] = Counter()
    reasons: Counter[str] = Counter()
    for count in counts:
        if count.state == State.GONE:
            continue
        versions[count.version] += count.machines
        if needs(rollout, count.version):
            reasons[count.reason] += count.machines
        if _has_version(rollout, count):
            members += count.machines
            updated += count.machines
        elif _must_move(rollout, count):
            members += count.machines
            if count.state in FAILURES:
                failed += count.machines
            if cause := _stuck_for(count):
                stuck[cause] += count.machines
    for count in failures:
        if _has_version(rollout, count):  # A clone of the machine that failed runs the version.
            updated -= count.machines
            failed += count.machines
        elif not _must_move(rollout, count):
            members += count.machines
            failed += count.machines
            stuck[_LOST] += count.machines
    return Census(
        members,
        updated,
        failed,
        bool(versions),
        stuck.total(),
        _commonest(stuck),
        reasons,
        versions,
    )


def of_stage(
    state: GroupState, rollout: Rollout, cohorts: Iterable[Cohort], unmatched: tuple[str, ...]
) -> Census:
    """Count the machines in a rollout's share that took the update, or still have to."""
    source = state.catalog.source(state.group.channel)
    updated: defaultdict[str, list[Cohort]] = defaultdict(list)
    # The other members of each variant, by the reason for which they are stuck, or by "".
    others: defaultdict[str, Counter[str]] = defaultdict(Counter)
    queued: Counter[str] = Counter()
    deferred: Counter[str] = Counter()
    waiting = set()
    for cohort in cohorts:
        variant = architecture.counted_as(cohort.variant)
        fits = architecture.has_build(state.catalog, source, rollout.version, variant)
        must_move = cohort.in_group and fits and _must_move(rollout, cohort)
        if must_move:
            waiting.add(variant)
        if _took_update(rollout, cohort):
            if cohort.in_share or cohort.member:
                updated[variant].append(cohort)
        elif must_move and cohort.in_share:
            others[variant][_stuck_for(cohort)] += cohort.machines
            if cohort.reason in QUEUED and not cohort.overdue:
                queued[variant] += cohort.machines
            elif cohort.state == State.DEFERRED:
                deferred[variant] += cohort.machines
        elif _was_member(rollout, cohort) and fits and not _has_moved_on(rollout, cohort):
            others[variant][_LOST] += cohort.machines
    evidence = {
        name: _evidence(updated[name], others[name], queued[name], deferred[name])
        for name in sorted({*updated, *others})
    }
    hopeless = [
        found
        for found in evidence.values()
        if found.members - found.stuck < rollouts.needed_of(rollout, found)
    ]
    return Census(
        members=sum(found.members for found in evidence.values()),
        updated=sum(found.updated for found in evidence.values()),
        stuck=sum(found.stuck for found in hopeless),
        stuck_reason=hopeless[0].stuck_reason if hopeless else "",
        evidence=evidence,
        waiting=frozenset(waiting),
        unmatched=unmatched,
        has_new_update=any(cohort.is_new for found in updated.values() for cohort in found),
    )


def _evidence(updated: list[Cohort], others: Counter[str], queued: int, deferred: int) -> Evidence:
    total = sum(cohort.machines for cohort in updated)
    stuck = Counter({cause: machines for cause, machines in others.items() if cause})
    return Evidence(
        members=total + others.total(),
        updated=total,
        confirmed=sum(cohort.machines for cohort in updated if cohort.confirmed),
        overdue=sum(cohort.machines for cohort in updated if cohort.overdue),
        queued=queued,
        deferred=deferred,
        lost=stuck[_LOST],
        stuck=stuck.total(),
        stuck_reason=_commonest(stuck),
    )


def _took_update(rollout: Rollout, cohort: Cohort) -> bool:
    # An update in an earlier rollout of the version counts, but says nothing about the way back.
    earlier = cohort.granted_here and not cohort.failure and not rollout.plan.downgrade
    return _has_version(rollout, cohort) and (cohort.succeeded or earlier)


def _was_member(rollout: Rollout, cohort: Cohort) -> bool:
    """Return whether the share waits for machines. If earlier updates count, so do their deaths."""
    earlier = cohort.in_share and cohort.granted_here and not rollout.plan.downgrade
    return cohort.member or (earlier and cohort.state == State.GONE)


def _has_moved_on(rollout: Rollout, cohort: Cohort) -> bool:
    """Return whether healthy machines have got past the update in another way."""
    healthy = cohort.state != State.GONE and (cohort.succeeded or not cohort.failure)
    return healthy and not needs(rollout, cohort.version)


def _has_version(rollout: Rollout, machines: Count | Cohort) -> bool:
    same = version_key(machines.version) == version_key(rollout.version)
    return same and machines.state != State.GONE


def _must_move(rollout: Rollout, machines: Count | Cohort) -> bool:
    exempt = machines.state == State.GONE or machines.reason in _EXEMPT
    return not exempt and needs(rollout, machines.version)


def _stuck_for(machines: Count | Cohort) -> str:
    return next((str(cause) for cause in (machines.state, machines.reason) if cause in STUCK), "")


def _commonest(causes: Counter[str]) -> str:
    return max(sorted(causes), key=causes.__getitem__, default="")
