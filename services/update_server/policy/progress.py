"""Describe a rollout for its operator: what it waits for, how to go on, and how long it will take.

The status is the first of these that applies:

1. The rollout is not running, as in "paused" or "finished".
2. It is blocked, so time alone will not move it on. The hint then names a remedy.
3. It goes on by itself, as in "stage 1 of 3: 4 of 10 machines updated, 9 needed".

The time left is estimated only in the last case, and only if it depends on no operator or window.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from services.lib.cli.durations import format_age
from services.lib.text.plural import counted
from services.update_server.model import (
    FAILURES,
    AwaitedMachine,
    EarlierRollout,
    Progress,
    Reason,
    Rollout,
    RolloutState,
    State,
)
from services.update_server.model.settings import DEFAULT_INTERVAL
from services.update_server.policy import holds, limits, obstacles, rollouts, stages
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.machine_counts import DAY, GroupCount, is_enough
from services.update_server.policy.obstacles import Obstacle
from services.update_server.policy.waits import moment, names_of

MAX_NAMED = 5
"""The most machines that a rollout's progress names."""
_LEFT_OUT = {
    Reason.ARCHITECTURE: "the release has no build for the architecture of {machines}",
    Reason.REPOSITORY: "the repository could not serve {machines} at the last check",
    Reason.FLOOR: "{machines} cannot get the release's update barrier",
    Reason.NOT_SIGNED: "the release is not signed for the channel of {machines}",
}


def describe(
    state: GroupState,
    rollout: Rollout,
    group_count: GroupCount,
    awaited: Sequence[AwaitedMachine],
    now: float,
) -> Progress:
    """Return a rollout's progress. `awaited` are some of the machines that it waits for."""
    names = names_of(awaited[:MAX_NAMED], len(awaited))
    blocked = _at_rest(state, rollout) or blocker(state, rollout, group_count, names)
    # If all awaited machines have failed, the status is the usual one, but it comes with a hint,
    # and without an estimate.
    if not blocked and awaited and all(machine.state in FAILURES for machine in awaited):
        blocked = Obstacle(_activity(state, rollout, group_count, now), _look_at(names))
    text, hint = blocked or (_activity(state, rollout, group_count, now), "")
    seconds_left = None
    if rollout.state is RolloutState.FINISHED:
        seconds_left = 0.0
    elif not blocked and _is_predictable(state, rollout, group_count, now):
        seconds_left = _seconds_left(state, rollout, group_count, now)
    elif not blocked:
        needs_a_look = rollout.stalled_at and names
        hint = _look_at(names) if needs_a_look else "the rollout goes on by itself"
    if rollout.moved_at and stands_still(rollout, group_count, now):
        causes = _standstill_causes(rollout, group_count, names, is_blocked=bool(blocked))
        text = "; ".join((f"no progress since {moment(rollout.moved_at)}: {text}", *causes))
    is_current = state.group.rollout_id == rollout.id
    warnings = _warnings(state, rollout, group_count, names) if is_current else ()
    alarms = [alarm.text for alarm in state.group.alarms] if is_current else []
    is_blocked = blocked and rollout.state is RolloutState.RUNNING
    return Progress(
        total=group_count.members,
        done=group_count.updated,
        needed=_needed(rollout),
        status="; ".join((text, *alarms)),
        seconds_left=seconds_left,
        hint=hint,
        warnings=tuple(
            f"{problem}; {remedy}" for problem, remedy in warnings if problem not in text
        ),
        machines=tuple(awaited[:MAX_NAMED]),
        earlier=tuple(_going_on(state, group_count)) if is_current else (),
        blocked_since=(rollout.moved_at or rollout.stage_started_at) if is_blocked else None,
    )


def stands_still(rollout: Rollout, group_count: GroupCount, now: float) -> bool:
    """Return whether a running rollout has stalled, or has waited a day for machines to reboot."""
    seconds_unmoved = now - (rollout.moved_at or now)
    is_put_off = group_count.reasons[Reason.MACHINE] and seconds_unmoved >= DAY
    is_stalled = rollout.stalled_at and rollout.stalled_at >= (rollout.moved_at or 0)
    return rollout.state is RolloutState.RUNNING and bool(is_stalled or is_put_off)


