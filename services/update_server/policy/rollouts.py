"""What operators, failures and time do to a rollout. Each function returns the new record."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace

from services.lib.text.plural import counted
from services.update_server.errors import ConflictError, InvalidError
from services.update_server.model import Group, Plan, Rollout, RolloutState, Stage
from services.update_server.policy import halts
from services.update_server.policy.catalog import Catalog, above

AUTOMATIC = "server"
"""The author of the rollouts that a group starts by itself."""

_DEFAULT_STOP_FAILURES = 3
_DEFAULT_STOP_PERCENT = 5
_MAX_TICK = 30
"""A longer time between two ticks is an outage, which is no part of a soak or a ramp."""
_EVERYONE = Stage(100, success_percent=0, soak=0)
_SERVING = (RolloutState.RUNNING, RolloutState.FINISHED)
_INHERITED = (
    *("granted", "succeeded", "failed", "rolled_back", "silent", "had_members", "retry_before"),
    *("brake_granted", "brake_failed", "brake_rolled_back", "resets", "failed_barriers"),
)
_CURRENT = (*_SERVING, RolloutState.PENDING, RolloutState.PAUSED, RolloutState.STOPPED)


@dataclass(frozen=True, slots=True)
class Census:
    """The machines within a rollout's share that have or need its version.

    Attributes:
        populated: whether the group has any machine at all.
        stuck: the members that time will not update, most of them for `stuck_reason`.
    """

    members: int
    updated: int
    failed: int = 0
    populated: bool = True
    stuck: int = 0
    stuck_reason: str = ""


def new(
    group: Group, version: str, plan: Plan, by: str, now: float, *, paused: bool = False
) -> Rollout:
    """Return a rollout at its start. The store assigns its ID."""
    state = RolloutState.PAUSED if paused else RolloutState.RUNNING
    return Rollout(
        0,
        group.app_id,
        group.id,
        version,
        plan,
        RolloutState.PENDING if group.policy.require_approval else state,
        created_at=now,
        created_by=by,
        halted_at=now if paused else None,
        stage_started_at=now,
        ticked_at=now,
        percent=_percent(plan, 0, 0),
    )


def require_version(catalog: Catalog, group: Group, version: str) -> None:
    """Raise `InvalidError` unless a group's machines may be given a version."""
    catalog.require(group.channel, version)
    if above(version, group.policy.max_version):
        raise InvalidError(
            f"{version} is above the highest version of group {group.id}, "
            f"{group.policy.max_version}",
            "raise or remove the group's highest version first",
        )


def version_to_follow(catalog: Catalog, group: Group) -> str | None:
    """Return the channel's version if a group that follows it has not acted on that version yet."""
    head = catalog.head(group.channel, group.policy.max_version)
    return head if group.policy.follow and head != group.followed else None


def follow(
    group: Group, previous: Rollout | None, version: str, now: float, earlier: Rollout | None = None
) -> Rollout:
    """Return the rollout that a group starts by itself.

    It inherits a plan and a pause from the `previous` rollout, the counts and the pause of an
    `earlier` rollout of the same version, and the version's stop or cancellation.
    """
    plan = group.policy.plan or (replace(previous.plan, downgrade=False) if previous else Plan())
    paused = previous is not None and previous.state is RolloutState.PAUSED
    paused = paused or (earlier is not None and earlier.was_paused)
    rollout = new(group, version, plan, AUTOMATIC, now, paused=paused)
    if earlier:
        rollout = replace(rollout, **{name: getattr(earlier, name) for name in _INHERITED})
    if (halt := group.halts.get(version)) is None:
        return rollout
    rollout = replace(rollout, note=halt.note, halted_at=halt.time)
    if halt.cancelled:
        return replace(rollout, state=RolloutState.CANCELLED, ended_at=now)
    if rollout.state is RolloutState.PENDING:
        return rollout
    return replace(rollout, state=RolloutState.STOPPED)


def supersede(rollout: Rollout, now: float) -> Rollout:
    """End a rollout because the group has a newer one. One that had ended keeps its state."""
    if rollout.state in (RolloutState.FINISHED, RolloutState.CANCELLED):
        return rollout
    paused = rollout.state is RolloutState.PAUSED
    return replace(rollout, state=RolloutState.SUPERSEDED, ended_at=now, was_paused=paused)


