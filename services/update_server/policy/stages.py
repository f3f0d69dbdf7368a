"""Which machines a rollout's stage lets update.

The *share* is the percentage of the machines that a stage is meant for. A *variant* is a kind of
machine, such as arm64, and each goes through the stages by itself.

A variant's stage has as many places as the share has machines of that variant, and at least one.

1. The machines of the share, and the named canaries, take the places first.
2. If one of them does not update, its place goes to a substitute: any other machine that asks.
3. A machine keeps its place while it updates. After an error, it needs a free place to try again.

The module `widening` counts the free places. Each grant takes a place under the group's lock.
"""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import (
    UNDER_WAY,
    MachineRecord,
    Participant,
    Plan,
    Ramp,
    Rollout,
    Stage,
    State,
    VariantStage,
)
from services.update_server.policy import architecture, shares

MAX_VARIANTS = 32
"""The most variants that a rollout tracks. Machines can send any text as their architecture."""
_EVERYONE = Stage(100, success_percent=0, soak=0)


def settings(plan: Plan, index: int) -> Stage:
    """Return a stage of a plan. A ramp counts as one stage, whose soak time is one of its steps."""
    if plan.ramp:
        return replace(_EVERYONE, soak=plan.ramp.frame)
    return plan.stages[index] if plan.stages else _EVERYONE


def first_percent(plan: Plan) -> float:
    """Return the share with which a plan starts."""
    return ramp_percent(plan.ramp, 0) if plan.ramp else settings(plan, 0).percent


def ramp_percent(ramp: Ramp, elapsed: float) -> float:
    """Return the share that a ramp has reached after running for `elapsed` seconds."""
    frames = elapsed // ramp.frame + 1
    return min(round(100 * frames * ramp.frame / ramp.duration, 4), 100.0)


def of_variant(rollout: Rollout, variant: str) -> VariantStage:
    """Return how far a variant has come, even if the rollout has no state for it yet.

    Suppose that the first arm64 machine appears when the other variants are at 50 %. arm64 then
    starts in the first stage, with a place for one substitute, so that a machine can try the
    version at once. Beyond `MAX_VARIANTS`, a new variant gets no such place.

    A variant without a state does not start afresh if `cleared` is None or lists that variant. It
    is then in the rollout's own stage, which is that of the variant that has come furthest.
    """
    if variant in rollout.by_variant:
        return rollout.by_variant[variant]
    if rollout.cleared is None or variant in rollout.cleared:
        elapsed = rollout.elapsed if rollout.plan.ramp else 0
        return VariantStage(rollout.stage, rollout.percent, elapsed)
    is_tracked = len(rollout.by_variant) < MAX_VARIANTS
    return VariantStage(percent=first_percent(rollout.plan), substitutes=int(is_tracked))


def of_machine(rollout: Rollout, machine: MachineRecord) -> VariantStage:
    """Return how far a machine's variant has come."""
    return of_variant(rollout, architecture.counted_as(machine.variant))


def needs_soaked_machines(plan: Plan, stage_state: VariantStage) -> bool:
    """Return whether a variant has a further stage ahead, or its ramp is below 100 %."""
    return stage_state.percent < 100 if plan.ramp else stage_state.stage + 1 < len(plan.stages)


def enter(plan: Plan, stage_state: VariantStage, index: int) -> VariantStage:
    """Return a variant at the start of a stage, whose places have yet to be counted."""
    return replace(
        stage_state,
        stage=index,
        percent=plan.stages[index].percent,
        elapsed=0.0,
        since=None,
        # If the places were limited, none is free until the next count.
        places=None if stage_state.places is None else 0,
        substitutes=0,
        retries=0,
    )


def longest_soak(rollout: Rollout) -> float:
    """Return the longest soak of the stages that a rollout has passed."""
    if rollout.plan.ramp:
        return rollout.plan.ramp.frame
    return max((stage.soak for stage in rollout.plan.stages[: rollout.stage]), default=0)


def end_of_soak(rollout: Rollout, machine: MachineRecord) -> float | None:
    """Return when a machine that runs the version will have soaked, if its stage needs that."""
    stage_state = of_machine(rollout, machine)
    if machine.updated_at is None or not needs_soaked_machines(rollout.plan, stage_state):
        return None
    return machine.updated_at + settings(rollout.plan, stage_state.stage).soak


def admits(rollout: Rollout, machine: MachineRecord, record: Participant | None) -> bool:
    """Return whether the stage of a machine's variant has a place for it."""
    stage_state = of_machine(rollout, machine)
    if stage_state.percent >= 100 or _has_place(rollout, machine, record):
        return True
    if shares.is_canary(rollout, machine):
        return True
    in_share = shares.includes(stage_state.percent, machine.id, rollout.cohort or rollout.version)
    is_last_stage = not needs_soaked_machines(rollout.plan, stage_state)
    whole_share_may_update = stage_state.places is None or is_last_stage
    if in_share and whole_share_may_update:
        return True
    if record:  # The machine has tried before (rule 3).
        return stage_state.retries > 0
    if in_share and stage_state.places:
        return True
    # While the machines of a new group register, the share looks empty, although its own machines
    # may yet arrive. So in the first stage, no machine is a substitute at its very first request.
    has_asked_before = machine.first_seen < machine.last_seen
    is_past_first_stage = rollout.cleared is not None
    may_substitute = has_asked_before or is_past_first_stage
    return may_substitute and stage_state.substitutes > 0


def _has_place(rollout: Rollout, machine: MachineRecord, record: Participant | None) -> bool:
    """Return whether a machine is already updating under this rollout.

    `rollout start` deletes the version's records. So a machine that has a grant but no record got
    the grant from an earlier rollout of the same version. It has no place, because the new plan may
    cover fewer machines.
    """
    is_granted = (machine.granted_by, machine.granted_for) == (rollout.group_id, rollout.version)
    if record is None or not is_granted:
        return False
    # A machine that has completed a barrier keeps its place for the update that follows.
    has_passed_barrier = machine.state is State.COMPLETE and machine.target != rollout.version
    return machine.state in UNDER_WAY or has_passed_barrier


def take_place(rollout: Rollout, machine: MachineRecord, record: Participant | None) -> Rollout:
    """Return a rollout after its grant to a machine."""
    if _has_place(rollout, machine, record):
        return rollout
    stage_state = of_machine(rollout, machine)
    if record:
        stage_state = replace(stage_state, retries=max(stage_state.retries - 1, 0))
    else:
        # A first grant lowers both `places` and `substitutes`, whether or not the machine is in the
        # share. A `places` of None (no limit) or 0 stays as it is.
        places = stage_state.places
        if places:
            places -= 1
        stage_state = replace(
            stage_state, places=places, substitutes=max(stage_state.substitutes - 1, 0)
        )
    return _with_stage(rollout, machine, replace(stage_state, grants=stage_state.grants + 1))


def end_retry(rollout: Rollout, machine: MachineRecord) -> Rollout:
    """Free the place of a machine whose retry has failed too."""
    stage_state = of_machine(rollout, machine)
    return _with_stage(rollout, machine, replace(stage_state, retries=max(stage_state.retries, 1)))


def _with_stage(rollout: Rollout, machine: MachineRecord, stage_state: VariantStage) -> Rollout:
    """Store the state of a machine's variant. At 100 %, there are no places to count."""
    by_variant = rollout.by_variant | {architecture.counted_as(machine.variant): stage_state}
    is_counted = stage_state.percent < 100 and len(by_variant) <= MAX_VARIANTS
    return replace(rollout, by_variant=by_variant) if is_counted else rollout