def _standstill_causes(
    rollout: Rollout, group_count: GroupCount, names: str, *, is_blocked: bool
) -> list[str]:
    causes = [] if is_blocked else list(_causes(group_count))
    # Once a stall has been reported, the report names the awaited machines. Otherwise the rollout
    # only waits for machines to reboot, and the status has to name them.
    if names and not rollout.stalled_at:
        causes.append(f"waiting for {names}")
    return causes


def _causes(group_count: GroupCount) -> Iterator[str]:
    """Yield what keeps the machines of a rollout from updating."""
    if deferring := group_count.reasons[Reason.MACHINE]:
        yield f"the update is put off by {counted(deferring, 'machine')}"
    if failed := group_count.failed - group_count.silent:
        yield f"the update failed on {counted(failed, 'machine')}"


def _needed(rollout: Rollout) -> int:
    """Return how many machines must update for the current stage to succeed.

    Each variant that has been counted needs at least one update. Without such counts, and at 100 %,
    the stage's `success_percent` is applied to the machines of the whole share.
    """
    success_percent = stages.settings(rollout.plan, rollout.stage).success_percent
    if rollout.evidence and rollout.percent < 100:
        return sum(max(evidence.needed, 1) for evidence in rollout.evidence.values())
    # A share without machines still needs one update if it has had machines before, or if it is the
    # canaries' stage of 0 %.
    needs_one = rollout.had_members or not rollout.percent
    members = max(rollout.members, 1 if needs_one else 0)
    return math.ceil(members * success_percent / 100)


def _going_on(state: GroupState, group_count: GroupCount) -> Iterator[EarlierRollout]:
    """Yield the replaced rollouts that are still on their way to some machines."""
    for version, rollout in state.earlier.items():
        is_needed = any(is_newer(version, running) for running in group_count.versions)
        if is_needed and rollout.state is RolloutState.SUPERSEDED and state.may_widen(rollout):
            yield EarlierRollout(rollout.id, version, rollout.percent)


def _at_rest(state: GroupState, rollout: Rollout) -> Obstacle | None:
    """Describe a rollout that is not running."""
    match rollout.state:
        case RolloutState.PENDING:
            return Obstacle("waiting for approval by a second person", "run `rollout approve`")
        case RolloutState.PAUSED if rollout.note:
            text = f"paused, and cannot continue without a reset: {rollout.note}"
            return Obstacle(text, "run `rollout reset`, and then `rollout resume`")
        case RolloutState.PAUSED:
            since = moment(rollout.halted_at or 0)
            return Obstacle(f"paused since {since}", "run `rollout resume`")
        case RolloutState.STOPPED:
            hint = "publish a fixed release, or run `rollout reset`"
            return Obstacle(f"stopped: {rollout.note}", hint)
        case RolloutState.CANCELLED:
            halt = state.group.halts.get(rollout.version)
            cause = f": the group went back to {halt.back_to}" if halt and halt.back_to else ""
            return Obstacle(
                f"cancelled{cause}",
                f"publish a new release, or allow this one again with {_restart(rollout)}",
            )
        case RolloutState.SUPERSEDED if rollout.id in {r.id for r in state.earlier.values()}:
            return Obstacle(
                "superseded, and goes on for the machines that the newer rollout has not reached",
                f"to end that, run `rollout cancel --id {rollout.id}`",
            )
        case RolloutState.SUPERSEDED:
            return Obstacle("superseded by a newer rollout")
        case RolloutState.FINISHED:
            return Obstacle("finished")
        case RolloutState.RUNNING:
            return None


def blocker(
    state: GroupState, rollout: Rollout, group_count: GroupCount, names: str = ""
) -> Obstacle | None:
    """Return why time alone will not move a running rollout on, or None.

    `names` names the machines that the rollout waits for. It is used in the hints.
    """
    no_files = obstacles.missing_files(state, rollout, rollout.evidence)
    if obstacle := obstacles.suspension(state, rollout) or no_files:
        return obstacle
    if not group_count.versions and not rollout.had_members:
        hint = f"set GROUP={rollout.group_id} in a machine's update.conf"
        return Obstacle("waiting for the group's first machine", hint)
    if group_count.members and (obstacle := obstacles.restriction(state, rollout, rollout.percent)):
        return obstacle
    if rollouts.lacks_canaries(rollout):
        return _unmatched(rollout)
    if obstacle := next(_held_up(rollout, names), None):
        return obstacle
    return (
        _ended_in_failures(rollout, group_count, names)
        or _nothing_to_update(rollout, group_count)
        or _only_left_out_remain(group_count)
        or waits_for_operator(rollout)
    )


