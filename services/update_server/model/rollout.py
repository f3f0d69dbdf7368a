"""A rollout: one version on its way to the machines of one group.

A rollout goes through *stages*, each of which covers a larger *share* of the group, such as 10 %. A
share of 20 machines gives the stage 20 *places*. A machine that has updated, and has been heard
from after running the version for the stage's *soak* time, is a *proof*. With enough proofs, the
next stage begins. If a machine of the share cannot update, a *substitute* from outside takes its
place.

Each *variant* goes through the stages on its own. A variant is a flavor of x86-64, such as metal,
or another architecture. An *update barrier* is a release that a machine must install on its way to
a later one.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, field

from services.update_server.model.settings import Plan


class RolloutState(enum.StrEnum):
    """Machines get the version while a rollout is running, and after it has finished."""

    PENDING = "pending"
    """It waits for approval."""
    RUNNING = "running"
    PAUSED = "paused"
    STOPPED = "stopped"
    """Machines have rolled the version back."""
    FINISHED = "finished"
    CANCELLED = "cancelled"
    SUPERSEDED = "superseded"


@dataclass(frozen=True, slots=True)
class Evidence:
    """What the machines of one variant have shown in a rollout's current share.

    Attributes:
        members: the places of the stage.
        updated: the machines that have updated and are not missing. Of them, `proofs` were heard
            from after their soak, and `overdue` have missed a check.
        needed: the proofs that the stage needs.
        confirmed: the proofs, once the stage has soaked.
        queued: the members that wait for one of the group's limits.
        deferred: the members that have installed the update, and put off the reboot themselves.
        lost: the machines that are missing: they may have booted the version, and are silent.
        stuck: the machines that are missing or have rolled back, if the stage cannot spare them.
    """

    members: int = 0
    updated: int = 0
    confirmed: int = 0
    overdue: int = 0
    queued: int = 0
    deferred: int = 0
    lost: int = 0
    stuck: int = 0
    stuck_reason: str = ""
    needed: int = 0
    proofs: int = 0


@dataclass(frozen=True, slots=True)
class VariantStage:
    """How far a rollout has come for one variant. `Rollout` explains the fields that it also has.

    Attributes:
        since: when the stage began to wait for its machines. None while it cannot go on.
        places: how many further machines of the share may update. None means all of them.
        substitutes: how many machines outside the share may update.
        retries: how many machines may try again.
        grants: how many places were ever taken, which shows whether a count is out of date.
        hold: why no further machine gets the version at present, or empty.
        holds_reboots: whether the hold also applies to the updates that are under way.
    """

    stage: int = 0
    percent: float = 0.0
    elapsed: float = 0.0
    since: float | None = None
    places: int | None = None
    substitutes: int = 0
    retries: int = 0
    grants: int = 0
    hold: str = ""
    holds_reboots: bool = False


@dataclass(frozen=True, slots=True)
class VariantTally:
    """A rollout's updates on one variant. `failed` and `rolled_back` count since the last reset."""

    granted: int = 0
    succeeded: int = 0
    failed: int = 0
    rolled_back: int = 0


@dataclass(frozen=True, slots=True)
class BarrierTrial:
    """The machine that tests an update barrier for one variant. `pilot` is its ID."""

    version: str
    variant: str
    pilot: str
    passed: bool = False
    missing: bool = False


