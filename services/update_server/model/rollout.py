"""A rollout: one version on its way to the machines of one group.

A stage has one *place* for each machine of its share. If such a machine does not update, its place
can go to a *substitute* from outside the share. The server counts the machines periodically, and
stores what it found in each variant's `Evidence` and `VariantStage`.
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
        members: how many places the stage has.
        updated: the machines that have updated, without those in `lost`.
        proofs: those of the `updated` that were heard from after their soak time.
        overdue: those of the `updated` that have missed a check.
        needed: the soaked machines that the stage needs.
        confirmed: 0 until the stage's own soak time is over, and then the same as `proofs`.
        queued: the members that wait for one of the group's limits.
        deferred: the members that have installed the update, and put off the reboot themselves.
        lost: the machines that are missing: they may have booted the version, and are silent.
        stuck: the number of machines that are missing or have rolled back, if that is more than the
            stage tolerates. Otherwise 0.
        stuck_reason: "rolled-back" if one of the `stuck` has rolled back, or else "silent". It is
            empty while `stuck` is 0.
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
        since: when the stage began to wait for its machines. It is None while they are kept from
            updating, for example because the group is paused.
        places: how many further machines of the share may update. None means all of them.
        substitutes: how many machines outside the share may update.
        retries: how many machines may try again.
        grants: how many places were ever taken. It corrects a count of the machines that is some
            seconds old. If the count found five free places, and `grants` has grown by two since,
            three places are left.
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
    """The machine that tests an update barrier for one variant, before other machines get it.

    Attributes:
        version: the barrier.
        pilot: the machine's ID.
        passed: whether the machine has gone on from the barrier to the rollout's version, and was
            heard from after its soak time there.
        missing: whether the machine fell silent at a time when it may have booted the barrier or
            the rollout's version.
    """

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
        stage: the index of the current stage. `stage`, `percent` and `elapsed` are those of the
            variant that has come furthest. `by_variant` has each variant's own.
        percent: the share of machines that it has reached.
        elapsed: the running time of a ramp, or the time for which the stage has soaked.
        ticked_at: when `elapsed` was last brought up to date.
        members: the machines in that share at the last count.
        updated: those of the `members` that have the version. While the share is below 100 %, only
            a machine that came to the version by an update is counted here. One that was newly
            installed with the version shows nothing about the update.
        stuck: the sum of the variants' `Evidence.stuck`.
        had_members: whether the share has ever had a machine.
        skipped: the stages that an operator ended before they were done.
        granted: how many machines were granted the version or one of its barriers. `succeeded` and
            `failed` count their outcomes. A machine stays in `failed` even if a later attempt has
            succeeded.
        rolled_back: the failures that were rollbacks. `silent` counts machines that fell silent.
        brake_granted, brake_failed, brake_rolled_back: like `granted`, `failed` and `rolled_back`,
            but counted since the last reset. They decide whether the rollout stops.
        retry_before: machines that failed before this time may try again.
        resets: how often an operator has reset it.
        failed_barriers: the update barriers that have failed on machines since the last reset.
        creator_subject: the OpenID Connect subject of `created_by`, or empty.
        evidence: the last count of each variant that is below 100 %.
        unmatched: the entries of the plan's canaries that match no machine.
        vacancies: the variants whose stage has a free place for a substitute.
        cleared: the variants that have left their first stage. Suppose that the first arm64
            machine appears when metal is at 50 %. arm64 is not listed, so it starts in the first
            stage. None means that no variant is held back like this, and arm64 would start in the
            rollout's own `stage`. The value is None until some variant has left its first stage. It
            becomes None again if an operator runs `rollout advance` in the last stage.
        moved_at: when the rollout last made progress: a machine updated, soak time passed, or a
            share grew. Before any progress, it is when the rollout began to wait. It is None while
            no machine is left to update.
        stalled_at: when it was reported as stalled, or None if it is not.
        cohort: the version that is hashed with each machine's ID to put the machines in an order.
            For a hotfix, it is the release whose rollout the hotfix continues. Empty means
            `version`.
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
    resets: int = 0
    failed_barriers: tuple[str, ...] = ()
    creator_subject: str = ""
    variants: dict[str, VariantTally] = field(default_factory=dict)
    evidence: dict[str, Evidence] = field(default_factory=dict)
    unmatched: tuple[str, ...] = ()
    vacancies: tuple[str, ...] = ()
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
        strike: its worst failure since the rollout's last reset. The decision to hold or stop the
            rollout looks at this field, and not at `failure`. If a machine reports an error, but
            has already failed with another release, the new version is probably not the cause. The
            value is then "carried-over", which does not count against the rollout, and which a
            reset does not clear.
        resets: the rollout's `resets` when the record was written. If the rollout has been reset
            since then, the two numbers differ, and `strike` is ignored.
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
        blocked_since: if a running rollout waits for more than time, when it last moved.
        failed: the group's machines whose last update ended with an error or a rollback.
        silent: those that stopped reporting during an update.
        withdrawn: whether this is the group's current rollout, and its release was withdrawn.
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
    blocked_since: float | None = None
    failed: int = 0
    silent: int = 0
    withdrawn: bool = False