def _ended_in_failures(rollout: Rollout, group_count: GroupCount, names: str) -> Obstacle | None:
    """Return an obstacle if all members have tried, and some are silent or too many failed."""
    if group_count.updated + group_count.failed < group_count.members:
        return None
    if group_count.silent:
        text = f"waiting for {counted(group_count.silent, 'machine')} that stopped reporting"
        return Obstacle(text, _look_at(names))
    if group_count.failed and not is_enough(rollout, group_count.updated, group_count):
        text = f"too few updates succeeded: {counted(group_count.failed, 'machine')} failed"
        return Obstacle(text, f"{_look_at(names)}; `rollout reset --retry` tries again now")
    return None


def _nothing_to_update(rollout: Rollout, group_count: GroupCount) -> Obstacle | None:
    # If all machines were installed with the version, no update can prove the stage.
    has_updated = any(evidence.updated for evidence in rollout.evidence.values())
    is_unneeded = (
        group_count.updated == group_count.members and rollout.percent < 100 and not has_updated
    )
    if not group_count.members or is_unneeded:
        return Obstacle(
            f"waiting for a machine that needs the update to {rollout.version}",
            "the rollout goes on by itself when one checks in",
        )
    return None


def _only_left_out_remain(group_count: GroupCount) -> Obstacle | None:
    # Some machines cannot get the release, for one of the reasons in `_LEFT_OUT`. The rollout is
    # blocked if all other members have updated or failed. A machine whose architecture has no build
    # is not one of the `members`, so it is not added to the sum.
    left_out = sum(
        group_count.reasons[reason] for reason in _LEFT_OUT if reason != Reason.ARCHITECTURE
    )
    if left_out and group_count.updated + group_count.failed + left_out >= group_count.members:
        return next(_left_out(group_count))
    return None


def _held_up(rollout: Rollout, names: str) -> Iterator[Obstacle]:
    """Yield each variant's hold, and each stage with too many silent or rolled-back machines."""
    hint = (
        f"{_look_at(names)}; the rollout goes on when they work again, or after `instance delete`"
        " for retired ones, or after `rollout reset`"
    )
    for hold in holds.reasons(rollout):
        yield Obstacle(f"on hold: {hold}", hint)
    for variant, evidence in rollout.evidence.items():
        if evidence.stuck:
            machines = counted(evidence.stuck, _noun(rollout, variant))
            what = "rolled back" if evidence.stuck_reason == State.ROLLED_BACK else "fell silent"
            index = stages.of_variant(rollout, variant).stage
            stage = f"stage {index + 1}" if rollout.plan.stages else "the rollout"
            yield Obstacle(f"{stage} waits for {machines} that took the update and {what}", hint)


def waits_for_operator(rollout: Rollout) -> Obstacle | None:
    """Return an obstacle if the plan has ended below 100 %, or a stage needs a confirmation."""
    if not rollout.plan.stages or rollout.percent >= 100:
        return None
    # Only the variants that have come furthest can wait for an operator.
    leading = {
        variant: evidence
        for variant, evidence in rollout.evidence.items()
        if stages.of_variant(rollout, variant).stage == rollout.stage
    }
    if rollouts.is_last_stage(rollout):
        if leading and all(evidence.updated >= evidence.needed for evidence in leading.values()):
            hint = f"run {_restart(rollout)} with --stages that end at 100"
            return Obstacle(f"the plan ends at {rollout.percent:g}% of machines", hint)
    elif rollout.plan.stages[rollout.stage].confirm and any(
        rollouts.has_passed(rollout, variant) for variant in leading
    ):
        text = f"stage {rollout.stage + 1} has succeeded, and waits for an operator to advance it"
        return Obstacle(text, "run `rollout advance`")
    return None


def _activity(state: GroupState, rollout: Rollout, group_count: GroupCount, now: float) -> str:
    """Describe a rollout that goes on by itself."""
    if closed := limits.window_wait(state.group.policy, now):
        return closed.text
    phrases = [_of_variant(rollout, variant) for variant in rollout.evidence]
    if rollout.percent >= 100:
        phrases.insert(
            0, f"{group_count.updated} of {counted(group_count.members, 'machine')} updated"
        )
    if not phrases and rollout.plan.ramp:
        return f"the ramp has reached {rollout.percent:g}% of machines"
    started = f"stage {rollout.stage + 1} of {len(rollout.plan.stages)} has started"
    return "; ".join(phrases) or started


