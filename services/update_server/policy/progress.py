"""Counting a rollout's machines, and saying what it waits for and how long it will take."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from services.lib.cli.durations import format_age
from services.lib.text.plural import counted
from services.update_server.model import (
    FAILURES,
    Progress,
    Reason,
    Rollout,
    RolloutState,
    State,
    version_key,
)
from services.update_server.policy import halts, limits, rollouts
from services.update_server.policy.decision import DEFAULT_INTERVAL, GroupState, needs
from services.update_server.policy.rollouts import Census

_EXEMPT = (Reason.OEM, Reason.PINNED, Reason.ARCHITECTURE)
_LOST = "lost"
_STUCK = {
    _LOST: "left the group or the stage, or went missing, before a successful update",
    Reason.ROLLED_BACK: "rolled back",
    Reason.NOT_SIGNED: "cannot take the version, which is not signed for the machine's channel",
    Reason.FLOOR: "cannot get the update barrier that the version requires",
    Reason.SIGNED_PERCENT: "cannot take a version that is signed for only a share of machines",
}
"""The reasons to wait that time does not end."""


class Count(NamedTuple):
    """The number of machines with one state, version and reason."""

    state: str
    version: str
    reason: str
    machines: int


class Record(NamedTuple):
    """The number of a rollout's participants with one result, and with one row in the counts.

    Attributes:
        state: the machines' state, or None if the counts do not include them.
    """

    succeeded: bool
    failure: str
    state: str | None
    version: str | None
    reason: str | None
    machines: int


def census(
    rollout: Rollout,
    counts: Iterable[Count],
    records: Iterable[Record] = (),
    *,
    populated: bool = True,
) -> Census:
    """Count the machines that have or need a rollout's version.

    `records` adds the participants that have dropped out of `counts`, with their last result.
    """
    members = updated = failed = 0
    stuck: Counter[str] = Counter()
    for state, version, reason, machines in counts:
        if _is_member(rollout, state, version, reason):
            members += machines
            if _has_version(rollout, version):
                updated += machines
            else:
                failed += machines if state in FAILURES else 0
                cause = Reason.ROLLED_BACK if state == State.ROLLED_BACK else reason
                stuck[cause] += machines if cause in _STUCK else 0
    for each in records:
        has_failed = bool(each.failure) and not each.succeeded
        if not _is_member(rollout, each.state, each.version or "", each.reason or ""):
            members += each.machines
            if each.succeeded:
                updated += each.machines
            if has_failed:
                failed += each.machines
            if not each.succeeded:
                stuck[_LOST] += each.machines
        elif has_failed and _has_version(rollout, each.version or ""):
            # A clone of the machine that failed runs the version.
            updated, failed = updated - each.machines, failed + each.machines
    reason = str(max(sorted(+stuck), key=stuck.__getitem__)) if stuck.total() else ""
    return Census(members, updated, failed, populated, stuck.total(), reason)


def _has_version(rollout: Rollout, version: str) -> bool:
    return version_key(version) == version_key(rollout.version)


def _is_member(rollout: Rollout, state: str | None, version: str, reason: str) -> bool:
    if state in (None, State.GONE):
        return False
    return _has_version(rollout, version) or (needs(rollout, version) and reason not in _EXEMPT)


def describe(state: GroupState, rollout: Rollout, whole: Census, now: float) -> Progress:
    """Return the progress of a rollout. `whole` counts the entire group."""
    blocked = _blocked(state, rollout, whole)
    seconds = None if blocked else _seconds_left(state, rollout, whole, now)
    if rollout.state is RolloutState.FINISHED:
        seconds = 0.0
    status = blocked or _activity(state, rollout, whole, now)
    return Progress(whole.members, whole.updated, rollouts.needed(rollout), status, seconds)


def _blocked(state: GroupState, rollout: Rollout, whole: Census) -> str | None:
    """Return why time alone will not move the rollout on, or None."""
    group, catalog, stage = state.group, state.catalog, rollouts.current_stage(rollout)
    if rollout.state is RolloutState.PAUSED and rollout.note:
        return f"paused, and cannot continue without a reset: {rollout.note}"
    if rollout.state is not RolloutState.RUNNING:
        return {
            RolloutState.PENDING: "waiting for approval by a second person",
            RolloutState.STOPPED: f"stopped: {rollout.note}",
            RolloutState.SUPERSEDED: "superseded by a newer rollout",
        }.get(rollout.state, rollout.state.value)
    if group.paused_at is not None:
        return "updates are paused for the group"
    source = catalog.source(group.channel)
    if wait := catalog.refusal(source, rollout.version):
        return wait.text
    if catalog.application.problem:
        return f"the release repository cannot be used: {catalog.application.problem}"
    if group.policy.max_version and version_key(rollout.version) > version_key(
        group.policy.max_version
    ):
        return f"{rollout.version} is above the group's highest version"
    if wait := halts.wait(group, rollout.version, rollout.version):
        return wait.text
    if not whole.members and not rollout.had_members:
        return "waiting for the group's first machine"
    if group.policy.percent < rollout.percent:
        return f"the group limits updates to {group.policy.percent:g}% of machines"
    if (signed := catalog.offer(source, rollout.version).percent) < rollout.percent:
        return f"{rollout.version} is signed for only {signed}% of machines"
    if group.policy.hold_reboots:
        return "machines download, and the group holds their reboots"
    too_few = not whole.updated or 100 * whole.updated < stage.success_percent * whole.members
    if too_few and whole.failed and whole.updated + whole.failed >= whole.members:
        return f"too few updates succeeded: {counted(whole.failed, 'machine')} failed"
    if not _is_counted(rollout):
        return None
    if rollout.updated < max(rollouts.needed(rollout), rollout.stuck > 0):
        return _stuck(rollout)
    if rollouts.is_last_stage(rollout):
        return f"the plan ends at {stage.percent:g}% of machines" if stage.percent < 100 else None
    if stage.confirm and rollout.elapsed >= stage.soak:
        return f"stage {rollout.stage + 1} has succeeded, and waits for an operator to advance it"
    return None


def _stuck(rollout: Rollout) -> str | None:
    """Return why the current stage cannot get enough updated machines, or None."""
    stage = f"stage {rollout.stage + 1}" if rollout.plan.stages else "the rollout"
    if not rollout.members and rollout.had_members:
        return f"{stage} has lost all its machines, and waits for them or for an operator"
    if not rollout.members:
        return None if rollout.percent else "no machine of the group is among the canaries"
    if not rollout.stuck:
        return None
    machines = counted(rollout.members, "machine")
    return f"{stage} cannot succeed: {rollout.stuck} of {machines} {_STUCK[rollout.stuck_reason]}"


def _is_counted(rollout: Rollout) -> bool:
    return rollout.ticked_at > rollout.stage_started_at


def _activity(state: GroupState, rollout: Rollout, whole: Census, now: float) -> str:
    if closed := limits.window_wait(state.group.policy, now):
        return closed.text
    if rollout.plan.ramp and rollout.percent < 100:
        return f"the ramp has reached {rollout.percent:g}% of machines"
    if rollout.percent >= 100:
        return f"{whole.updated} of {counted(whole.members, 'machine')} updated"
    stage = f"stage {rollout.stage + 1} of {len(rollout.plan.stages)}"
    needed = rollouts.needed(rollout)
    if not _is_counted(rollout):
        return f"{stage} has started"
    if rollout.updated < needed:
        members = counted(rollout.members, "machine")
        return f"{stage}: {rollout.updated} of {members} updated, {needed} needed"
    left = format_age(rollouts.current_stage(rollout).soak - rollout.elapsed, prose=True)
    outcome = "has succeeded" if rollout.members else "has no machines"
    return f"{stage} {outcome}, and soaks for another {left}"


def _seconds_left(state: GroupState, rollout: Rollout, whole: Census, now: float) -> float:
    """Add the soaks to the time for the updates, at the pace seen so far or set by the limits."""
    policy, plan = state.group.policy, rollout.plan
    interval = policy.interval or DEFAULT_INTERVAL
    if plan.ramp and rollout.percent < 100:
        fixed, updating = plan.ramp.duration - rollout.elapsed, 0.0
    else:
        soaks = [stage.soak for stage in plan.stages[rollout.stage : -1]]
        fixed = sum(soaks) - (rollout.elapsed if soaks else 0)
        earlier = plan.stages[rollout.stage - 1].percent if rollout.stage else 0
        before = rollout.members * earlier / rollout.percent if earlier else 0
        goal = rollouts.needed(rollout) if soaks else rollout.members
        done = min((rollout.updated - before) / (goal - before), 1) if goal > before else 1
        spent = max(now - rollout.stage_started_at - rollout.elapsed, 0)
        per_stage = spent / done if done > 0 and rollout.members else interval
        later = float(len(soaks))
        if soaks and rollout.percent and (policy.max_concurrent or policy.max_per_zone):
            # With a fixed number of slots, a stage takes longer the more machines it has.
            later = (plan.stages[-1].percent - rollout.percent) / (rollout.percent - earlier)
        updating = per_stage * (1 - max(done, 0) + later)
    if policy.max_per_period:
        periods = (whole.members - whole.updated - 1) // policy.max_per_period
        updating = max(updating, periods * policy.period - fixed)
    closed = limits.window_wait(policy, now)
    return max(fixed + updating, 0) + (closed.until - now if closed and closed.until else 0)
