"""A rollout: one version on its way to the machines of one group."""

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
    """Too many updates failed."""
    FINISHED = "finished"
    CANCELLED = "cancelled"
    SUPERSEDED = "superseded"


@dataclass(frozen=True, slots=True)
class Evidence:
    """What the machines of one variant have shown in a rollout's current share.

    Attributes:
        members: the machines that took the update or still have to.
        updated: those that took it, and run it. Of them, `confirmed` were heard from again after
            the soak, and are not `overdue`, which have missed a check.
        queued: the members that wait for one of the group's limits.
        deferred: the members that have installed the update, and put off the reboot themselves.
        stuck: the members that time will not update, most of them for `stuck_reason`. Of them,
            `lost` have left or are gone.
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


@dataclass(frozen=True, slots=True)
class VariantTally:
    """A rollout's updates on one variant. `failed` counts since the last reset."""

    granted: int = 0
    succeeded: int = 0
    failed: int = 0

    @property
    def has_only_failed(self) -> bool:
        """Whether an update has failed, and none has succeeded."""
        return self.failed > 0 and not self.succeeded


@dataclass(frozen=True, slots=True)
class BarrierTrial:
    """The pilot of an update barrier on one variant, and whether it has reached the goal."""

    version: str
    variant: str
    pilot: str
    passed: bool = False


@dataclass(frozen=True, slots=True)
class Rollout:
    """A rollout and how far it has come.

    Attributes:
        note: why it stopped, or why a paused one cannot continue, or empty.
        halted_at: when it was last paused, stopped or cancelled.
        stage: the index of the current stage.
        percent: the share of machines that it has reached.
        elapsed: the running time of a ramp, or the time for which the stage has soaked.
        ticked_at: when `elapsed` was last brought up to date.
        members: the machines in that share at the last count, and `updated` those with the version.
            Below 100 %, a machine that has the version without having updated is neither.
        stuck: the members that time will not update, most of them for `stuck_reason`. It is 0
            while the stage can succeed without them.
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
        evidence: the last count of a running rollout below 100 %, by variant.
        soaked_at: when the stage's soak ended. Its machines must be heard from after that.
        unmatched: the entries of the plan's canaries that match no machine.
        vacancies: the variants that need the version, and have no machine in the share.
        pilots: for some variants, the ID of the machine that tries the version first.
        cleared: the variants on whose evidence it has widened. None is no restriction: it has not
            widened yet, or an operator has waived the evidence.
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


@dataclass(frozen=True, slots=True)
class Participant:
    """What a machine has contributed to a group's rollout of a version.

    The record makes each machine count once. It stays when the machine leaves, or is forgotten.

    Attributes:
        member: whether the rollout's share included the machine when it was granted the update.
        failure: its worst failure, as the name of a state, or empty. `error_code` and `detail`
            describe it.
        strike: its worst failure since the rollout's reset with the number `resets`.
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


@dataclass(frozen=True, slots=True)
class Progress:
    """A rollout's progress, for display.

    Attributes:
        total: the group's machines that have or need the version, and `done` those that have it.
        needed: how many of the rollout's `members` must have it for the stage to succeed.
        status: a sentence that says what the rollout does or waits for.
        seconds_left: an estimate, or None while only an operator can move the rollout on.
        hint: how an operator can go on, or empty.
        warnings: sentences about machines that the rollout leaves out.
    """

    total: int
    done: int
    needed: int
    status: str
    seconds_left: float | None
    hint: str = ""
    warnings: tuple[str, ...] = ()