def _of_variant(rollout: Rollout, variant: str) -> str:
    """Describe the stage or the ramp of one variant."""
    stage_state = stages.of_variant(rollout, variant)
    evidence = rollout.evidence[variant]
    noun = _noun(rollout, variant)
    if rollout.plan.ramp:
        text = f"the ramp has reached {stage_state.percent:g}% of {noun}s"
        if backlog := obstacles.backlog(evidence):
            return f"{text}, and waits for {backlog}"
        awaited = f", and waits until one {noun} has updated and is heard from again"
        return text if evidence.proofs else text + awaited
    stage = f"stage {stage_state.stage + 1} of {len(rollout.plan.stages)}"
    if not evidence.members:
        return f"{stage} takes the next {noun} that checks"
    if evidence.updated < evidence.needed:
        members = counted(evidence.members, noun)
        return f"{stage}: {evidence.updated} of {members} updated, {evidence.needed} needed"
    soak_left = rollout.plan.stages[stage_state.stage].soak - stage_state.elapsed
    if soak_left > 0 or evidence.proofs >= evidence.needed:
        whose = "" if noun == "machine" else f" on {noun}s"
        length = format_age(soak_left, prose=True)
        return f"{stage} has succeeded{whose}, and soaks for another {length}"
    awaited = counted(evidence.needed - evidence.proofs, f"updated {noun}")
    return f"{stage} has soaked, and waits to hear again from {awaited}"


def _warnings(
    state: GroupState, rollout: Rollout, group_count: GroupCount, names: str
) -> Iterator[Obstacle]:
    """Yield what an operator should know about the current rollout, besides its status."""
    if obstacle := obstacles.missing_files(state, rollout, rollout.evidence):
        yield obstacle
    if rollout.unmatched:
        yield _unmatched(rollout)
    if rollout.state in rollouts.SERVING:
        yield from _held_up(rollout, names)
        yield from _untested(rollout, group_count)
    yield from _left_out(group_count)
    head = state.catalog.head(state.group.channel)
    if head != rollout.version and head in state.group.halts:
        yield Obstacle(
            f"the channel's version {head} is halted",
            f"publish a fixed release, or if it is good, run `rollout start --version {head}`",
        )


def _untested(rollout: Rollout, group_count: GroupCount) -> Iterator[Obstacle]:
    """Yield why some machines wait for other machines to go first.

    A finished rollout may have a variant that is still in an earlier stage. And an update barrier
    is first given to one machine of each variant, the `pilot` of a trial.
    """
    if not group_count.reasons[Reason.UNPROVEN]:
        return
    hint = "in the last stage, `rollout advance` ends the wait"
    if rollout.state is RolloutState.FINISHED:
        for variant in rollout.evidence:
            yield Obstacle(_of_variant(rollout, variant), hint)
    passed = {(trial.version, trial.variant) for trial in rollout.barriers if trial.passed}
    for trial in rollout.barriers:
        if (trial.version, trial.variant) not in passed:
            yield Obstacle(
                f"{trial.variant} machines get the barrier {trial.version} only after"
                f" {trial.pilot} has passed it, and has soaked on {rollout.version}",
                hint,
            )


def _left_out(group_count: GroupCount) -> Iterator[Obstacle]:
    """Yield a sentence for each reason in `_LEFT_OUT` that some machines have."""
    for reason, text in _LEFT_OUT.items():
        if machines := group_count.reasons.get(reason):
            hint = f"see `instance list --reason {reason}`"
            yield Obstacle(text.format(machines=counted(machines, "machine")), hint)


def _unmatched(rollout: Rollout) -> Obstacle:
    return Obstacle(
        f"no machine of the group matches these canaries: {', '.join(rollout.unmatched)}",
        f"run {_restart(rollout)} with other --canaries, or go on with `rollout advance`",
    )


def _look_at(names: str) -> str:
    return f"look at {names} with `instance show`" if names else "see `rollout show`"


def _restart(rollout: Rollout) -> str:
    """Return the command that starts the same rollout again, whatever the channel has."""
    downgrade = " --downgrade" if rollout.plan.downgrade else ""
    return f"`rollout start --version {rollout.version}{downgrade}`"