@dataclass(frozen=True, slots=True)
class Rollout:
    """A rollout and how far it has come.

    Attributes:
        note: why it stopped, or why a paused one cannot continue, or empty.
        halted_at: when it was last paused, stopped or cancelled.
        stage: the index of the current stage. Like the next two, it is that of the variant that
            has come furthest. `by_variant` has each variant's own.
        percent: the share of machines that it has reached.
        elapsed: the running time of a ramp, or the time for which the stage has soaked.
        ticked_at: when `elapsed` was last brought up to date.
        members: the machines in that share at the last count, and `updated` those with the version.
            Below 100 %, a machine that has the version without having updated is neither.
        stuck: the sum of the variants' `Evidence.stuck`.
        had_members: whether the share has ever had a machine.
        skipped: the stages that an operator ended before they were done.
        granted: the machines that were granted the version or one of its barriers. Some have
            `succeeded`, and some have `failed`, even if a later attempt succeeded.
        rolled_back: the failures that were rollbacks. `silent` counts machines that fell silent.
        brake_granted: like `brake_failed` and `brake_rolled_back`, a count since the last reset.
        retry_before: machines that failed before this time may try again.
        was_paused: whether it was paused when another rollout superseded it. For a pending or
            halted one, whether it has inherited a pause.
        resets: how often an operator has reset it.
        failed_barriers: the update barriers that have failed on machines since the last reset.
        creator_subject: the OpenID Connect subject of `created_by`, or empty.
        evidence: the last count of each variant that is below 100 %.
        unmatched: the entries of the plan's canaries that match no machine.
        vacancies: the variants whose stage takes a substitute.
        cleared: the variants that have left their first stage. None means that a variant which is
            not in `by_variant` is as far as the rollout: that has not widened yet, or an operator
            has waived the evidence.
        moved_at: when a machine last updated, a stage soaked or a share grew, or when the wait for
            that began. None while there is nothing to do.
        stalled_at: when it was reported as stalled, or None if it is not.
        soaked_at: like `pilots`, what a server before schema 0004 has left. No rule reads it.
        cohort: the version that determines the order of machines. Empty means its own.
    """

    id: int
    app_id: str
    group_id: str
    version: str
    plan: Plan
    state: RolloutState
    created_at: float
    created_by: str
    approved_by: str | None = None
    note: str = ""
    halted_at: float | None = None
    ended_at: float | None = None
    stage: int = 0
    stage_started_at: float = 0.0
    percent: float = 0.0
    elapsed: float = 0.0
    ticked_at: float = 0.0
    members: int = 0
    updated: int = 0
    granted: int = 0
    succeeded: int = 0
    failed: int = 0
    rolled_back: int = 0
    silent: int = 0
    brake_granted: int = 0
    brake_failed: int = 0
    brake_rolled_back: int = 0
    retry_before: float = 0.0
    stuck: int = 0
    stuck_reason: str = ""
    had_members: bool = False
    skipped: tuple[int, ...] = ()
    was_paused: bool = False
    resets: int = 0
    failed_barriers: tuple[str, ...] = ()
    creator_subject: str = ""
    variants: dict[str, VariantTally] = field(default_factory=dict)
    evidence: dict[str, Evidence] = field(default_factory=dict)
    soaked_at: float | None = None
    unmatched: tuple[str, ...] = ()
    vacancies: tuple[str, ...] = ()
    pilots: dict[str, str] = field(default_factory=dict)
    cleared: tuple[str, ...] | None = None
    barriers: tuple[BarrierTrial, ...] = ()
    cohort: str = ""
    by_variant: dict[str, VariantStage] = field(default_factory=dict)
    moved_at: float | None = None
    stalled_at: float | None = None


@dataclass(frozen=True, slots=True)
class Participant:
    """What a machine has contributed to a group's rollout of a version.

    The record makes each machine count once. It stays when the machine leaves, or is forgotten.

    Attributes:
        member: whether a stage may wait for the machine. That ends when an operator deletes it.
        ran_for: how long it had run the version when it changed to a newer one, or None.
        failure: its worst failure, as the name of a state, or empty. `error_code` and `detail`
            describe it.
        strike: its worst failure since the rollout's reset with the number `resets`, or
            `tally.CARRIED_OVER`, which outlasts a reset.
    """

    app_id: str
    group_id: str
    version: str
    machine_id: str
    changed_at: float = 0.0
    member: bool = False
    succeeded: bool = False
    failure: str = ""
    error_code: int | None = None
    detail: str = ""
    strike: str = ""
    resets: int = 0
    variant: str = ""
    ran_for: float | None = None


@dataclass(frozen=True, slots=True)
class AwaitedMachine:
    """A machine that a rollout waits for. `text` says what it is doing."""

    id: str
    alias: str
    state: str
    last_seen: float
    text: str


@dataclass(frozen=True, slots=True)
class EarlierRollout:
    """A replaced rollout that is still on its way to some machines."""

    id: int
    version: str
    percent: float


@dataclass(frozen=True, slots=True)
class Progress:
    """A rollout's progress, for display.

    Attributes:
        total: the group's machines that have or need the version, and `done` those that have it.
        needed: how many of the rollout's `members` must have it for the stage to succeed.
        status: a sentence that says what the rollout does or waits for.
        seconds_left: an estimate, or None if none can be known.
        hint: how an operator can go on, or empty.
        warnings: sentences about machines that the rollout leaves out.
        machines: some of the machines that it waits for.
        earlier: the replaced rollouts that go on meanwhile.
    """

    total: int
    done: int
    needed: int
    status: str
    seconds_left: float | None
    hint: str = ""
    warnings: tuple[str, ...] = ()
    machines: tuple[AwaitedMachine, ...] = ()
    earlier: tuple[EarlierRollout, ...] = ()
