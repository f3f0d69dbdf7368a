"""The goals that an operator can give the scheduler, and the types that record their progress.

A goal is stored in etcd, so it outlasts the command that created it and the leader that began it.
The API only creates goals, and from then on only the engine changes them. An `Update` or a
`Rebalance` contains its own progress. A drain is stored with its machine, as a `model.Drain`, and
its progress is a separate `DrainReport`.

For example, `fleetctl start --replace web@1 web@2` creates an `Update` with two `UnitUpdate`s in
the phase `WAITING`. The engine takes each through `UPDATING` to `UPDATED`, and then sets `done`. If
`web@1` fails, it goes through `RESTORING` to `RESTORED` instead, and `web@2` is `SKIPPED`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from services.fleet.model import Drain, JobState, Unit

MAX_UPDATE_BYTES = 1 << 20
"""The limit for what one step of an update writes, which has to fit into one request to etcd."""
_BYTES_PER_STEP = 300
"""The estimated size of one `UnitUpdate` without its unit files."""
MAX_PARALLEL = 50
"""The units of one batch are stored in one transaction, which etcd limits to 128 operations."""
STAYS_WITH_DATA = "stays with its data"
STILL_RUNNING = "is still running"
"""How a `RemainingUnit.reason` ends for a unit with local data, and for a job that may finish."""


class Progress(StrEnum):
    """How far a unit has got with leaving a drained machine."""

    WAITING = "waiting"
    """It will move once something else has finished."""
    MOVING = "moving"
    STAYING = "staying"
    """It cannot move unless something changes."""


@dataclass(frozen=True, slots=True)
class RemainingUnit:
    """A unit that still has a copy on a drained machine."""

    name: str
    progress: Progress
    reason: str


@dataclass(frozen=True, slots=True)
class DrainReport:
    """The units that are left on a machine. The drain is complete when there are none."""

    machine: str
    request: str
    """The `id` of the drain that the report is about."""
    units: tuple[RemainingUnit, ...] = ()
    interruptions: Mapping[str, str] = field(default_factory=dict)
    """Why a healthy unit is down during its move, by name. A unit stays here after it has left."""


@dataclass(frozen=True, slots=True)
class PlannedMove:
    """One move of a rebalancing, between two machine IDs."""

    name: str
    source: str
    target: str
    reason: str


@dataclass(frozen=True, slots=True)
class Rebalance:
    """The goal of spreading the units evenly."""

    id: str
    moves: tuple[PlannedMove, ...] | None = None
    """None until the engine has planned them."""
    done: bool = False
    revision: int = field(default=0, compare=False)
    """The etcd revision at which the goal was last written, or 0 for a new goal."""


class Phase(StrEnum):
    """How far an update has got with one unit."""

    WAITING = "waiting"
    UPDATING = "updating"
    UPDATED = "updated"
    UNSCHEDULED = "unscheduled"
    """It has the new version but no machine. It had none before the update either."""
    STILL_DOWN = "still-down"
    """It was down before and fails again, so the new version is not blamed, and it is kept.

    For example, `web@2` was already down, and `web@1` has come up with the same new version.
    """
    RESTORING = "restoring"
    RESTORED = "restored"
    RESTORED_DOWN = "restored-down"
    """It has its previous version again, but that version has not come up either."""
    OVERWRITTEN = "overwritten"
    """Someone else has changed or destroyed it, so the update has left it alone."""
    SKIPPED = "skipped"


@dataclass(frozen=True, slots=True)
class Version:
    """The parts of a unit that an update replaces."""

    contents: str
    desired: JobState
    finished: bool = False
    """Whether a `RunOnce=` unit has already run successfully."""


class Wishes(NamedTuple):
    """The parts of a unit that an operator's command changes."""

    hash: str
    desired: JobState
    restarted: float

    @classmethod
    def of(cls, unit: Unit) -> Wishes:
        return cls(unit.hash, unit.desired, unit.restarted)


@dataclass(frozen=True, slots=True)
class Failure:
    """Why a unit is not up."""

    what: str
    """The words that follow "Unit NAME", such as "is unhealthy"."""
    machine: str = ""
    cause: str = ""
    has_run: bool = False
    """Whether the unit was started, so that its journal may explain the failure."""


@dataclass(frozen=True, slots=True)
class UnitUpdate:
    """One unit of an update. The fields from `old` on are set when the unit's turn comes."""

    name: str
    new: Version
    phase: Phase = Phase.WAITING
    at_request: Wishes | None = None
    """What operators had asked of the unit when the update was requested."""
    old: Version | None = None
    revision: int = 0
    """The unit's etcd revision before the update last stored it."""
    was_up: bool = False
    """Whether the unit was launched and healthy on some machine before the update."""
    had_machine: bool = False
    """Whether it had a live machine before the update, or needed none because it had finished."""
    down_on: tuple[str, ...] = ()
    """The IDs of the machines on which a global unit was already down before the update."""
    interruption: str = ""
    """Why its service is down during the update, or an empty string if it stays up."""
    failure: Failure | None = None
    restore_failure: Failure | None = None


