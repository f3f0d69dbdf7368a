"""What a rollout waits for, how an operator can go on, and how long it will take."""

from __future__ import annotations

from collections.abc import Iterator

from services.lib.cli.durations import format_age
from services.lib.text.plural import counted
from services.update_server.model import Evidence, Progress, Reason, Rollout, RolloutState
from services.update_server.policy import limits, obstacles, pilots, rollouts
from services.update_server.policy.catalog import above
from services.update_server.policy.census import STUCK, Census
from services.update_server.policy.decision import DEFAULT_INTERVAL, GroupState
from services.update_server.policy.obstacles import Obstacle

_RETRY = "publish a fixed release, or run `rollout reset --retry`"
_NEW_PILOT = "if it does not return, `instance delete` lets another machine try"
_LEFT_OUT = {
    Reason.ARCHITECTURE: "the release has no build for the architecture of {machines}",
    Reason.REPOSITORY: "the repository could not serve {machines} at the last check",
    Reason.FLOOR: "{machines} cannot get the release's update barrier",
    Reason.NOT_SIGNED: "the release is not signed for the channel of {machines}",
}


def describe(state: GroupState, rollout: Rollout, whole: Census, now: float) -> Progress:
    """Return the progress of a rollout. `whole` counts the entire group."""
    blocked = _at_rest(state, rollout) or _blocked(state, rollout, whole)
    seconds = None if blocked else _seconds_left(state, rollout, whole, now)
    if rollout.state is RolloutState.FINISHED:
        seconds = 0.0
    status = blocked or _activity(state, rollout, whole, now)
    found = _warnings(state, rollout, whole) if state.group.rollout_id == rollout.id else ()
    warnings = tuple(f"{text}; {hint}" for text, hint in found if text != status.text)
    needed = rollouts.needed(rollout)
    return Progress(
        whole.members, whole.updated, needed, status.text, seconds, status.hint, warnings
    )


def _at_rest(state: GroupState, rollout: Rollout) -> Obstacle | None:
    """Describe a rollout that is not running."""
    match rollout.state:
        case RolloutState.PENDING:
            return Obstacle("waiting for approval by a second person", "run `rollout approve`")
        case RolloutState.PAUSED if rollout.note:
            text = f"paused, and cannot continue without a reset: {rollout.note}"
            return Obstacle(text, "run `rollout reset`, and then `rollout resume`")
        case RolloutState.PAUSED:
            return Obstacle("paused", "run `rollout resume`")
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
        case RolloutState.SUPERSEDED:
            return Obstacle("superseded by a newer rollout")
        case RolloutState.FINISHED:
            return Obstacle("finished")
        case RolloutState.RUNNING:
            return None


def _blocked(state: GroupState, rollout: Rollout, whole: Census) -> Obstacle | None:
    """Return why time alone will not move a running rollout on, or None."""
    if obstacle := obstacles.suspension(state, rollout) or obstacles.missing_files(state, rollout):
        return obstacle
    if not whole.members and not rollout.had_members:
        if whole.populated:
            return _nobody_needs(rollout)
        hint = f"set GROUP={rollout.group_id} in a machine's update.conf"
        return Obstacle("waiting for the group's first machine", hint)
    if obstacle := obstacles.restriction(state, rollout):
        return obstacle
    success_percent = rollouts.current_stage(rollout).success_percent
    too_few = not whole.updated or 100 * whole.updated < success_percent * whole.members
    if too_few and whole.failed and whole.updated + whole.failed >= whole.members:
        failed = counted(whole.failed, "machine")
        return Obstacle(f"too few updates succeeded: {failed} failed", _RETRY)
    if rollouts.lacks_canaries(rollout):
        return _unmatched(rollout)
    if not _is_counted(rollout):
        return None
    if rollout.percent < 100:
        return _blocked_share(rollout, whole)
    if rollout.stuck:
        return _cannot_succeed(rollout, rollout, "machine")
    if rollout.had_members and not rollout.members:
        return _nobody_needs(rollout)
    left_out = (*_LEFT_OUT.keys() - {Reason.ARCHITECTURE}, Reason.UNPROVEN)
    held = sum(whole.reasons.get(reason, 0) for reason in left_out)
    if held and whole.updated + whole.failed + held >= whole.members:
        return next(_held_back(rollout, whole), None)
    return None


