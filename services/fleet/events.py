"""The input events of the scheduler: changes in the registry, and timers that have fired."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from services.fleet.goals import Goal, Origin
from services.fleet.model import Assignment, Drain, FleetMachine, Unit
from services.fleet.unit_state import UnitState


@dataclass(frozen=True, slots=True)
class UnitSet:
    """A unit was created, or its contents or desired state changed."""

    unit: Unit
    revision: int = field(default=0, compare=False)
    """The etcd revision at which the unit was last written."""


@dataclass(frozen=True, slots=True)
class UnitGone:
    """A unit was destroyed."""

    name: str


@dataclass(frozen=True, slots=True)
class MachineSet:
    """A machine joined or rejoined the cluster, or its properties changed."""

    machine: FleetMachine


@dataclass(frozen=True, slots=True)
class MachineGone:
    """A machine's lease expired."""

    machine_id: str


@dataclass(frozen=True, slots=True)
class DrainOfDownMachine:
    """The overrides of a machine that is down have changed. It may be drained for a reboot."""

    machine_id: str
    drain: Drain | None


@dataclass(frozen=True, slots=True)
class AssignmentsObserved:
    """A unit's holder and assignments as read from the registry, at startup or after a conflict."""

    unit: str
    machine: str = ""
    """The holder's machine ID, or empty if the unit has no holder."""
    assignments: Mapping[str, Assignment] = field(default_factory=dict)
    """Keyed by machine ID."""


@dataclass(frozen=True, slots=True)
class UnitReleased:
    """A unit's assignment to a machine was deleted, usually by that machine after the stop."""

    unit: str
    machine: str


@dataclass(frozen=True, slots=True)
class StateSet:
    """A machine reported the state of a unit."""

    state: UnitState


@dataclass(frozen=True, slots=True)
class HealthTimerFired:
    """`MIN_HEALTHY_S` has passed since a unit came up on a machine.

    The unit counts as healthy if it has neither failed nor restarted in that time.
    """

    unit: str
    machine: str
    since: float
    """The start time of the unit when the timer was set."""
    restarts: int = 0
    """The number of its automatic restarts at that time."""


@dataclass(frozen=True, slots=True)
class GoalSet:
    """A goal was created, or its progress was stored."""

    goal: Goal


@dataclass(frozen=True, slots=True)
class GoalGone:
    """A goal was deleted."""

    goal_id: str


@dataclass(frozen=True, slots=True, eq=False)
class DeadlinePassed:
    """The time allowed for one stage of a move or of a goal is up.

    Instances are compared by identity, so that a deadline that has been replaced is ignored.
    """

    subject: str
    """A unit's name, or a goal's ID."""
    stage: object
    """A value that identifies the step being waited for, such as the ID of a move's target."""
    seconds: float


@dataclass(frozen=True, slots=True)
class Ready:
    """The initial snapshot is complete, so the engine may start making decisions."""


Event = (
    UnitSet
    | UnitGone
    | MachineSet
    | MachineGone
    | DrainOfDownMachine
    | Origin
    | AssignmentsObserved
    | UnitReleased
    | StateSet
    | HealthTimerFired
    | GoalSet
    | GoalGone
    | DeadlinePassed
    | Ready
)
