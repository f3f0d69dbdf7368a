"""What operators and failures do to a rollout. Each function returns the new record."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import replace

from services.lib.text.plural import counted
from services.update_server.errors import ConflictError, InvalidError
from services.update_server.model import (
    BarrierTrial,
    Evidence,
    Group,
    Plan,
    Ramp,
    Rollout,
    RolloutState,
    Stage,
)
from services.update_server.policy import halts
from services.update_server.policy.catalog import Catalog, above

AUTOMATIC = "server"
"""The author of the rollouts that a group starts by itself."""

_DEFAULT_STOP_FAILURES = 3
_DEFAULT_STOP_PERCENT = 5
_RAMP_MISSING_PERCENT = 10
"""A ramp stands still while more of a variant's updated machines are missing."""
_EVERYONE = Stage(100, success_percent=0, soak=0)
SERVING = (RolloutState.RUNNING, RolloutState.FINISHED)
_INHERITED = (
    *("granted", "succeeded", "failed", "rolled_back", "silent", "had_members", "retry_before"),
    *("brake_granted", "brake_failed", "brake_rolled_back", "resets", "failed_barriers"),
    "variants",
)
_PROGRESS = ("stage", "percent", "skipped", "pilots", "cleared", "barriers")
_CURRENT = (*SERVING, RolloutState.PENDING, RolloutState.PAUSED, RolloutState.STOPPED)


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
        percent=_first_percent(plan),
        was_paused=paused and group.policy.require_approval,
    )


def with_cohort(catalog: Catalog, group: Group, rollout: Rollout) -> Rollout:
    """Return a new rollout that selects machines in the same order as the signed percentage."""
    return replace(rollout, cohort=catalog.cohort(catalog.source(group.channel), rollout.version))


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

    It inherits a pause from the `previous` rollout, the progress and the pause of an
    `earlier` rollout of the same version, and the version's stop or cancellation.
    """
    paused = previous is not None and is_paused(previous)
    paused = paused or (earlier is not None and earlier.was_paused)
    rollout = new(group, version, group.next_plan, AUTOMATIC, now, paused=paused)
    if earlier:
        rollout = replace(rollout, **{name: getattr(earlier, name) for name in _INHERITED})
        rollout = _continued(group, rollout, earlier)
    return under_halt(group, rollout, now)


def _continued(group: Group, rollout: Rollout, earlier: Rollout) -> Rollout:
    """Give a rollout the plan that its version had. Only the soak of its stage starts again."""
    is_proven = rollout.version in group.proven and not rollout.plan.downgrade
    was_under_way = earlier.percent < 100 and earlier.plan.downgrade == rollout.plan.downgrade
    plan = replace(earlier.plan, downgrade=rollout.plan.downgrade)
    if is_proven or was_under_way:
        progress = {name: getattr(earlier, name) for name in _PROGRESS}
        if earlier.plan.downgrade and not plan.downgrade:
            plan = replace(plan, stop_after_failures=None, stop_above_percent=None)
        return replace(rollout, **progress, plan=plan, elapsed=earlier.elapsed if plan.ramp else 0)
    if rollout.percent < 100 or earlier.plan.downgrade or group.policy.plan:
        return rollout
    return replace(rollout, plan=plan, percent=_first_percent(plan))


def _first_percent(plan: Plan) -> float:
    return ramp_percent(plan.ramp, 0) if plan.ramp else (*plan.stages, _EVERYONE)[0].percent


def is_paused(rollout: Rollout) -> bool:
    """Return whether an operator's pause is in force, which a later rollout inherits."""
    return rollout.state is RolloutState.PAUSED or rollout.was_paused


def under_halt(group: Group, rollout: Rollout, now: float) -> Rollout:
    """Return a rollout that is stopped or cancelled if its version is halted in the group."""
    halt = group.halts.get(rollout.version)
    if halt is None or rollout.state is RolloutState.CANCELLED:
        return rollout
    rollout = replace(
        rollout, note=halt.note, halted_at=halt.time, ended_at=None, was_paused=is_paused(rollout)
    )
    if halt.cancelled:
        return replace(rollout, state=RolloutState.CANCELLED, ended_at=now)
    if rollout.state is RolloutState.PENDING:
        return rollout
    return replace(rollout, state=RolloutState.STOPPED)


