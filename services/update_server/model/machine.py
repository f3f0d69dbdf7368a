"""A machine, what it reports, and its timeline.

An update begins when the server grants it, and passes through the states of `State`. Usually, the
group's rollout decides that. An operator can also order a version for one machine.
"""

from __future__ import annotations

import enum
import operator
from dataclasses import dataclass, fields
from typing import Any


class State(enum.StrEnum):
    """Where a machine is in an update."""

    IDLE = "idle"
    """It has nothing to install."""
    WAITING = "waiting"
    GRANTED = "granted"
    DOWNLOADING = "downloading"
    DOWNLOADED = "downloaded"
    INSTALLED = "installed"
    """The update is installed, and the machine is expected to reboot."""
    DEFERRED = "deferred"
    """The update is installed, and the machine itself puts off the reboot."""
    HELD = "held"
    """The update is installed, and the machine must not reboot without asking the server again."""
    COMPLETE = "complete"
    FAILED = "failed"
    ROLLED_BACK = "rolled-back"
    SILENT = "silent"
    """It stopped reporting in the middle of an update."""
    GONE = "gone"
    """It has not been seen for a long time. Only the figures on vulnerabilities still count it."""


BUSY = frozenset(
    {State.GRANTED, State.DOWNLOADING, State.DOWNLOADED, State.INSTALLED, State.DEFERRED}
)
"""The states that count as updating, for the limits."""

UNDER_WAY = BUSY | {State.HELD}
"""The states between a grant and its outcome."""

FAILURES = frozenset({State.FAILED, State.ROLLED_BACK, State.SILENT})


class Reason(enum.StrEnum):
    """Why a machine gets no update, or must not reboot."""

    UP_TO_DATE = "up-to-date"
    UNKNOWN_GROUP = "unknown-group"
    NO_MACHINE_ID = "no-machine-id"
    NO_PACKAGE = "no-package"
    NO_ROLLOUT = "no-rollout"
    REPOSITORY = "repository"
    WITHDRAWN = "withdrawn"
    NOT_SIGNED = "not-signed"
    SIGNED_PERCENT = "signed-percent"
    FLOOR = "floor"
    """The machine needs an update barrier first, which is withdrawn, pruned or halted."""
    MAX_VERSION = "max-version"
    OEM = "oem"
    ARCHITECTURE = "architecture"
    PINNED = "pinned"
    APPROVAL = "approval"
    PAUSED = "paused"
    STOPPED = "stopped"
    CANCELLED = "cancelled"
    STAGE = "stage"
    UNPROVEN = "unproven"
    """The machine waits for other machines of its variant to show that an update works.

    For example, the rollout is in its last stage, but arm64 is still in an earlier one, or is on
    hold. Or another arm64 machine is trying the update barrier first.
    """
    PERCENT = "percent"
    FAILED = "failed"
    ROLLED_BACK = "rolled-back"
    WINDOW = "window"
    REBOOT_HELD = "reboot-held"
    MACHINE = "machine"
    """The machine itself declined the update, or puts off the reboot."""
    MAX_CONCURRENT = "max-concurrent"
    MAX_PER_PERIOD = "max-per-period"
    MAX_PER_ZONE = "max-per-zone"
    MAX_ZONES = "max-zones"


class EventKind(enum.StrEnum):
    """The entries of a machine's timeline."""

    REGISTERED = "registered"
    MOVED = "moved"
    VERSION_CHANGED = "version-changed"
    WAITING = "waiting"
    ORDERED = "ordered"
    ORDER_CANCELLED = "order-cancelled"
    GRANTED = "granted"
    REBOOT_ALLOWED = "reboot-allowed"
    DOWNLOAD_STARTED = "download-started"
    DOWNLOAD_FINISHED = "download-finished"
    INSTALLED = "installed"
    DEFERRED = "deferred"
    DECLINED = "declined"
    REBOOTED = "rebooted"
    COMPLETE = "complete"
    FAILED = "failed"
    ROLLED_BACK = "rolled-back"
    SILENT = "silent"
    SHARED_ID = "shared-id"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class Event:
    """An entry of a machine's timeline.

    Attributes:
        version: the version that the machine ran.
        target: the version that it was updating to.
        event_type, event_result: Omaha's numbers for an event that the machine sent. They are None
            for an entry that the server wrote itself.
        error_code: Omaha's error code, without its flags.
        detail: a sentence. It may come from the machine.
        event_id: the ID that the machine repeats if it sends the event again, or empty.
    """

    kind: EventKind
    time: float = 0.0
    app_id: str = ""
    group_id: str = ""
    machine_id: str = ""
    version: str = ""
    target: str = ""
    event_type: int | None = None
    event_result: int | None = None
    error_code: int | None = None
    detail: str = ""
    event_id: str = ""