def remember(group: Group, rollout: Rollout, now: float, *, current: bool = True) -> Group:
    """Return a group that keeps a rollout's stop or cancellation.

    A rollout that is no longer `current` cannot stop, so its failures halt the version directly.
    """
    if rollout.state in (RolloutState.STOPPED, RolloutState.CANCELLED):
        return halts.add(group, rollout, rollout.note or excess(rollout), now)
    if rollout.state is RolloutState.PAUSED and rollout.note:
        return halts.add(group, rollout, rollout.note, now)
    note = "" if current else excess(rollout)
    return halts.add(group, rollout, note, now) if note else group


def approve(rollout: Rollout, by: str, now: float) -> Rollout:
    """Start a pending rollout. One that was created paused stays paused."""
    _require(rollout, "approved", [RolloutState.PENDING])
    if by == rollout.created_by:
        raise ConflictError(
            f"{by} created rollout {rollout.id} and cannot approve it", "ask a second person"
        )
    state = RolloutState.RUNNING if rollout.halted_at is None else RolloutState.PAUSED
    state = RolloutState.STOPPED if rollout.note else state
    return replace(rollout, state=state, approved_by=by, stage_started_at=now, ticked_at=now)


def pause(rollout: Rollout, now: float) -> Rollout:
    """Pause a rollout. A finished one can be paused too, because it still serves late machines."""
    _require(rollout, "paused", [*_SERVING, RolloutState.PAUSED])
    return replace(rollout, state=RolloutState.PAUSED, halted_at=now, ended_at=None)


def resume(rollout: Rollout, now: float) -> Rollout:
    """Continue a paused rollout, unless too many updates failed during the pause."""
    _require(rollout, "resumed", [RolloutState.PAUSED, *_SERVING])
    if rollout.state in _SERVING:
        return rollout
    if rollout.note:
        return replace(rollout, state=RolloutState.STOPPED, ticked_at=now, halted_at=now)
    return brake(replace(rollout, state=RolloutState.RUNNING, ticked_at=now), now)


def cancel(rollout: Rollout, now: float) -> Rollout:
    """End a rollout for good. Machines keep the version that they run."""
    _require(rollout, "cancelled", _CURRENT)
    return replace(rollout, state=RolloutState.CANCELLED, halted_at=now, ended_at=now)


def reset(rollout: Rollout, now: float, *, retry: bool) -> Rollout:
    """Count failures from zero, and continue a stopped rollout."""
    _require(rollout, "reset", [*_SERVING, RolloutState.PAUSED, RolloutState.STOPPED])
    stopped = rollout.state is RolloutState.STOPPED
    return replace(
        rollout,
        state=RolloutState.RUNNING if stopped else rollout.state,
        note="",
        ticked_at=now,
        # The updates that are under way can still fail, so they stay in the total.
        brake_granted=max(rollout.granted - rollout.succeeded - rollout.failed, 0),
        brake_failed=0,
        brake_rolled_back=0,
        resets=rollout.resets + 1,
        failed_barriers=(),
        retry_before=now if retry else rollout.retry_before,
    )


def advance(rollout: Rollout, now: float, expected: int | None = None) -> Rollout:
    """Go to the next stage, whether or not the current one has succeeded."""
    _require(rollout, "advanced", [RolloutState.RUNNING, RolloutState.PAUSED])
    if expected not in (None, rollout.stage):
        raise ConflictError(f"rollout {rollout.id} is in stage {rollout.stage + 1} by now")
    if is_last_stage(rollout):
        raise ConflictError(f"rollout {rollout.id} has no further stage")
    stage = rollout.stage + 1
    done = has_succeeded(rollout) and rollout.elapsed >= current_stage(rollout).soak
    return replace(
        rollout,
        stage=stage,
        percent=_percent(rollout.plan, stage, 0),
        stage_started_at=now,
        ticked_at=now,
        elapsed=0.0,
        members=0,
        updated=0,
        stuck=0,
        skipped=rollout.skipped if done else (*rollout.skipped, rollout.stage),
    )


def brake(rollout: Rollout, now: float) -> Rollout:
    """Stop a rollout whose failures exceed a threshold.

    A stopped or paused one only gets the note. The latter stays paused if an operator resets it.
    """
    if not (note := excess(rollout)):
        return rollout
    if rollout.state in _SERVING:
        return replace(rollout, state=RolloutState.STOPPED, note=note, halted_at=now, ended_at=None)
    at_rest = rollout.state in (RolloutState.STOPPED, RolloutState.PAUSED)
    return replace(rollout, note=note) if at_rest else rollout