def supersede(rollout: Rollout, now: float) -> Rollout:
    """End a rollout because the group has a newer one. One that had ended keeps its state."""
    if rollout.state in (RolloutState.FINISHED, RolloutState.CANCELLED):
        return rollout
    paused = is_paused(rollout)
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
    rollout = replace(rollout, was_paused=rollout.was_paused and state is RolloutState.STOPPED)
    return replace(rollout, state=state, approved_by=by, stage_started_at=now, ticked_at=now)


def pause(rollout: Rollout, now: float) -> Rollout:
    """Pause a rollout. A finished one can be paused too, because it still serves late machines."""
    _require(rollout, "paused", [*SERVING, RolloutState.PAUSED])
    return replace(rollout, state=RolloutState.PAUSED, halted_at=now, ended_at=None)


def resume(rollout: Rollout, now: float) -> Rollout:
    """Continue a paused rollout, unless too many updates failed during the pause."""
    _require(rollout, "resumed", [RolloutState.PAUSED, *SERVING])
    if rollout.state in SERVING:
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
    _require(rollout, "reset", [*SERVING, RolloutState.PAUSED, RolloutState.STOPPED])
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
        variants={name: replace(tally, failed=0) for name, tally in rollout.variants.items()},
        was_paused=False,
        retry_before=now if retry else rollout.retry_before,
    )


def advance(rollout: Rollout, now: float, expected: int | None = None) -> Rollout:
    """Go to the next stage, whether or not the current one has succeeded.

    After the last stage, this ends the wait for the pilots of late variants.
    """
    _require(rollout, "advanced", [*SERVING, RolloutState.PAUSED])
    if expected not in (None, rollout.stage):
        raise ConflictError(f"rollout {rollout.id} is in stage {rollout.stage + 1} by now")
    if is_last_stage(rollout):
        if untested_variants(rollout) or untested_barriers(rollout):
            return replace(rollout, cleared=None)
        raise ConflictError(f"rollout {rollout.id} has no further stage")
    stage = rollout.stage + 1
    done = is_confirmed(rollout)
    return replace(
        rollout,
        stage=stage,
        percent=rollout.plan.stages[stage].percent,
        stage_started_at=now,
        ticked_at=now,
        elapsed=0.0,
        members=0,
        updated=0,
        stuck=0,
        evidence={},
        soaked_at=None,
        vacancies=(),
        cleared=cleared_variants(rollout),
        skipped=rollout.skipped if done else (*rollout.skipped, rollout.stage),
    )


def brake(rollout: Rollout, now: float) -> Rollout:
    """Stop a rollout whose failures exceed a threshold.

    A stopped or paused one only gets the note. The latter stays paused if an operator resets it.
    """
    if not (note := excess(rollout)):
        return rollout
    if rollout.state in SERVING:
        return replace(rollout, state=RolloutState.STOPPED, note=note, halted_at=now, ended_at=None)
    at_rest = rollout.state in (RolloutState.STOPPED, RolloutState.PAUSED)
    return replace(rollout, note=note) if at_rest else rollout


def current_stage(rollout: Rollout) -> Stage:
    """Return the current stage. A plan without stages has one, which includes every machine."""
    return rollout.plan.stages[rollout.stage] if rollout.plan.stages else _EVERYONE


def is_last_stage(rollout: Rollout) -> bool:
    """Return whether no stage follows the current one."""
    return rollout.stage + 1 >= len(rollout.plan.stages)


def needed(rollout: Rollout) -> int:
    """Return how many machines must run the version for the current stage to succeed."""
    if rollout.evidence:
        return sum(needed_of(rollout, found) for found in rollout.evidence.values())
    # A stage that has lost its machines, or whose canaries are missing, is not an empty one.
    members = max(rollout.members, rollout.had_members or not rollout.percent)
    return math.ceil(members * current_stage(rollout).success_percent / 100)


