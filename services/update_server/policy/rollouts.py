"""What operators and rollbacks do to a rollout. Each function returns the new record.

Three things keep machines from getting the version after failures:

- Errors and silent machines put a variant on hold, which ends when the machines work again.
- Rollbacks stop the rollout until an operator resets it, and its `note` says why. The totals that
  decide this are the `brake_*` fields, which count from the last reset.
- A stop or a cancellation also halts the version in the group, which outlasts the rollout. So does
  a pause, once a newer rollout has replaced the paused one.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from services.update_server.errors import ConflictError, InvalidError
from services.update_server.model import (
    Evidence,
    Group,
    Plan,
    Rollout,
    RolloutState,
    VariantStage,
    version_key,
)
from services.update_server.policy import halts, stages, thresholds
from services.update_server.policy.catalog import Catalog, is_newer

SERVING = (RolloutState.RUNNING, RolloutState.FINISHED)
"""The states in which machines get the version."""
_CURRENT = (*SERVING, RolloutState.PENDING, RolloutState.PAUSED, RolloutState.STOPPED)


def new(
    group: Group, version: str, plan: Plan, by: str, now: float, *, paused: bool = False
) -> Rollout:
    """Return a rollout at its start. The store assigns its ID."""
    state = RolloutState.PAUSED if paused else RolloutState.RUNNING
    return Rollout(
        id=0,
        app_id=group.app_id,
        group_id=group.id,
        version=version,
        plan=plan,
        state=RolloutState.PENDING if group.policy.require_approval else state,
        created_at=now,
        created_by=by,
        halted_at=now if paused else None,
        stage_started_at=now,
        ticked_at=now,
        moved_at=now,
        percent=stages.first_percent(plan),
    )


def with_cohort(catalog: Catalog, group: Group, rollout: Rollout) -> Rollout:
    """Return a rollout that picks machines in the same order as the release repository does.

    The repository's signed metadata can also offer a release to a percentage of machines. Both
    order the machines by a hash of their ID and of a version, the `cohort`.
    """
    return replace(rollout, cohort=catalog.cohort(catalog.source(group.channel), rollout.version))


def require_version(catalog: Catalog, group: Group, version: str) -> None:
    """Raise `InvalidError` unless a group's machines may be given a version."""
    catalog.require(group.channel, version)
    if is_newer(version, group.policy.max_version):
        raise InvalidError(
            f"{version} is above the highest version of group {group.id}, "
            f"{group.policy.max_version}",
            "raise or remove the group's highest version first",
        )


def under_halt(group: Group, rollout: Rollout, now: float) -> Rollout:
    """Return a rollout that is stopped, cancelled or paused if its version is halted in the group.

    A rollout that waits for approval only gets the halt's note and time, by which `approve` acts.
    """
    halt = group.halts.get(rollout.version)
    if halt is None or rollout.state is RolloutState.CANCELLED:
        return rollout
    rollout = replace(rollout, note=halt.note, halted_at=halt.time, ended_at=None)
    if halt.cancelled:
        return replace(rollout, state=RolloutState.CANCELLED, ended_at=now)
    if rollout.state is RolloutState.PENDING:
        return rollout
    return replace(rollout, state=RolloutState.PAUSED if halt.paused else RolloutState.STOPPED)


def supersede(rollout: Rollout, now: float) -> Rollout:
    """End a rollout because the group has a newer one. A finished or cancelled one is unchanged."""
    if rollout.state in (RolloutState.FINISHED, RolloutState.CANCELLED):
        return rollout
    return replace(rollout, state=RolloutState.SUPERSEDED, ended_at=now, stalled_at=None)


def remember(group: Group, rollout: Rollout, now: float, *, current: bool = True) -> Group:
    """Return a group in which a rollout's version is halted, if the rollout calls for that.

    The version is halted in three cases:

    - The rollout is stopped or cancelled.
    - It is paused, and is being replaced (`current` is False), or machines have rolled it back.
    - A newer rollout has replaced it, and it has enough rollbacks for a stop.
      A replaced rollout never enters the stopped state, so its rollbacks are compared here.
    """
    if rollout.state in (RolloutState.STOPPED, RolloutState.CANCELLED):
        return halts.add(group, rollout, rollout.note or thresholds.excess(rollout), now)
    if rollout.state is RolloutState.PAUSED and (rollout.note or not current):
        return halts.add(group, rollout, rollout.note, now)
    note = "" if current else thresholds.excess(rollout)
    return halts.add(group, rollout, note, now) if note else group