def _noun(rollout: Rollout, variant: str) -> str:
    return f"{variant} machine" if len(rollout.by_variant) > 1 else "machine"


def _is_predictable(
    state: GroupState, rollout: Rollout, group_count: GroupCount, now: float
) -> bool:
    """Return whether the end depends only on the plan, the limits and the machines' usual pace."""
    policy = state.group.policy
    # Progress is expected within two check intervals. If the group allows only so many updates per
    # period, a whole period may be added to that.
    usual_gap: float = 2 * (policy.interval or DEFAULT_INTERVAL)
    if policy.max_per_period:
        usual_gap += policy.period
    longest_gap = max(usual_gap, policy.silence_timeout)
    # After a longer gap, the past pace says nothing about the rest of the rollout.
    is_slow = rollout.moved_at is not None and now - rollout.moved_at > longest_gap
    needs_windows = policy.windows and (rollout.percent < 100 or limits.window_wait(policy, now))
    needs_operator = any(stage.confirm for stage in rollout.plan.stages[rollout.stage : -1])
    is_behind = any(stage.percent < rollout.percent for stage in rollout.by_variant.values())
    waits_for_machines = group_count.reasons[Reason.MACHINE] or (is_behind and rollout.evidence)
    is_open_ended = needs_windows or needs_operator or waits_for_machines
    return not (rollout.stalled_at or is_slow or is_open_ended)


def _seconds_left(
    state: GroupState, rollout: Rollout, group_count: GroupCount, now: float
) -> float:
    """Estimate the time until the rollout ends.

    It is the plan's own waits (the soak times to come, or the rest of the ramp), plus the time that
    machines need to update. A limit per period sets a minimum: at 10 machines per hour, the last of
    25 machines starts after two hours.
    """
    policy = state.group.policy
    plan = rollout.plan
    if plan.ramp and rollout.percent < 100:
        waiting = plan.ramp.duration - rollout.elapsed
        updating = 0.0
    else:
        soaks = [stage.soak for stage in plan.stages[rollout.stage : -1]]
        waiting = sum(soaks) - (rollout.elapsed if soaks else 0)
        updating = _seconds_to_update(state, rollout, later_stages=len(soaks), now=now)
    if policy.max_per_period:
        full_periods = (group_count.members - group_count.updated - 1) // policy.max_per_period
        updating = max(updating, full_periods * policy.period - waiting)
    return max(waiting + updating, 0)


def _seconds_to_update(
    state: GroupState, rollout: Rollout, *, later_stages: int, now: float
) -> float:
    """Estimate the time for the updates of all remaining stages, at the pace of the current one.

    Until a machine has updated, a stage is assumed to take one check interval.
    """
    policy = state.group.policy
    plan = rollout.plan
    previous_percent = plan.stages[rollout.stage - 1].percent if rollout.stage else 0
    # The share includes the machines of the earlier stages. With 50 machines at 50 %, after a stage
    # of 10 %, about 10 had updated before it began. Those set no pace, and neither do the machines
    # that have the version without a success in this rollout.
    at_start = rollout.members * previous_percent / rollout.percent if previous_percent else 0
    at_start = max(at_start, rollout.updated - rollout.succeeded)
    to_update = _needed(rollout) if later_stages else rollout.members
    part_done = 1.0
    if to_update > at_start:
        part_done = min((rollout.updated - at_start) / (to_update - at_start), 1)
    seconds_spent = max(now - rollout.stage_started_at - rollout.elapsed, 0)
    interval = policy.interval or DEFAULT_INTERVAL
    per_stage = seconds_spent / part_done if part_done > 0 and rollout.members else interval
    stages_to_come = float(later_stages)
    if not (policy.max_concurrent or policy.max_per_zone):
        per_stage = min(per_stage, interval + policy.silence_timeout)  # The rest was a standstill.
    elif later_stages and rollout.percent:
        # If only so many machines may update at once, a stage takes longer the more machines it
        # has. If this stage goes from 10 % to 20 %, the remaining 80 % take eight times as long.
        percent_to_come = plan.stages[-1].percent - rollout.percent
        stages_to_come = percent_to_come / (rollout.percent - previous_percent)
    return per_stage * (1 - max(part_done, 0) + stages_to_come)
