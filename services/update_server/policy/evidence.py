"""Judge from the present state of a group's machines whether a rollout's stage has succeeded.

A stage has one place for each machine of its share. A machine counts as soaked whether it has
updated through the server or by hand. It stays soaked when it is switched off later, unless mainly
the updated machines fall silent. `stage_parts.assign` then suspects the release, and counts the
silent machines as missing.

1. A stage needs `success_percent` of its places filled by soaked machines. If fewer machines are
   able to update, it needs all of those, and always at least one.
2. A machine that never installed the release shows nothing, and another takes its place.
3. A machine that may have booted the release, and is silent without having soaked, is missing. A
   stage with 20 places that needs 18 soaked machines tolerates two machines that are missing or
   have rolled back. A stage that needs all its places still tolerates one missing machine, unless
   that is a named canary. With more, the stage is stuck until the machines are back.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import NamedTuple

from services.update_server.model import (
    Evidence,
    Plan,
    Reason,
    Rollout,
    State,
    VariantStage,
    same_version,
)
from services.update_server.policy import stage_parts, stages
from services.update_server.policy.machine_counts import DAY, MachineCount, total
from services.update_server.policy.pacing import QUEUED
from services.update_server.policy.stage_parts import (
    ACTIVE_CANARY,
    HAS_PLACE,
    NOT_EXEMPT,
    UPDATED,
    Part,
    Parts,
)


class Verdict(NamedTuple):
    """One variant's evidence, and how many more machines of each kind its stage lets update."""

    evidence: Evidence
    running: int
    """The machines that have updated and run the version, including the missing ones."""
    has_canaries: bool
    """Whether the stage is judged by the named canaries alone."""
    places: int | None
    """The free places for machines of the share, or None if all of them may update."""
    substitutes: int
    retries: int


def judge(
    rollout: Rollout, stage_state: VariantStage, machines: Sequence[MachineCount], now: float
) -> Verdict:
    """Weigh the machines of one variant in its stage."""
    waited = 0 if stage_state.since is None else now - stage_state.since
    stalled_for = 0 if rollout.moved_at is None else now - rollout.moved_at
    soak = stages.settings(rollout.plan, stage_state.stage).soak
    parts = stage_parts.assign(rollout, machines, soak, waited)
    canaries = parts.only(lambda count: count.is_canary)
    # The stage of 0 % is judged by the named canaries alone. If none of them can take part, it is
    # judged by all machines, so that a substitute can soak in their place.
    has_canaries = stage_state.percent == 0 and canaries.count(*ACTIVE_CANARY) > 0
    if has_canaries:
        parts = canaries
    evidence = _weigh(rollout.plan, stage_state, parts)
    places, substitutes, retries = _free_places(
        rollout.plan, stage_state, parts, evidence, waited=waited, stalled_for=stalled_for
    )
    running = total(
        count
        for count in parts
        if count.has_updated and same_version(count.version, rollout.version)
    )
    return Verdict(evidence, running, has_canaries, places, substitutes, retries)


def _weigh(plan: Plan, stage_state: VariantStage, parts: Parts) -> Evidence:
    """Return the soaked machines that a stage has and needs, and whether it is stuck.

    `taken` is the number of machines that have updated or are updating, and `able` adds those that
    still could.
    """
    stage = stages.settings(plan, stage_state.stage)
    is_for_canaries = stage_state.percent == 0
    share = parts.only(lambda count: count.in_share)
    share_size = share.count(*NOT_EXEMPT)
    taken = parts.count(*HAS_PLACE)
    able = taken + parts.count(Part.EXPECTED) + (0 if is_for_canaries else parts.count(Part.SPARE))
    wanted = max(math.ceil(share_size * stage.success_percent / 100), 1)
    missing = parts.count(Part.MISSING)
    rolled_back = parts.count(Part.ROLLED_BACK)
    # A ramp has no `success_percent` of its own, and tolerates a tenth of its share.
    tolerated = share_size // 10 if plan.ramp else max(share_size - wanted, 0)
    irreplaceable = rolled_back + (share.count(Part.MISSING) if is_for_canaries else 0)
    # Rule 3: one missing machine is replaced, but not one that rolled back, or a named canary.
    is_stuck = irreplaceable > tolerated or missing + rolled_back > max(tolerated, 1)
    cause = State.ROLLED_BACK if rolled_back else State.SILENT
    return Evidence(
        members=max(share_size, taken + missing + rolled_back),
        updated=parts.count(*UPDATED),
        confirmed=parts.count(Part.SOAKED) if stage_state.elapsed >= stage.soak else 0,
        overdue=parts.only(lambda count: count.is_silent).count(*UPDATED),
        queued=parts.only(lambda count: count.reason in QUEUED).count(Part.EXPECTED, Part.UPDATING),
        deferred=parts.only(lambda count: count.reason == Reason.MACHINE).count(Part.UPDATING),
        lost=missing,
        stuck=missing + rolled_back if is_stuck else 0,
        stuck_reason=cause.value if is_stuck else "",
        needed=max(min(wanted, able), 1),
        proofs=parts.count(Part.SOAKED),
    )