def approve(rollout: Rollout, by: str, now: float) -> Rollout:
    """Start a pending rollout.

    If it was created paused, it stays paused. If it has a `note`, because its version was stopped
    before, it becomes stopped.
    """
    _require(rollout, "approved", [RolloutState.PENDING])
    if by == rollout.created_by:
        raise ConflictError(
            f"{by} created rollout {rollout.id} and cannot approve it", "ask a second person"
        )
    if rollout.note:
        state = RolloutState.STOPPED
    elif rollout.halted_at is not None:  # `new` sets this time for a rollout that starts paused.
        state = RolloutState.PAUSED
    else:
        state = RolloutState.RUNNING
    return replace(
        rollout, state=state, approved_by=by, stage_started_at=now, ticked_at=now, moved_at=now
    )


def pause(rollout: Rollout, now: float) -> Rollout:
    """Pause a rollout. A finished one can be paused too, because it still serves late machines."""
    _require(rollout, "paused", [*SERVING, RolloutState.PAUSED])
    return replace(rollout, state=RolloutState.PAUSED, halted_at=now, ended_at=None)


def resume(rollout: Rollout, now: float) -> Rollout:
    """Continue a paused rollout, unless machines rolled it back during the pause."""
    _require(rollout, "resumed", [RolloutState.PAUSED, *SERVING])
    if rollout.state in SERVING:
        return rollout
    if rollout.note:
        return replace(rollout, state=RolloutState.STOPPED, ticked_at=now, halted_at=now)
    return brake(replace(rollout, state=RolloutState.RUNNING, ticked_at=now, moved_at=now), now)


def cancel(rollout: Rollout, now: float) -> Rollout:
    """End a rollout for good. Machines keep the version that they run."""
    _require(rollout, "cancelled", [*_CURRENT, RolloutState.SUPERSEDED])
    return replace(rollout, state=RolloutState.CANCELLED, halted_at=now, ended_at=now)


def reset(rollout: Rollout, now: float, *, retry: bool) -> Rollout:
    """Count failures and missing machines from zero, and continue a stopped rollout.

    With `retry`, the machines that have failed so far may try the version again.
    """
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
        variants={
            name: replace(tally, failed=0, rolled_back=0)
            for name, tally in rollout.variants.items()
        },
        by_variant={
            name: replace(stage_state, hold="", holds_reboots=False)
            for name, stage_state in rollout.by_variant.items()
        },
        moved_at=now,
        retry_before=now if retry else rollout.retry_before,
    )


def advance(rollout: Rollout, now: float, expected: int | None = None) -> Rollout:
    """Go to the next stage, whether or not the current one has succeeded.

    Of the variants in the current stage, only the best tested ones go on: those that have passed
    it, or else those with an updated machine that still checks in, or else all.

    If the rollout is in its last stage already, the variants that stayed behind catch up, and
    machines no longer wait for another machine to test an update barrier, which is a release that
    cannot be skipped.

    Args:
        expected: the stage that the operator has seen. The rollout must still be in it.
    """
    _require(rollout, "advanced", [*SERVING, RolloutState.PAUSED, RolloutState.SUPERSEDED])
    if expected not in (None, rollout.stage):
        raise ConflictError(f"rollout {rollout.id} is in stage {rollout.stage + 1} by now")
    names = sorted({*rollout.by_variant, *rollout.variants, *(rollout.cleared or ())})
    by_variant = {variant: stages.of_variant(rollout, variant) for variant in names}
    rollout = replace(rollout, by_variant=by_variant, moved_at=now)
    if is_last_stage(rollout):
        return _waive(rollout)
    return _to_next_stage(rollout, now)


def _to_next_stage(rollout: Rollout, now: float) -> Rollout:
    by_variant = dict(rollout.by_variant)
    leading = [variant for variant in by_variant if by_variant[variant].stage == rollout.stage]
    updated = [variant for variant in leading if _has_live_update(rollout, variant)]
    passed = [variant for variant in leading if has_passed(rollout, variant)]
    tested = passed or updated
    stage = rollout.stage + 1
    moved = {
        name: stages.enter(rollout.plan, by_variant[name], stage) for name in tested or leading
    }
    return replace(
        _in_stage(rollout, stage, now),
        by_variant=by_variant | moved,
        evidence={
            name: evidence for name, evidence in rollout.evidence.items() if name not in moved
        },
        cleared=_cleared(rollout, tested),
        skipped=rollout.skipped if passed else (*rollout.skipped, rollout.stage),
    )