def needed_of(rollout: Rollout, evidence: Evidence) -> int:
    """Return how many machines of one variant the current stage needs, which is at least one."""
    return max(math.ceil(evidence.members * current_stage(rollout).success_percent / 100), 1)


def lacks_canaries(rollout: Rollout) -> bool:
    """Return whether the first stage waits for a canary that the group does not have."""
    return bool(rollout.unmatched) and rollout.stage == 0 and not rollout.plan.downgrade


def has_succeeded(rollout: Rollout) -> bool:
    """Return whether the current stage has machines, and enough of each variant have updated."""
    if not rollout.evidence or lacks_canaries(rollout):
        return False
    return all(found.updated >= needed_of(rollout, found) for found in rollout.evidence.values())


def confirms(rollout: Rollout, evidence: Evidence) -> bool:
    """Return whether enough updated machines of one variant were heard from again."""
    if rollout.plan.ramp:
        missing = evidence.overdue + evidence.lost
        if 100 * missing > _RAMP_MISSING_PERCENT * (evidence.updated + evidence.lost):
            return False
    return evidence.confirmed >= needed_of(rollout, evidence)


def is_confirmed(rollout: Rollout) -> bool:
    """Return whether the evidence allows the rollout to widen."""
    confirmed = all(confirms(rollout, found) for found in rollout.evidence.values())
    return confirmed and has_succeeded(rollout)


def cleared_variants(rollout: Rollout) -> tuple[str, ...] | None:
    """Return `Rollout.cleared` for a rollout that widens. Later variants need a pilot's soak."""
    if rollout.cleared is not None:
        return rollout.cleared
    evidence = sorted(rollout.evidence.items())
    if any(found.updated or found.lost for _, found in evidence):
        confirmed = tuple(name for name, found in evidence if found.confirmed)
        return confirmed or tuple(name for name, found in evidence if found.updated > found.overdue)
    # The last census may be older than the first success.
    updated = tuple(sorted(name for name, tally in rollout.variants.items() if tally.succeeded))
    # An operator who advances before any machine has updated does not want to wait for one.
    return updated if updated or rollout.updated else None


def untested_barriers(rollout: Rollout) -> list[BarrierTrial]:
    """Return the barriers that wait for their pilot, because the rollout widened without them."""
    if rollout.cleared is None:
        return []
    return [trial for trial in rollout.barriers if not trial.passed]


def untested_variants(rollout: Rollout) -> list[str]:
    """Return the variants that wait for their pilot, because the rollout widened without them."""
    if rollout.cleared is None:
        return []
    return [variant for variant in rollout.pilots if variant not in rollout.cleared]


def failing_variants(rollout: Rollout) -> list[str]:
    """Return the variants that have only failures, which the successes of the others would hide."""
    if not rollout.succeeded or rollout.plan.stop_above_percent == 100:
        return []
    return [variant for variant, tally in rollout.variants.items() if tally.has_only_failed]


def ramp_percent(ramp: Ramp, elapsed: float) -> float:
    """Return the share that a ramp has reached after running for `elapsed` seconds."""
    frames = elapsed // ramp.frame + 1
    return min(round(100 * frames * ramp.frame / ramp.duration, 4), 100.0)


def excess(rollout: Rollout) -> str:
    """Return how a rollout's failures exceed its thresholds, or "" if they do not."""
    plan = rollout.plan
    has_default_rules = plan.stop_after_failures is None and plan.stop_above_percent is None
    if has_default_rules and rollout.brake_rolled_back:
        return f"{counted(rollout.brake_rolled_back, 'machine')} rolled back"
    notes = [_excess(plan, rollout.brake_failed, rollout.brake_granted, "update")]
    for variant, tally in rollout.variants.items():
        if tally.failed >= _DEFAULT_STOP_FAILURES:
            notes.append(_excess(plan, tally.failed, tally.granted, f"{variant} update"))
    return next(filter(None, notes), "")


def _excess(plan: Plan, failed: int, granted: int, noun: str) -> str:
    total = max(granted, failed)
    share = 100 * failed / total if total else 0
    summary = f"{failed} of {counted(total, noun)} failed"
    if plan.stop_after_failures is None and plan.stop_above_percent is None:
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
