"""Judge from the present state of a group's machines whether a rollout's stage has succeeded.

A stage covers a *share* of the group, such as 10 %, and has one *place* for each machine in it.
Each *variant* (a flavor of x86-64, or another architecture) is judged on its own. Machines are not
loaded one by one: the database counts those with the same facts together, as an `Alike`.

A *proof* is a machine that has updated to the release, through the server or by hand, and was heard
from after running it for the stage's soak time. It stays a proof when it is switched off later.

1. A stage needs `success_percent` of its places as proofs. If fewer machines are able to update, it
   needs all of those, and always at least one.
2. A machine that never installed the release shows nothing, and another takes its place.
3. A machine that may have booted the release, and is silent without being a proof, is *missing*.
   A stage with 20 places that needs 18 proofs tolerates two machines that are missing or have
   rolled back. A stage that needs all its places still tolerates one missing machine, unless that
   is a named canary. With more, the stage is *stuck* until the machines are back.
4. Enough errors, or machines that did not return from their reboot, put a variant *on hold*: no
   further machine of it gets the release.

For example, a stage has two places and needs both. web-2 is a proof, and web-5 is missing, so web-7
takes its place. If web-7 goes missing too, no further machine is asked.

`judge` gives each `Alike` its `Part` in the stage, and counts the parts. Throughout, `stage_state`
is how far one variant has come. These terms are used too:

    named canary  a machine that the plan lists to go first. A stage of 0 % has only those
    ramp          a plan whose share grows steadily with time
    grant         the server's permission for a machine to update
    substitute    a machine outside the share that takes a free place
    retry         a free place that goes to a machine which has failed before
    reason        why a machine has not updated yet. With `Reason.MACHINE`, the machine itself puts
                  off the reboot. With one in `QUEUED`, it waits for one of the group's limits
"""

from __future__ import annotations

import enum
import math
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from services.update_server.model import (
    FAILURES,
    UNDER_WAY,
    Evidence,
    Plan,
    Policy,
    Reason,
    Rollout,
    State,
    VariantStage,
    VariantTally,
    same_version,
)
from services.update_server.model.settings import DEFAULT_INTERVAL
from services.update_server.policy import rollouts, stages
from services.update_server.policy.catalog import above
from services.update_server.policy.decision import QUEUED, needs

HOUR = 3600
DAY = 24 * HOUR
RESERVED_FOR = 8 * DAY
"""How long a machine keeps its place without updating. That is longer than any weekly window."""
AGES = (HOUR, DAY, RESERVED_FOR)
EXEMPT = (Reason.OEM, Reason.PINNED, Reason.ARCHITECTURE)
"""The reasons of the machines that a rollout is not meant for."""
_UNABLE = (Reason.FAILED, Reason.ROLLED_BACK, Reason.NOT_SIGNED, Reason.FLOOR, Reason.MACHINE)
"""The reasons of the machines that need the release, but cannot or will not install it."""


class Count(NamedTuple):
    """The number of machines with one state, version and reason."""

    state: str
    version: str
    reason: str
    machines: int


@dataclass(frozen=True, slots=True)
class GroupCount:
    """A whole group: `members` have or need the version, and some have `updated` or `failed`.

    Attributes:
        reasons: the machines that need the version, by their reason to wait.
        versions: all machines that are not gone, by version.
        silent: those of the `failed` machines that have only stopped reporting.
    """

    members: int = 0
    updated: int = 0
    failed: int = 0
    reasons: Counter[str] = field(default_factory=Counter)
    versions: Counter[str] = field(default_factory=Counter)
    silent: int = 0


