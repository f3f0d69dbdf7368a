"""Widen a rollout as time passes and machines update. No other module widens one automatically.

Each variant goes through the stages on its own. It leaves a stage when all of this holds:

1. Enough of its machines have updated.
2. The stage's soak time has passed since then.
3. The same number of machines have soaked.

A ramp's share grows with time, once one machine has soaked.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace

from services.lib.release import flavors
from services.update_server.model import (
    BarrierTrial,
    Evidence,
    Ramp,
    Rollout,
    RolloutState,
    VariantStage,
)
from services.update_server.policy import (
    architecture,
    evidence,
    holds,
    limits,
    obstacles,
    rollouts,
    stage_parts,
    stages,
)
from services.update_server.policy.evidence import Verdict
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.machine_counts import GroupCount, MachineCount, Snapshot
from services.update_server.policy.stage_parts import Part

MAX_TICK = 30
"""A longer time between two ticks is an outage, which is no part of a soak or a ramp."""


def tick(
    state: GroupState,
    rollout: Rollout,
    group_count: GroupCount,
    snapshot: Snapshot,
    now: float,
    since: float = 0.0,
) -> Rollout:
    """Take a new count, let time pass, and widen the rollout where the evidence allows it.

    Soaks and ramps advance by the time since the rollout's last tick. `since` is the earliest time
    from which the server has been watching the machines, and the time before it does not count.
    """
    seconds = now - max(rollout.ticked_at, since)
    if not 0 < seconds <= MAX_TICK:
        seconds = 0
    old = rollout
    machines = _by_variant(state, rollout, snapshot)
    rollout = _with_holds(replace(rollout, unmatched=snapshot.unmatched), machines)
    verdicts = {}
    for variant, stage_state in rollout.by_variant.items():
        # A snapshot that is not complete has only the failed machines, and allows no verdict.
        if snapshot.is_complete and stage_state.percent < 100 and variant in machines:
            verdicts[variant] = evidence.judge(rollout, stage_state, machines[variant], now)
    members = group_count.members
    updated = group_count.updated
    if rollout.percent < 100:  # The figures are then those of the share, not of the whole group.
        members = sum(verdict.evidence.members for verdict in verdicts.values())
        updated = sum(verdict.running for verdict in verdicts.values())
    if rollout.ended_at is None:  # A rollout that has ended keeps its last figures.
        had_members = rollout.had_members or members > 0
        rollout = replace(rollout, members=members, updated=updated, had_members=had_members)
    if state.may_widen(rollout) and not obstacles.suspension(state, rollout):
        rollout = _widen(state, rollout, snapshot, verdicts, now, seconds)
        if snapshot.is_complete:
            rollout = replace(rollout, barriers=_barriers(state, rollout, snapshot, now))
        rollout = _finish(rollout, group_count, now)
    else:
        # The rollout is paused or stopped, or the group must not give out the version. A stage's
        # `since` is when it began to wait for its machines, and that wait starts again afterwards.
        idle = {
            variant: replace(stage_state, since=None, substitutes=0)
            for variant, stage_state in rollout.by_variant.items()
        }
        rollout = replace(rollout, by_variant=idle)
    return _with_times(old, rollout, now)


def _with_times(old: Rollout, rollout: Rollout, now: float) -> Rollout:
    """Renew a rollout's times only if it has changed, so that an idle tick needs no write."""
    was = {variant: stages.of_variant(old, variant) for variant in rollout.by_variant}
    has_moved = any(
        (stage_state.percent, stage_state.elapsed) != (was[variant].percent, was[variant].elapsed)
        for variant, stage_state in rollout.by_variant.items()
    )
    if has_moved:
        rollout = replace(rollout, moved_at=now)
    is_recounted = (rollout.members, rollout.updated) != (old.members, old.updated)
    is_first_tick_of_stage = old.ticked_at <= old.stage_started_at
    if has_moved or is_recounted or is_first_tick_of_stage:
        rollout = replace(rollout, ticked_at=now)
    return rollout


def can_use(snapshot: Snapshot, rollout: Rollout) -> bool:
    """Return whether a count, which may be some seconds old, still applies to a rollout.

    It does not if the rollout has since been replaced or reset, has entered another stage, or has
    other barrier tests. The growth of a ramp is no change of stage.
    """

    def key(counted: Rollout) -> object:
        indexes = [stages.of_variant(counted, variant).stage for variant in rollout.by_variant]
        return counted.id, counted.stage, counted.resets, counted.barriers, indexes

    return key(snapshot.rollout) == key(rollout)


def _by_variant(
    state: GroupState, rollout: Rollout, snapshot: Snapshot
) -> dict[str, list[MachineCount]]:
    """Return the counted machines by variant, without those that the version is not for."""
    source = state.catalog.source(state.group.channel)
    by_variant = defaultdict(list)
    for count in snapshot.machines:
        # A machine whose flavor has no build may switch to another, so it is offered the version.
        is_flavor = count.variant in flavors.ALL
        if is_flavor or architecture.has_build(
            state.catalog, source, rollout.version, count.variant
        ):
            by_variant[count.variant].append(count)
    return dict(by_variant)


