"""The counts of a group's machines by which a rollout is judged.

Machines are not loaded one by one. The database counts those with the same facts together.

A machine *soaks* by running the new version for some time after its update.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from services.update_server.model import (
    FAILURES,
    UNDER_WAY,
    Policy,
    Reason,
    Rollout,
    State,
    same_version,
)
from services.update_server.model.settings import DEFAULT_INTERVAL
from services.update_server.policy import stages
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.rollouts import needs

HOUR = 3600
DAY = 24 * HOUR
RESERVED_FOR = 8 * DAY
"""How long a machine keeps its place without updating. That is longer than any weekly window."""
AGES = (HOUR, DAY, RESERVED_FOR)
EXEMPT = (Reason.OEM, Reason.PINNED, Reason.ARCHITECTURE)
"""The reasons of the machines that a rollout is not meant for."""


class StateCount(NamedTuple):
    """The number of machines with one state, version and reason."""

    state: str
    version: str
    reason: str
    machines: int


@dataclass(frozen=True, slots=True)
class GroupCount:
    """The counts of a whole group's machines, for one rollout.

    Attributes:
        members: the machines that have or need its version. Some have `updated` or `failed`.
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


class MachineCount(NamedTuple):
    """The number of machines with the same facts in a rollout. A deleted one has the state `gone`.

    Attributes:
        has_record: whether the rollout has counted them before. `succeeded` and `failure` are their
            outcome in it, and `strike` is their worst failure since its last reset.
        forgiven: whether an operator has since reset the rollout, or deleted the machines.
        granted: whether their last grant was this group's, on the way to the rollout's version.
        installed: whether they have installed their last update, and not been seen to boot it.
        soaked_for: how long they are known to have run the version after updating to it, rounded
            down to one of the plan's `soaks`. It is -1 if they have not updated to the version.
        overdue: whether they have missed a check.
        age: how long their records have not changed, rounded down to one of `AGES`, or to 0.
        barrier_tester: the machine's ID if it tests an update barrier, or else empty.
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
    soaked_for: float
    overdue: bool
    age: float
    barrier_tester: str
    machines: int

    @property
    def has_updated(self) -> bool:
        """Whether the machines have updated to the rollout's version."""
        return self.soaked_for >= 0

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
    machines: Sequence[MachineCount] = ()
    unmatched: tuple[str, ...] = ()
    is_complete: bool = True
    reboot_waits: frozenset[str] = frozenset()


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


def of_group(rollout: Rollout, counts: Iterable[StateCount]) -> GroupCount:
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


def needs_complete_count(rollout: Rollout, group_count: GroupCount) -> bool:
    """Return whether the rollout has to count all machines, and not only those that have failed.

    Soaked machines matter only while they can let further machines update. That is so until every
    variant has reached 100 %, and no machine is told any more to wait for a stage or its variant.
    """
    is_waiting = group_count.reasons[Reason.STAGE] or group_count.reasons[Reason.UNPROVEN]
    is_behind = any(stage_state.percent < 100 for stage_state in rollout.by_variant.values())
    return rollout.percent < 100 or is_behind or bool(is_waiting)


def is_enough(rollout: Rollout, machines: int, group_count: GroupCount) -> bool:
    """Return whether a group has succeeded if so many of its machines have the version."""
    success_percent = stages.settings(rollout.plan, rollout.stage).success_percent
    return machines > 0 and 100 * machines >= success_percent * group_count.members


def is_wanted(rollout: Rollout, group_count: GroupCount) -> bool:
    """Return whether a finished or replaced rollout still has a machine that needs its version."""
    has_older_machines = any(is_newer(rollout.version, running) for running in group_count.versions)
    is_incomplete = group_count.members > group_count.updated
    return is_incomplete and (has_older_machines or rollout.plan.downgrade)


def awaits_update(rollout: Rollout, count: MachineCount) -> bool:
    """Return whether the rollout has yet to update some machines."""
    is_present = count.in_group and count.state != State.GONE
    return is_present and count.reason not in EXEMPT and needs(rollout, count.version)


def total(counts: Iterable[MachineCount]) -> int:
    return sum(count.machines for count in counts)