@dataclass(slots=True)
class MachineRecord:
    """One machine's use of one application.

    Attributes:
        zone: the zone that an operator assigned (`assigned_zone`), or else the one it reports.
        target: the version of its current or last update.
        changed_at: when `state` last changed.
        reason: a `Reason` from its last check, or empty. `reason_text` is the sentence.
        cleared: whether the server has allowed the reboot into `target`. That reboot has then been
            counted towards the group's limit per period.
        failed_version: the version of its last error or rollback, which was at `failed_at`.
        error_code: Omaha's code for its last failure, if it sent one. `error_text` says more.
        ordered_version: the version that an operator ordered at `ordered_at`.
        interval: the time between its checks, if an operator set one for this machine.
        labels: the `KEY=VALUE` pairs that an operator set, separated by commas.
        granted_by: the group that granted `target`. The machine may have left it since.
        granted_for: the version that the machine was on its way to when `target` was granted. If
            403.0.0 requires the barrier 402.0.0, this is 403.0.0 while `target` is 402.0.0.
        installed_in: the ID of the boot in which the machine installed `target`, or empty if its
            client sends no boot ID. It is None before the installation, and again once the update
            has succeeded or failed.
        boots: its recent boots, in the format of `policy.clones`.
        shared_at: when there was last a sign that several machines use this ID.
        logged: the number of entries that its timeline has gained since `logged_since`. That number
            is limited per hour.
        variant: on x86-64, its flavor, or empty if it reports none. Elsewhere, its architecture.
        left_version: the version from which an operator ordered it back, or empty. Rollouts do not
            bring the machine to that version again.
        updated_at: when it changed to `version`. None if it registered with that version.
        pin: the version to which its owner has pinned it, or empty.
    """

    app_id: str
    id: str
    group_id: str
    version: str
    first_seen: float
    last_seen: float
    alias: str = ""
    address: str = ""
    oem: str = ""
    board: str = ""
    zone: str = ""
    assigned_zone: str | None = None
    state: State = State.IDLE
    target: str = ""
    changed_at: float = 0.0
    reason: str = ""
    reason_text: str = ""
    cleared: bool = False
    failed_version: str = ""
    failed_at: float = 0.0
    error_code: int | None = None
    error_text: str = ""
    ordered_version: str | None = None
    ordered_at: float | None = None
    interval: int | None = None
    labels: str = ""
    granted_by: str = ""
    granted_for: str = ""
    installed_in: str | None = None
    boot_id: str = ""
    boots: str = ""
    shared_at: float | None = None
    logged: int = 0
    logged_since: float = 0.0
    variant: str = ""
    left_version: str = ""
    updated_at: float | None = None
    pin: str = ""

    def values(self) -> tuple[Any, ...]:
        """Return the fields in their order. `MachineRecord(*values)` is the quickest copy."""
        return _machine_values(self)


_machine_values = operator.attrgetter(*(field.name for field in fields(MachineRecord)))


# Nothing changes a report, but freezing it would triple the time to create one.
@dataclass(slots=True)
class Report:
    """What one request says about one application. Text that it leaves out is empty.

    Attributes:
        check: whether the machine asks for an update.
        staged: the version that it has installed and not yet booted.
        pin: the version to which its own settings pin it.
        channel: the repository's channel whose signatures it accepts.
        failed: the versions that it refuses, because they failed on it.
        wait_reason: why the machine itself puts off the reboot.
        dry_run: whether it only wants to know the answer.
        architecture: the `arch` of the request's operating system, in the client's spelling.
    """

    app_id: str
    group_id: str
    machine_id: str
    version: str
    check: bool = False
    events: tuple[Event, ...] = ()
    alias: str = ""
    address: str = ""
    oem: str = ""
    board: str = ""
    zone: str = ""
    staged: str = ""
    pin: str = ""
    channel: str = ""
    failed: tuple[str, ...] = ()
    wait_reason: str = ""
    dry_run: bool = False
    boot_id: str = ""
    architecture: str = ""

    @property
    def is_from_agent(self) -> bool:
        """Whether the client is Strake's agent. No other Omaha client sends a channel."""
        return bool(self.channel)