def _with_holds(rollout: Rollout, machines: dict[str, list[MachineCount]]) -> Rollout:
    """Give each variant a `stage_state` of its own, which says whether the variant is on hold.

    Machines can send any text as their architecture, so the number of variants is limited. Those
    that the rollout knows already come first: the ones in `by_variant`, and the `cleared` ones,
    which have left their first stage. New variants follow, by their number of machines.
    """
    sizes = {name: sum(count.machines for count in counts) for name, counts in machines.items()}
    largest_first = sorted(sizes, key=lambda name: (-sizes[name], name))
    variants = dict.fromkeys([*rollout.by_variant, *(rollout.cleared or ()), *largest_first])
    by_variant = {}
    for variant in list(variants)[: stages.MAX_VARIANTS]:
        hold, holds_reboots = holds.judge(rollout, variant, machines.get(variant, []))
        stage_state = stages.of_variant(rollout, variant)
        by_variant[variant] = replace(stage_state, hold=hold, holds_reboots=holds_reboots)
    return replace(rollout, by_variant=by_variant)


def _widen(
    state: GroupState,
    rollout: Rollout,
    snapshot: Snapshot,
    verdicts: dict[str, Verdict],
    now: float,
    seconds: float,
) -> Rollout:
    """Give each variant the free places of its verdict, and let its stage or ramp go on."""
    by_variant = dict(rollout.by_variant)
    for variant, verdict in verdicts.items():
        stage_state = by_variant[variant]
        stage_evidence = verdict.evidence
        # A *suspended* stage cannot pass, for example because the variant's files are missing. A
        # stage is *idle* if it is suspended, or if the group keeps its machines from updating, for
        # example by holding their reboots. The machines are then not to blame for the delay, so
        # the stage takes no substitutes, and its wait for the machines (`since`) starts again.
        is_suspended = _cannot_start(state, rollout, variant, verdicts)
        is_idle = is_suspended or obstacles.restriction(state, rollout, stage_state.percent)
        grants_at_count = stages.of_variant(snapshot.rollout, variant).grants
        stage_state = _with_free_places(stage_state, verdict, grants_at_count)
        if is_idle:
            stage_state = replace(stage_state, since=None, substitutes=0)
        else:
            stage_state = replace(stage_state, since=stage_state.since or now)
        # A stage is `stuck` while too many of its updated machines are silent or have rolled back.
        # The last stage needs no soaked machines, because no further stage follows it.
        may_go_on = not (is_suspended or stage_state.hold or stage_evidence.stuck)
        if may_go_on and stages.needs_soaked_machines(rollout.plan, stage_state):
            if not rollout.plan.ramp:
                stage_state = _soak(rollout, variant, stage_state, stage_evidence, seconds)
            elif not is_idle and not limits.window_wait(state.group.policy, now):
                stage_state = _climb(rollout.plan.ramp, stage_state, stage_evidence, seconds)
        by_variant[variant] = stage_state
    return _with_stages(rollout, by_variant, verdicts, now)


def _with_free_places(
    stage_state: VariantStage, verdict: Verdict, grants_at_count: int
) -> VariantStage:
    # The count may be some seconds old, and each grant since then has taken a place.
    granted_since_count = max(stage_state.grants - grants_at_count, 0)
    places = verdict.places  # None means that all machines of the share may update.
    if places:
        places = max(places - granted_since_count, 0)
    return replace(
        stage_state,
        places=places,
        substitutes=max(verdict.substitutes - granted_since_count, 0),
        retries=max(verdict.retries - granted_since_count, 0),
    )


def _with_stages(
    rollout: Rollout, by_variant: dict[str, VariantStage], verdicts: dict[str, Verdict], now: float
) -> Rollout:
    """Return a rollout with its variants' new stages, and with the evidence about them."""
    # The evidence of a variant that has just entered its next stage is out of date, and is dropped.
    current_evidence = {
        variant: verdict.evidence
        for variant, verdict in verdicts.items()
        if by_variant[variant].stage == rollout.by_variant[variant].stage
        and (verdict.evidence.members or verdict.substitutes)
    }
    stuck = [counts for counts in current_evidence.values() if counts.stuck]
    return replace(
        rollouts.with_variants(rollout, by_variant, now),
        evidence=current_evidence,
        stuck=sum(counts.stuck for counts in stuck),
        stuck_reason=stuck[0].stuck_reason if stuck else "",
        vacancies=tuple(
            sorted(v for v, stage_state in by_variant.items() if stage_state.substitutes)
        ),
    )