class Alike(NamedTuple):
    """The number of machines that are alike for a rollout. A deleted one has the state `gone`.

    Attributes:
        has_record: whether the rollout has counted them before. `succeeded` and `failure` are their
            outcome in it, and `strike` is their worst failure since its last reset.
        forgiven: whether an operator has since reset the rollout, or deleted the machines.
        granted: whether their last grant was this group's, on the way to the rollout's version.
        installed: whether they have installed their last update, and not been seen to boot it.
        ran: how long they are known to have run the version after updating to it, rounded down to
            one of the plan's `soaks`. With soaks of 0 and 3600, 5000 seconds give 3600. It is -1 if
            they have not updated to the version.
        overdue: whether they have missed a check.
        age: how long their records have not changed, rounded down to one of `AGES`, or to 0.
        tester: the ID of a machine that tests an update barrier, or empty.
    """

    variant: str
    state: str
    version: str
    reason: str
    in_group: bool
    in_share: bool
    is_canary: bool
    has_record: bool
    succeeded: bool
    failure: str
    strike: str
    forgiven: bool
    granted: bool
    installed: bool
    ran: float
    overdue: bool
    age: float
    tester: str
    machines: int

    @property
    def has_updated(self) -> bool:
        """Whether the machines have updated to the rollout's version."""
        return self.ran >= 0

    @property
    def is_silent(self) -> bool:
        """Whether the machines are not heard from at present."""
        return self.overdue or self.state in (State.SILENT, State.GONE)

    @property
    def is_updating(self) -> bool:
        """Whether they are on their way to the rollout's version.

        The way from 400.0.0 to 402.0.0 may lead through the update barrier 401.0.0. A machine that
        has completed the update to 401.0.0 has not `succeeded` yet, and is still on its way.
        """
        is_past_barrier = self.state == State.COMPLETE and not self.succeeded
        has_place = self.granted and self.has_record
        return has_place and (self.state in UNDER_WAY or is_past_barrier) and not self.is_silent


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A count of a group's machines, and the state of the rollout just before it.

    Attributes:
        machines: all machines if `is_complete`, and otherwise only those that have failed.
        unmatched: the entries of the plan's canaries that match no machine.
        reboot_waits: the distinct reasons that machines give for putting off their reboot, if they
            were seen within a day. It includes "" if some other machine has taken a step of its
            update within the last hour.
    """

    rollout: Rollout
    machines: Sequence[Alike] = ()
    unmatched: tuple[str, ...] = ()
    is_complete: bool = True
    reboot_waits: frozenset[str] = frozenset()


class Part(enum.Enum):
    """The part that a machine has in a stage."""

    PROOF = enum.auto()
    SOAKING = enum.auto()
    """It runs the release, but not yet for the soak time."""
    MISSING = enum.auto()
    ROLLED_BACK = enum.auto()
    UPDATING = enum.auto()
    """It has a grant, and is on its way."""
    EXPECTED = enum.auto()
    """It has a place, and is about to take it."""
    SPARE = enum.auto()
    """It could be a substitute."""
    UNABLE = enum.auto()
    """It needs the release, but has failed, cannot install it, or has taken too long."""
    EXEMPT = enum.auto()
    """The rollout is not meant for it."""


_UPDATED = (Part.PROOF, Part.SOAKING)
_HAS_PLACE = (*_UPDATED, Part.UPDATING)
_ACTIVE_CANARY = (*_HAS_PLACE, Part.EXPECTED, Part.MISSING, Part.ROLLED_BACK)
"""While a named canary has one of these parts, no other machine stands in for the canaries."""
_NOT_EXEMPT = tuple(part for part in Part if part is not Part.EXEMPT)


class Parts(dict[Alike, Part]):
    """Some machines, each with its part."""

    def only(self, test: Callable[[Alike], object]) -> Parts:
        """Return those that pass a test."""
        return Parts({alike: part for alike, part in self.items() if test(alike)})

    def count(self, *parts: Part) -> int:
        """Return the number of machines that have one of some parts."""
        return _machines(alike for alike, part in self.items() if part in parts)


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


def overdue_before(policy: Policy, now: float) -> float:
    """Return a time such that a machine that was last seen before it has missed a check.

    The machine must be late by a third of its interval, and silent for the group's timeout.
    """
    interval = policy.interval or DEFAULT_INTERVAL
    return now - max(policy.silence_timeout, interval * 4 / 3)


def soaks(rollout: Rollout) -> list[float]:
    """Return the soak times of a rollout's plan, with 0, in ascending order."""
    plan = rollout.plan
    return sorted({0.0, stages.settings(plan, 0).soak, *(stage.soak for stage in plan.stages)})


def of_group(rollout: Rollout, counts: Iterable[Count]) -> GroupCount:
    """Count the machines that have or need a rollout's version."""
    members = updated = failed = silent = 0
    versions: Counter[str] = Counter()
    reasons: Counter[str] = Counter()
    for count in counts:
        if count.state == State.GONE:
            continue
        versions[count.version] += count.machines
        if same_version(count.version, rollout.version):
            members += count.machines
            updated += count.machines
        elif needs(rollout, count.version):
            reasons[count.reason] += count.machines
            if count.reason not in EXEMPT:
                members += count.machines
                failed += count.machines if count.state in FAILURES else 0
                silent += count.machines if count.state == State.SILENT else 0
    return GroupCount(members, updated, failed, reasons, versions, silent)