def _blocked_share(rollout: Rollout, whole: Census) -> Obstacle | None:
    """Return why a share below 100 % will not get its evidence, or not widen on it."""
    if not rollout.evidence and not rollout.vacancies and not rollout.members:
        if rollout.percent or whole.updated == whole.members:
            return _nobody_needs(rollout)
        return Obstacle(
            f"no canary can update to {rollout.version}, so none tests the update",
            f"run {_restart(rollout)} with other --canaries, or `rollout advance`",
        )
    cannot_pilot = {*_LEFT_OUT, *STUCK, Reason.PINNED, Reason.OEM, Reason.PERCENT}
    if rollout.vacancies and not rollout.evidence and whole.reasons.keys() <= cannot_pilot:
        text = f"no machine of the group can take {rollout.version}"
        return Obstacle(text, "see their reasons with `instance list`")
    for variant, found in rollout.evidence.items():
        needed, noun = rollouts.needed_of(rollout, found), _noun(rollout, variant)
        if found.members - found.stuck < needed:
            return _cannot_succeed(rollout, found, noun)
        hopeless = rollout.plan.ramp or found.members - found.stuck - found.overdue < needed
        if hopeless and found.overdue + found.lost and not rollouts.confirms(rollout, found):
            missing = counted(found.overdue + found.lost, noun)
            text = f"{_name(rollout)} waits for {missing} that took the update and fell silent"
            return Obstacle(text, _without_them(rollout))
    if rollout.plan.ramp or not rollouts.has_succeeded(rollout):
        return next(_failing(rollout), None)
    if rollouts.is_last_stage(rollout):
        hint = f"run {_restart(rollout)} with --stages that end at 100"
        return Obstacle(f"the plan ends at {rollout.percent:g}% of machines", hint)
    if rollouts.current_stage(rollout).confirm and rollouts.is_confirmed(rollout):
        text = f"{_name(rollout)} has succeeded, and waits for an operator to advance it"
        return Obstacle(text, "run `rollout advance`")
    return None


def _activity(state: GroupState, rollout: Rollout, whole: Census, now: float) -> Obstacle:
    """Describe a rollout that goes on by itself."""
    if closed := limits.window_wait(state.group.policy, now):
        return Obstacle(closed.text)
    if rollout.percent >= 100:
        return Obstacle(f"{whole.updated} of {counted(whole.members, 'machine')} updated")
    unconfirmed = {
        _noun(rollout, variant): found
        for variant, found in rollout.evidence.items()
        if not rollouts.confirms(rollout, found)
    }
    if rollout.plan.ramp:
        text = f"the ramp has reached {rollout.percent:g}% of machines"
        if backlog := obstacles.backlog(rollout):
            return Obstacle(f"{text}, and {backlog.text}", backlog.hint)
        if rollouts.is_confirmed(rollout):
            return Obstacle(text)
        noun = next(iter(unconfirmed), "machine")
        text += f", and waits until one {noun} has updated and is heard from again"
        return Obstacle(text, _without_them(rollout))
    stage = f"stage {rollout.stage + 1} of {len(rollout.plan.stages)}"
    if not rollout.evidence:
        if rollout.vacancies:
            return Obstacle(f"{stage} has no machine to update, and takes the next one that checks")
        return Obstacle(f"{stage} has started")
    for noun, found in unconfirmed.items():
        if found.updated < (needed := rollouts.needed_of(rollout, found)):
            members = counted(found.members, noun)
            text = f"{stage}: {found.updated} of {members} updated, {needed} needed"
            return Obstacle(text, _without_them(rollout))
    left = rollouts.current_stage(rollout).soak - rollout.elapsed
    if left > 0 or not unconfirmed:
        soak = format_age(left, prose=True)
        return Obstacle(f"{stage} has succeeded, and soaks for another {soak}")
    awaited = " and ".join(
        counted(rollouts.needed_of(rollout, found) - found.confirmed, f"updated {noun}")
        for noun, found in unconfirmed.items()
    )
    text = f"{stage} has soaked, and waits to hear again from {awaited}"
    return Obstacle(text, _without_them(rollout))