def _free_places(
    plan: Plan,
    stage_state: VariantStage,
    parts: Parts,
    evidence: Evidence,
    *,
    waited: float,
    stalled_for: float,
) -> tuple[int | None, int, int]:
    """Return how many more machines of the share, substitutes and retries a stage lets update.

    The first number is normally None, which means that all machines of the share may update. It
    becomes a limit once the stage has or needs substitutes, because the share's machines and the
    substitutes together could otherwise exceed the stage's size.

    Args:
        waited: the seconds for which this stage has waited.
        stalled_for: the seconds since the group last moved, perhaps in an earlier rollout.
    """
    share = parts.only(lambda count: count.in_share)
    share_size = share.count(*NOT_EXEMPT)
    taken = parts.count(*HAS_PLACE)
    has_outsiders = taken > share.count(*HAS_PLACE)
    if _replaces_deferring_machine(stage_state, parts, waited=waited, stalled_for=stalled_for):
        # Only one place is freed, however many machines put off their reboot, because they may all
        # be waiting for the same reboot window.
        taken -= 1
    # Substitutes make up for what the machines with a place and the expected ones cannot supply.
    substitutes = max(evidence.needed - taken - parts.count(Part.EXPECTED), 0)
    # The last stage needs no substitutes, because no later stage waits for its machines.
    if share_size and not stages.needs_soaked_machines(plan, stage_state):
        substitutes = 0
    stage_size = max(share_size, 1)
    free = 0 if evidence.stuck else max(stage_size - taken, 0)
    uses_substitutes = substitutes > 0 or has_outsiders
    places = free if uses_substitutes and not plan.ramp else None
    # Free places are promised to the machines that have not tried yet, and only the rest go to
    # retries. Otherwise, a new machine and a retry could both take the same place. The promise to
    # possible substitutes ends after a day, in case none of them ever takes the place. A
    # machine has tried if the rollout has a record of it.
    untried = parts.only(lambda count: not count.has_record and not count.is_silent)
    promised = untried.count(Part.EXPECTED)
    if waited < DAY:
        promised += min(substitutes, untried.count(Part.SPARE))
    retries = max(free - promised, 0)
    return places, 0 if evidence.stuck else substitutes, retries


def _replaces_deferring_machine(
    stage_state: VariantStage, parts: Parts, *, waited: float, stalled_for: float
) -> bool:
    """Return whether a machine that puts off its reboot loses its place to a substitute.

    Normally, that happens when the machine has put off the reboot for a day. It never happens in
    the canaries' stage, or once a machine of the stage is missing or has rolled back.
    """
    if stage_state.percent == 0 or parts.count(Part.MISSING, Part.ROLLED_BACK):
        return False
    deferring = parts.only(lambda count: count.reason == Reason.MACHINE)
    # `waited` starts at 0 in each rollout. Suppose that web-2 never reboots, that releases are
    # frequent, and that the group may update only in a time window, such as on Sundays. web-2 could
    # take the place in each new rollout, and keep it until that window has closed. No substitute
    # would ever get to update. So if the whole group has made no progress for a day, the machine is
    # replaced at once, even if this stage has only just begun.
    if stalled_for < DAY:
        deferring = deferring.only(lambda count: min(count.age, waited) >= DAY)
    return deferring.count(Part.UPDATING) > 0