def needs_complete_count(rollout: Rollout, whole: GroupCount) -> bool:
    """Return whether the rollout has to count all machines, and not only those that have failed.

    Proofs matter only while they can let further machines update. That is so until every variant
    has reached 100 %, and no machine is told any more to wait for a stage or for its variant.
    """
    is_waiting = whole.reasons[Reason.STAGE] or whole.reasons[Reason.UNPROVEN]
    is_behind = any(stage_state.percent < 100 for stage_state in rollout.by_variant.values())
    return rollout.percent < 100 or is_behind or bool(is_waiting)


def part_of(rollout: Rollout, alike: Alike, soak: float, waited: float) -> Part:
    """Return the part that some machines have in a stage.

    `soak` is the stage's soak time, and `waited` is how long the stage has waited for its machines.
    Both are in seconds.
    """
    if alike.strike == State.ROLLED_BACK and not alike.succeeded:
        return Part.ROLLED_BACK
    # Cloned machines share an ID, and so one record. If one clone has failed and another runs the
    # version, the record has a `failure` and has not `succeeded`, and proves nothing.
    has_run = alike.has_updated and (alike.succeeded or not alike.failure)
    if has_run and alike.ran >= soak:
        return Part.PROOF
    is_running = has_run and same_version(alike.version, rollout.version)
    if is_running and not alike.is_silent:
        return Part.SOAKING
    # A machine that the release has broken cannot report that it has booted the release. So it is
    # enough that the machine fell silent during its update, or after installing it.
    may_have_booted = (
        is_running or alike.strike == State.SILENT or (alike.granted and alike.installed)
    )
    if may_have_booted and alike.is_silent and not alike.forgiven:
        return Part.MISSING
    if not _awaits_update(rollout, alike):
        return Part.EXEMPT
    return _part_before_update(rollout, alike, waited)


def _part_before_update(rollout: Rollout, alike: Alike, waited: float) -> Part:
    """Return the part of machines that the rollout has yet to update."""
    if alike.is_updating:
        # An update that has not ended after eight days no longer keeps its place. For a canary,
        # the days count from when the stage began to wait. For any other machine, they begin again
        # when its record changes.
        under_way_for = waited if alike.is_canary else min(alike.age, waited)
        return Part.UPDATING if under_way_for < RESERVED_FOR else Part.UNABLE
    # A named canary keeps its place for a day, whatever its state.
    if alike.is_canary and waited < DAY:
        return Part.EXPECTED
    is_in_other_rollout = alike.state in UNDER_WAY and not alike.granted
    # If our rollout has ended, the other one is for a newer release, and they do not need ours.
    if is_in_other_rollout and rollout.ended_at is not None:
        return Part.EXEMPT
    # Otherwise the other rollout is for an older release, which they are about to give up for ours.
    # What keeps them from installing that older release does not make them unable here.
    cannot_update = alike.failure == State.FAILED or alike.reason in _UNABLE
    if cannot_update and not is_in_other_rollout:
        return Part.UNABLE
    # After eight days, the stage stops counting on the machines of its share that have not started,
    # and on silent ones.
    if waited >= RESERVED_FOR and (alike.in_share or alike.is_silent):
        return Part.UNABLE
    # A machine outside the share that has a record was a substitute before.
    is_invited = alike.in_share or alike.has_record
    return Part.EXPECTED if is_invited and not alike.is_silent else Part.SPARE