def _waive(rollout: Rollout) -> Rollout:
    """End all waits: let all variants catch up, and let machines pass untested update barriers.

    Setting `cleared` to None does both. No machine then waits for the test of a barrier, and a
    variant that is missing from `by_variant` is in the rollout's own stage.
    """
    behind = [
        name
        for name, stage_state in rollout.by_variant.items()
        if stage_state.percent < rollout.percent
    ]
    has_untested = rollout.cleared is not None and not all(t.passed for t in rollout.barriers)
    if not behind and not has_untested:
        raise ConflictError(f"rollout {rollout.id} has no further stage")
    ahead = {
        name: stage_state for name, stage_state in rollout.by_variant.items() if name not in behind
    }
    return replace(rollout, by_variant=ahead, cleared=None, evidence={}, stuck=0, stuck_reason="")


def _has_live_update(rollout: Rollout, variant: str) -> bool:
    """Return whether some machine of a variant has updated, and still checks in."""
    evidence = rollout.evidence.get(variant, Evidence())
    tally = rollout.variants.get(variant)
    # `evidence` is counted periodically, and may not have the first success yet. `tally` is always
    # current, but includes the machines that have gone missing since (`lost`). Of the updated
    # machines, `overdue` have missed their last check.
    succeeded = tally.succeeded - evidence.lost if tally else 0
    updated = max(evidence.updated, succeeded)
    return updated > evidence.overdue


def with_variants(rollout: Rollout, by_variant: dict[str, VariantStage], now: float) -> Rollout:
    """Return a rollout with its variants' new stages, and the furthest of them as its own."""
    widened = [
        variant
        for variant, stage_state in by_variant.items()
        if stage_state.percent > rollout.by_variant[variant].percent
    ]
    rollout = replace(rollout, by_variant=by_variant, cleared=_cleared(rollout, widened))
    for stage_state in by_variant.values():
        if stage_state.stage > rollout.stage:
            rollout = _in_stage(rollout, stage_state.stage, now)
        elif stage_state.stage == rollout.stage and stage_state.elapsed > rollout.elapsed:
            rollout = replace(rollout, elapsed=stage_state.elapsed, percent=stage_state.percent)
    return rollout


def _in_stage(rollout: Rollout, stage: int, now: float) -> Rollout:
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
        stuck_reason="",
    )


def _cleared(rollout: Rollout, widened: list[str]) -> tuple[str, ...] | None:
    """Return `rollout.cleared` with the variants whose share has just grown."""
    return tuple(sorted({*(rollout.cleared or ()), *widened})) if widened else rollout.cleared


def brake(rollout: Rollout, now: float) -> Rollout:
    """Stop a rollout whose rollbacks exceed a threshold.

    A rollout that is stopped or paused already keeps its state, and only gets the `note` with the
    reason. So a paused rollout is still paused after an operator has reset it.
    """
    if not (note := thresholds.excess(rollout)):
        return rollout
    if rollout.state in SERVING:
        return replace(rollout, state=RolloutState.STOPPED, note=note, halted_at=now, ended_at=None)
    at_rest = rollout.state in (RolloutState.STOPPED, RolloutState.PAUSED)
    return replace(rollout, note=note) if at_rest else rollout


def is_last_stage(rollout: Rollout) -> bool:
    """Return whether no stage follows the current one."""
    return rollout.stage + 1 >= len(rollout.plan.stages)


def lacks_canaries(rollout: Rollout) -> bool:
    """Return whether the first stage waits for a canary that the group does not have."""
    return bool(rollout.unmatched) and rollout.stage == 0 and not rollout.plan.downgrade


def has_passed(rollout: Rollout, variant: str) -> bool:
    """Return whether a variant had passed its stage at the last count.

    Enough updated machines, and at least one, must have checked in after the soak time
    (`confirmed`). `stuck` is set if more machines are missing or have rolled back than the stage
    tolerates.
    """
    evidence = rollout.evidence.get(variant)
    return (
        evidence is not None
        and not evidence.stuck
        and evidence.confirmed >= max(evidence.needed, 1)
    )


def _require(rollout: Rollout, done: str, states: Iterable[RolloutState]) -> None:
    """Raise ConflictError unless a rollout is in one of `states`. `done` is a verb: "paused"."""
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


def needs(rollout: Rollout, running: str) -> bool:
    """Return whether a rollout would change the version of a machine that runs `running`."""
    running_key = version_key(running)
    rollout_key = version_key(rollout.version)
    return running_key < rollout_key or (rollout.plan.downgrade and running_key > rollout_key)