@dataclass(frozen=True, slots=True)
class Update:
    """The goal of giving units new unit files, `parallel` instances of a template at a time."""

    id: str
    """Later updates have higher IDs."""
    units: tuple[UnitUpdate, ...]
    timeout: float = 0.0
    """The seconds within which each unit has to come up, or 0 for the engine's default."""
    done: bool = False
    revision: int = field(default=0, compare=False)
    """The etcd revision at which the goal was last written, or 0 for a new goal."""
    parallel: int = 1
    templates: tuple[str, ...] = ()
    """The templates, such as `web`, whose instances are all updated, even those created later."""

    @classmethod
    def requested(
        cls, units: Sequence[Unit], stored: Mapping[str, Unit], timeout: float, parallel: int
    ) -> Update:
        """Return the update, still without an ID, that gives `stored` units new versions."""
        steps = tuple(
            UnitUpdate(
                new.name, Version(new.contents, new.desired), at_request=Wishes.of(stored[new.name])
            )
            for new in units
        )
        templates = _whole_templates(units, stored)
        return cls("", steps, timeout, parallel=parallel, templates=templates)

    @property
    def current(self) -> list[UnitUpdate]:
        """The units that are being updated or restored."""
        return [unit for unit in self.units if unit.phase in (Phase.UPDATING, Phase.RESTORING)]

    @property
    def failed(self) -> UnitUpdate | None:
        """The unit whose failure has caused the update to be rolled back, if there is one."""
        failed = (unit for unit in self.units if unit.failure)
        return next((unit for unit in failed if unit.phase is not Phase.STILL_DOWN), None)

    @property
    def is_too_large(self) -> bool:
        """Whether the update and a batch of its units may not fit into one transaction.

        A step writes the whole update, which has each distinct unit file once, and also one batch
        of units. The estimate assumes that these units are the largest.
        """
        versions = (version for unit in self.units for version in (unit.new, unit.old) if version)
        sizes = [len(text.encode()) for text in {version.contents for version in versions}]
        batch = max(sizes) * min(self.parallel, len(self.units))
        return sum(sizes) + batch + _BYTES_PER_STEP * len(self.units) > MAX_UPDATE_BYTES


Goal = Update | Rebalance


@dataclass(frozen=True, slots=True)
class DrainRequest:
    """A drain, with the ID of its machine."""

    machine: str
    drain: Drain


@dataclass(frozen=True, slots=True)
class MetadataRequest:
    """All the metadata that a machine is to have, with the machine's ID."""

    machine: str
    metadata: Mapping[str, str]


Intent = Goal | DrainRequest | MetadataRequest
"""A request that a command is about to make.

The command can send it to the API as a preview, to learn which units the request would interrupt.
"""


@dataclass(frozen=True, slots=True)
class GoalChange:
    """The engine's decision to store a goal's progress.

    The write fails if the stored goal has changed since its `revision`.
    """

    goal: Goal
    units: tuple[tuple[Unit, int], ...] = ()
    """The units to store in the same transaction, unless one has changed since its revision."""


@dataclass(frozen=True, slots=True)
class GoalExpiry:
    """A decision that deletes a finished goal, whose client has had time to read the result."""

    goal_id: str


@dataclass(frozen=True, slots=True)
class Origin:
    """The machines that a unit may have to return to. The engine stores this for later leaders."""

    unit: str
    home: str = ""
    """The machine that has the unit's data."""
    source: str = ""
    """The machine on which the unit has stopped for a move that has not ended."""


GoalDecision = GoalChange | GoalExpiry | DrainReport | Origin


def _whole_templates(units: Sequence[Unit], stored: Mapping[str, Unit]) -> tuple[str, ...]:
    """Return the updated templates whose instances are all to end with the same file."""
    updated = {new.name: new for new in units}
    contents_by_template: dict[str, set[str]] = {
        template(name): set() for name in updated if "@" in name
    }
    for name, unit in {**stored, **updated}.items():
        is_template_file = "@." in name  # Such as web@.service.
        if is_template_file and name not in updated:
            continue
        if "@" in name and template(name) in contents_by_template:
            contents_by_template[template(name)].add(unit.contents)
    return tuple(name for name, contents in contents_by_template.items() if len(contents) == 1)


def template(name: str) -> str:
    """Return the part of a unit name before the `@`, or the whole name if it has no `@`."""
    return name.partition("@")[0]