def _warnings(state: GroupState, rollout: Rollout, whole: Census) -> Iterator[Obstacle]:
    if obstacle := obstacles.missing_files(state, rollout):
        yield obstacle
    if rollout.unmatched:
        yield _unmatched(rollout)
    yield from _held_back(rollout, whole)
    head = state.catalog.head(state.group.channel)
    if head != rollout.version and head in state.group.halts:
        yield Obstacle(
            f"the channel's version {head} is halted",
            f"publish a fixed release, or if it is good, run `rollout start --version {head}`",
        )
    for version, halt in state.group.halts.items():
        is_ended = halt.back_to and not halt.recalled and not rollout.plan.downgrade
        if is_ended and (machines := whole.versions.get(version)):
            yield Obstacle(
                f"this rollout has ended a downgrade with {counted(machines, 'machine')}"
                f" on {version}",
                f"to finish that, run `rollout start --version {halt.back_to} --downgrade`",
            )
    for version, proof in state.group.proven.items():
        if not any(above(version, running) for running in whole.versions):
            continue
        trials = [
            (name, version, pilot)
            for name, pilot in proof.pilots.items()
            if name not in proof.cleared
        ]
        trials += [(t.variant, t.version, t.pilot) for t in proof.barriers if not t.passed]
        for variant, tried, pilot in trials:
            yield Obstacle(
                f"{variant} machines get {tried} only after {pilot} has run it", _NEW_PILOT
            )


def _held_back(rollout: Rollout, whole: Census) -> Iterator[Obstacle]:
    """Yield why some machines in the rollout's share do not get the version."""
    yield from _failing(rollout)
    soak = format_age(pilots.soak(rollout), prose=True)
    for variant in rollouts.untested_variants(rollout):
        yield Obstacle(
            f"no stage has proven {variant} machines, so they wait until"
            f" {rollout.pilots[variant]} has run {rollout.version} for {soak}",
            f"{_NEW_PILOT}; in the last stage, `rollout advance` ends the wait",
        )
    for trial in rollouts.untested_barriers(rollout):
        yield Obstacle(
            f"{trial.variant} machines get the barrier {trial.version} only after {trial.pilot} has"
            f" passed it, and has run {rollout.version} for {soak}",
            _NEW_PILOT,
        )
    for reason, text in _LEFT_OUT.items():
        if machines := whole.reasons.get(reason):
            hint = f"see `instance list --reason {reason}`"
            yield Obstacle(text.format(machines=counted(machines, "machine")), hint)


def _failing(rollout: Rollout) -> Iterator[Obstacle]:
    for variant in rollouts.failing_variants(rollout):
        text = f"{rollout.version} has only failed on {variant} machines, so no further one gets it"
        yield Obstacle(text, _RETRY)


def _unmatched(rollout: Rollout) -> Obstacle:
    return Obstacle(
        f"no machine of the group matches these canaries: {', '.join(rollout.unmatched)}",
        f"run {_restart(rollout)} with other --canaries, or go on with `rollout advance`",
    )


def _nobody_needs(rollout: Rollout) -> Obstacle:
    return Obstacle(
        f"waiting for a machine that needs the update to {rollout.version}",
        "the rollout goes on by itself when one checks in",
    )


def _cannot_succeed(rollout: Rollout, found: Rollout | Evidence, noun: str) -> Obstacle:
    machines = f"{found.stuck} of {counted(found.members, noun)}"
    text = f"{_name(rollout)} cannot succeed: {machines} {STUCK[found.stuck_reason]}"
    return Obstacle(text, _without_them(rollout))


def _without_them(rollout: Rollout) -> str:
    """Return the hint for a rollout that waits for certain machines."""
    way_on = "`rollout advance` starts the next stage anyway"
    if rollouts.is_last_stage(rollout):
        way_on = f"{_restart(rollout)} replaces the plan, and counts from zero"
    return (
        f"look at the machines with `instance list`, and `instance delete` retired ones; {way_on}"
    )


def _restart(rollout: Rollout) -> str:
    """Return the command that starts the same rollout again, whatever the channel has."""
    downgrade = " --downgrade" if rollout.plan.downgrade else ""
    return f"`rollout start --version {rollout.version}{downgrade}`"


def _name(rollout: Rollout) -> str:
    return f"stage {rollout.stage + 1}" if rollout.plan.stages else "the rollout"


def _noun(rollout: Rollout, variant: str) -> str:
    return f"{variant} machine" if len(rollout.evidence) > 1 else "machine"


def _is_counted(rollout: Rollout) -> bool:
    return rollout.ticked_at > rollout.stage_started_at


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