def _cannot_start(
    state: GroupState, rollout: Rollout, variant: str, verdicts: dict[str, Verdict]
) -> bool:
    """Return whether a variant's stage may neither take substitutes nor pass."""
    # `lacks_canaries` means that the plan names a canary that matches no machine of the group.
    if rollouts.lacks_canaries(rollout) or obstacles.missing_files(state, rollout, [variant]):
        return True
    if rollout.stage == 0 and not verdicts[variant].has_canaries:
        # This variant has no active canary, so an ordinary machine would be the first to update.
        # That must not happen in two cases:
        #
        # - Another variant has canaries. If all of them are x86-64, arm64 waits for their result.
        # - A newer rollout has replaced this one before any canary had updated. The canaries now
        #   take the newer release, so they will never test this one.
        others_have_canaries = any(verdict.has_canaries for verdict in verdicts.values())
        is_replaced = rollout.ended_at is not None
        canaries_have_left = is_replaced and not rollout.percent and not rollout.succeeded
        if others_have_canaries or canaries_have_left:
            return True
    source = state.catalog.source(state.group.channel)
    is_built = architecture.has_build(state.catalog, source, rollout.version, variant)
    # A flavor that the release lacks starts only after the other variants have reached 100 %.
    return not is_built and rollout.percent < 100


def _soak(
    rollout: Rollout,
    variant: str,
    stage_state: VariantStage,
    stage_evidence: Evidence,
    seconds: float,
) -> VariantStage:
    """Let the soak time run while enough machines have updated, and then enter the next stage."""
    if stage_evidence.updated < stage_evidence.needed:
        return stage_state
    stage = rollout.plan.stages[stage_state.stage]
    before = rollout.evidence.get(variant)
    # The seconds since the last tick count only if enough machines had updated at that tick too.
    if before and before.updated >= before.needed:
        stage_state = replace(stage_state, elapsed=min(stage_state.elapsed + seconds, stage.soak))
    # A stage with `confirm` needs an operator's confirmation. `rollout.stage` is the stage of the
    # variant that has come furthest. If that is a later one, the confirmation was given already.
    is_confirmed = not stage.confirm or rollout.stage > stage_state.stage
    if (
        stage_state.elapsed < stage.soak
        or stage_evidence.proofs < stage_evidence.needed
        or not is_confirmed
    ):
        return stage_state
    return stages.enter(rollout.plan, stage_state, stage_state.stage + 1)


def _climb(
    ramp: Ramp, stage_state: VariantStage, stage_evidence: Evidence, seconds: float
) -> VariantStage:
    """Let a ramp's share grow, if a machine has soaked and no machines are queuing.

    Machines queue, for example, for the group's limit on concurrent updates. If the share grew
    meanwhile, they would all update at once later.
    """
    if obstacles.backlog(stage_evidence) or not stage_evidence.proofs:
        return stage_state
    elapsed = stage_state.elapsed + seconds
    return replace(stage_state, elapsed=elapsed, percent=stages.ramp_percent(ramp, elapsed))


def _barriers(
    state: GroupState, rollout: Rollout, snapshot: Snapshot, now: float
) -> tuple[BarrierTrial, ...]:
    """Return the tests of update barriers, brought up to date with their testers' state.

    An *update barrier* is a release that cannot be skipped. One machine, the trial's `pilot`, goes
    through it first. The test has passed when that machine has soaked the rollout's version.
    The soak counts only since the server's clock last jumped (`steady_since`). If the machine could
    not install the update, has left the group or has given up, its test is dropped, so that another
    machine may try. The test of a machine that has rolled back or is missing stays.
    """
    testers = {count.barrier_tester: count for count in snapshot.machines if count.barrier_tester}
    soak = max(stages.longest_soak(rollout), stages.settings(rollout.plan, 0).soak)
    trials = []
    for trial in rollout.barriers:
        tester = testers.get(trial.pilot)
        if trial.passed:
            trials.append(trial)
        elif tester and tester.variant == trial.variant:
            part = stage_parts.part_of(rollout, tester, soak, waited=tester.age)
            is_passed = part is Part.SOAKED and now - state.steady_since >= soak
            # With one of these parts, the machine is not on its way through the barrier any more.
            has_given_up = part in (Part.EXPECTED, Part.SPARE, Part.UNABLE, Part.EXEMPT)
            if not has_given_up:
                trials.append(replace(trial, passed=is_passed, missing=part is Part.MISSING))
    return tuple(trials)


def _finish(rollout: Rollout, group_count: GroupCount, now: float) -> Rollout:
    """Finish a rollout at 100 % once all machines have tried, and enough have succeeded."""
    if rollout.state is not RolloutState.RUNNING or rollout.percent < 100 or holds.reasons(rollout):
        return rollout
    has_machines = bool(group_count.versions)
    all_tried = (
        not rollout.stuck
        and has_machines
        and group_count.updated + group_count.failed >= group_count.members
    )
    # A plan without stages has a `success_percent` of 0, but must not finish on failures alone.
    all_failed = (group_count.failed or rollout.failed) and not group_count.updated
    success_percent = stages.settings(rollout.plan, rollout.stage).success_percent
    # Suppose that the only machine that needed the version is deleted, and a pinned one remains.
    # With 0 of 0 updated, the rollout would finish. So a rollout that has ever had a member is
    # measured against at least one machine.
    expected = max(group_count.members, 1 if rollout.had_members else 0)
    is_enough = 100 * group_count.updated >= success_percent * expected
    if not all_tried or all_failed or not is_enough:
        return rollout
    return replace(rollout, state=RolloutState.FINISHED, ended_at=now, ticked_at=now)