def judge(
    rollout: Rollout, stage_state: VariantStage, machines: Sequence[Alike], now: float
) -> Verdict:
    """Weigh the machines of one variant in its stage."""
    waited = 0 if stage_state.since is None else now - stage_state.since
    stalled_for = 0 if rollout.moved_at is None else now - rollout.moved_at
    soak = stages.settings(rollout.plan, stage_state.stage).soak
    parts = Parts({alike: part_of(rollout, alike, soak, waited) for alike in machines})
    # A proof normally stays a proof when it falls silent. But if mainly the updated machines fall
    # silent, the release may be killing them after the soak time, and they count as missing.
    for alike in _vanished(rollout, machines):
        if parts[alike] is Part.PROOF:
            parts[alike] = Part.EXEMPT if alike.forgiven else Part.MISSING
    canaries = parts.only(lambda alike: alike.is_canary)
    # The stage of 0 % is judged by the named canaries alone. If none of them can take part, it is
    # judged by all machines, so that a substitute can give the proof.
    has_canaries = stage_state.percent == 0 and canaries.count(*_ACTIVE_CANARY) > 0
    if has_canaries:
        parts = canaries
    evidence = _weigh(rollout.plan, stage_state, parts)
    free = _free_places(
        rollout.plan, stage_state, parts, evidence, waited=waited, stalled_for=stalled_for
    )
    running = _machines(
        alike
        for alike in parts
        if alike.has_updated and same_version(alike.version, rollout.version)
    )
    return Verdict(evidence, running, has_canaries, *free)


def _vanished(rollout: Rollout, machines: Sequence[Alike]) -> list[Alike]:
    """Return the silent machines that run the version, if the release is the likely cause.

    That is assumed if all updated machines are silent, or if more than half of them are, while less
    than half of the machines on other versions are. If 6 of 10 updated machines are silent, and 2
    of 90 others, the 6 are returned. If 60 of the 90 are silent too, as in an outage, none is.
    """

    def silent_share(some: list[Alike]) -> float:
        return _machines(alike for alike in some if alike.is_silent) / max(_machines(some), 1)

    running = {alike for alike in machines if same_version(alike.version, rollout.version)}
    silent_among_updated = silent_share(
        [alike for alike in running if alike.has_updated and not alike.forgiven]
    )
    silent_among_others = silent_share([alike for alike in {*machines} - running if alike.in_group])
    is_singled_out = silent_among_updated == 1 or silent_among_updated > 0.5 > silent_among_others
    return [alike for alike in running if alike.is_silent and is_singled_out]