def tick(
    rollout: Rollout, group: Group, census: Census, now: float, awake_since: float = 0.0
) -> Rollout:
    """Take a new count of the machines, let time pass, and go on if the stage is done.

    The time before `awake_since`, which is the end of the server's last outage, does not count.
    """
    passed = now - max(rollout.ticked_at, awake_since)
    passed = passed if 0 < passed <= _MAX_TICK else 0
    had_succeeded = has_succeeded(rollout)
    rollout = replace(
        rollout,
        members=census.members,
        updated=census.updated,
        had_members=rollout.had_members or census.members > 0,
        ticked_at=now,
    )
    if rollout.state is not RolloutState.RUNNING or group.paused_at is not None:
        return rollout
    if census.members - census.stuck < max(needed(rollout), 1):
        rollout = replace(rollout, stuck=census.stuck, stuck_reason=census.stuck_reason)
    else:
        rollout = replace(rollout, stuck=0, stuck_reason="")
    if rollout.plan.ramp and rollout.percent < 100:
        elapsed = rollout.elapsed + passed
        return replace(rollout, elapsed=elapsed, percent=_percent(rollout.plan, 0, elapsed))
    if not census.populated or rollout.updated < needed(rollout):
        return rollout
    if is_last_stage(rollout):
        if rollout.percent < 100 or census.updated + census.failed < census.members:
            return rollout
        if census.failed and not census.updated:
            return rollout
        return replace(rollout, state=RolloutState.FINISHED, ended_at=now)
    stage = current_stage(rollout)
    elapsed = min(rollout.elapsed + (passed if had_succeeded else 0), stage.soak)
    if elapsed < stage.soak or stage.confirm:
        return replace(rollout, elapsed=elapsed)
    return replace(advance(rollout, now), skipped=rollout.skipped)


def current_stage(rollout: Rollout) -> Stage:
    """Return the current stage. A plan without stages has one, which includes every machine."""
    return rollout.plan.stages[rollout.stage] if rollout.plan.stages else _EVERYONE


def is_last_stage(rollout: Rollout) -> bool:
    """Return whether no stage follows the current one."""
    return rollout.stage + 1 >= len(rollout.plan.stages)


def needed(rollout: Rollout) -> int:
    """Return how many machines must run the version for the current stage to succeed."""
    # A stage that has lost its machines, or whose canaries are missing, is not an empty one.
    members = max(rollout.members, rollout.had_members or not rollout.percent)
    return math.ceil(members * current_stage(rollout).success_percent / 100)


def has_succeeded(rollout: Rollout) -> bool:
    """Return whether the current stage has been counted, and had enough updated machines."""
    return rollout.ticked_at > rollout.stage_started_at and rollout.updated >= needed(rollout)


def _percent(plan: Plan, stage: int, elapsed: float) -> float:
    if plan.ramp:
        frames = elapsed // plan.ramp.frame + 1
        return min(round(100 * frames * plan.ramp.frame / plan.ramp.duration, 4), 100.0)
    return plan.stages[stage].percent if plan.stages else 100.0


def excess(rollout: Rollout) -> str:
    """Return how a rollout's failures exceed its thresholds, or "" if they do not."""
    plan, failed = rollout.plan, rollout.brake_failed
    total = max(rollout.brake_granted, failed)
    share = 100 * failed / total if total else 0
    summary = f"{failed} of {counted(total, 'update')} failed"
    if plan.stop_after_failures is None and plan.stop_above_percent is None:
        if rollout.brake_rolled_back:
            return f"{counted(rollout.brake_rolled_back, 'machine')} rolled back"
        if failed >= _DEFAULT_STOP_FAILURES and share > _DEFAULT_STOP_PERCENT:
            return f"{summary}, which is more than {_DEFAULT_STOP_PERCENT}%"
    elif plan.stop_after_failures is not None and failed >= plan.stop_after_failures:
        return summary
    elif plan.stop_above_percent is not None and share > plan.stop_above_percent:
        return f"{summary}, which is more than {plan.stop_above_percent:g}%"
    return ""


def _require(rollout: Rollout, done: str, states: Iterable[RolloutState]) -> None:
    if rollout.state in states:
        return
    hints = {
        RolloutState.STOPPED: "reset it to continue",
        RolloutState.PENDING: "a second person must approve it first",
        RolloutState.CANCELLED: "create a new rollout",
        RolloutState.SUPERSEDED: "the group has a newer rollout",
    }
    raise ConflictError(
        f"rollout {rollout.id} is {rollout.state} and cannot be {done}",
        hints.get(rollout.state, ""),
    )