def _weigh(plan: Plan, stage_state: VariantStage, parts: Parts) -> Evidence:
    """Return the proofs that a stage has and needs, and whether the stage is stuck (rules 1 and 3).

    For example, a stage with 20 places (`size`) and a `success_percent` of 90 wants 18 proofs. It
    therefore tolerates two machines that are missing or have rolled back, and is stuck with three.
    `taken` is the number of machines that have updated or are updating, and `able` adds those that
    still could.
    """
    stage, is_for_canaries = stages.settings(plan, stage_state.stage), stage_state.percent == 0
    share = parts.only(lambda alike: alike.in_share)
    size, taken = share.count(*_NOT_EXEMPT), parts.count(*_HAS_PLACE)
    able = taken + parts.count(Part.EXPECTED) + (0 if is_for_canaries else parts.count(Part.SPARE))
    wanted = max(math.ceil(size * stage.success_percent / 100), 1)
    missing, rolled_back = parts.count(Part.MISSING), parts.count(Part.ROLLED_BACK)
    # A ramp has no `success_percent` of its own, and tolerates a tenth of its share.
    tolerated = size // 10 if plan.ramp else max(size - wanted, 0)
    irreplaceable = rolled_back + (share.count(Part.MISSING) if is_for_canaries else 0)
    # Rule 3: one missing machine is replaced, but not one that rolled back, or a named canary.
    is_stuck = irreplaceable > tolerated or missing + rolled_back > max(tolerated, 1)
    cause = State.ROLLED_BACK if rolled_back else State.SILENT
    return Evidence(
        members=max(size, taken + missing + rolled_back),
        updated=parts.count(*_UPDATED),
        confirmed=parts.count(Part.PROOF) if stage_state.elapsed >= stage.soak else 0,
        overdue=parts.only(lambda alike: alike.is_silent).count(*_UPDATED),
        queued=parts.only(lambda alike: alike.reason in QUEUED).count(Part.EXPECTED, Part.UPDATING),
        deferred=parts.only(lambda alike: alike.reason == Reason.MACHINE).count(Part.UPDATING),
        lost=missing,
        stuck=missing + rolled_back if is_stuck else 0,
        stuck_reason=cause.value if is_stuck else "",
        needed=max(min(wanted, able), 1),
        proofs=parts.count(Part.PROOF),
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

    For example, a stage has two places and needs both. web-2 has updated, and web-5 has failed.
    The result is (1, 1, 0) if a machine outside the share is there to be the substitute. If none
    has taken the place after the stage has waited a day, web-5 may retry: (1, 1, 1).

    Args:
        waited: the seconds for which this stage has waited.
        stalled_for: the seconds since the group last moved, perhaps in an earlier rollout.
    """
    share = parts.only(lambda alike: alike.in_share)
    size, taken = share.count(*_NOT_EXEMPT), parts.count(*_HAS_PLACE)
    has_outsiders = taken > share.count(*_HAS_PLACE)
    if _replaces_deferring_machine(stage_state, parts, waited=waited, stalled_for=stalled_for):
        # Only one place is freed, however many machines put off their reboot, because they may all
        # be waiting for the same window.
        taken -= 1
    substitutes = max(evidence.needed - taken - parts.count(Part.EXPECTED), 0)
    # The last stage needs no substitutes, because no later stage waits for its proofs.
    if size and not stages.needs_proofs(plan, stage_state):
        substitutes = 0
    free = 0 if evidence.stuck else max(max(size, 1) - taken, 0)
    places = free if (substitutes or has_outsiders) and not plan.ramp else None
    # Free places are promised to the machines that have not tried yet, and only the rest go to
    # retries. Otherwise, a new machine and a retry could both take the same place. The promise to
    # possible substitutes ends after a day, in case none of them ever takes the place.
    untried = parts.only(lambda alike: not alike.has_record and not alike.is_silent)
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
    deferring = parts.only(lambda alike: alike.reason == Reason.MACHINE)
    # If the whole group has made no progress for a day, the machine is replaced at once, even if
    # this stage has only just begun. Suppose that web-2 never reboots, and that releases are
    # frequent. web-2 could take the place in each new rollout and keep it for another day, in which
    # the group's window closes. No substitute would ever get to update.
    if stalled_for < DAY:
        deferring = deferring.only(lambda alike: min(alike.age, waited) >= DAY)
    return deferring.count(Part.UPDATING) > 0


def hold(rollout: Rollout, variant: str, machines: Sequence[Alike]) -> tuple[str, bool]:
    """Return why a variant is on hold, or "", and whether silent machines are a cause (rule 4).

    Only failures that can still go away start a hold: machines that fell silent during their update
    and are still silent, and machines that had an error and still need the version. If there is
    such a failure, the rollbacks are added, and the sum is compared with the plan's threshold.
    """
    failed = [alike for alike in machines if not alike.succeeded and not alike.forgiven]
    silent = _machines(
        alike for alike in failed if alike.strike == State.SILENT and alike.is_silent
    )
    # If the plan sets no threshold, a default applies, and an error counts only for an hour. So a
    # few full disks do not keep everyone waiting. Otherwise, errors count until machines recover.
    errors_count_for = HOUR if rollouts.has_default_rules(rollout.plan) else math.inf
    recent = [
        alike for alike in failed if alike.strike == State.FAILED and alike.age < errors_count_for
    ]
    errors = _machines(alike for alike in recent if _awaits_update(rollout, alike))
    if not silent and not errors:
        return "", False
    tally = rollout.variants.get(variant, VariantTally())
    noun = f"{variant} update" if len(rollout.variants) > 1 else "update"
    verb = "failed" if errors or tally.rolled_back else "ended in silence"
    failures = silent + errors + tally.rolled_back
    text = rollouts.over_threshold(rollout.plan, failures, tally.granted, noun, verb)
    return text, bool(text and silent)


def is_enough(rollout: Rollout, machines: int, whole: GroupCount) -> bool:
    """Return whether a group has succeeded if so many of its machines have the version."""
    success_percent = stages.settings(rollout.plan, rollout.stage).success_percent
    return machines > 0 and 100 * machines >= success_percent * whole.members


def is_wanted(rollout: Rollout, whole: GroupCount) -> bool:
    """Return whether a finished or replaced rollout still has a machine that needs its version."""
    has_older_machines = any(above(rollout.version, running) for running in whole.versions)
    return (has_older_machines or rollout.plan.downgrade) and whole.members > whole.updated


def _awaits_update(rollout: Rollout, alike: Alike) -> bool:
    """Return whether the rollout has yet to update some machines."""
    is_present = alike.in_group and alike.state != State.GONE
    return is_present and alike.reason not in EXEMPT and needs(rollout, alike.version)


def _machines(some: Iterable[Alike]) -> int:
    return sum(alike.machines for alike in some)
