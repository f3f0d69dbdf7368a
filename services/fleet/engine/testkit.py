"""Test helpers that drive the scheduler without a registry."""

from __future__ import annotations

from typing import Any

from services.fleet.engine import ClusterState, Decision, pursue, step
from services.fleet.events import Event, MachineSet, Ready, StateSet, UnitReleased, UnitSet
from services.fleet.goals import DrainReport
from services.fleet.model import (
    FleetMachine,
    JobState,
    Placement,
    Removal,
    Requirements,
    Resources,
    Unit,
)
from services.fleet.unit_state import UnitState

LAUNCHED = JobState.LAUNCHED


def machine(
    name: str, capacity: Resources | None = None, cordoned: bool = False, **metadata: str
) -> FleetMachine:
    """Build a machine whose ID is `name`."""
    return FleetMachine(name, "", metadata, capacity or Resources(), cordoned)


def unit(name: str, desired: JobState = LAUNCHED, contents: str = "", **requirements: Any) -> Unit:
    """Build the unit `NAME.service`. Extra keywords are fields of `Requirements`.

    Write alternative metadata values as `{"key": "a|b"}`.
    """
    metadata = requirements.pop("metadata", {})
    values = {key: frozenset(value.split("|")) for key, value in metadata.items()}
    return Unit(f"{name}.service", contents, desired, Requirements(metadata=values, **requirements))


class Harness:
    """A scheduler with fake machines that carry out its decisions immediately."""

    def __init__(self, *machines: FleetMachine) -> None:
        self.cluster = ClusterState()
        self.decisions: list[Decision] = []
        self.reports: dict[str, DrainReport] = {}
        for member in machines:
            self.send(MachineSet(member))
        self.send(Ready())

    def send(self, *events: Event, auto_release: bool = True) -> list[Decision]:
        """Apply events, advance updates and drains, and return the placements and removals.

        Two kinds of events follow at once, and the decisions that they cause are returned too:

        - The scheduler's health timers fire, without any time passing.
        - With `auto_release`, each live machine from which a unit is removed reports that it has
          stopped the unit.
        """
        new: list[Decision] = []
        for event in events:
            new += step(self.cluster, event)
        pursued = pursue(self.cluster)
        self.reports |= {
            report.machine: report for report in pursued if isinstance(report, DrainReport)
        }
        new += [decision for decision in pursued if isinstance(decision, Decision)]
        self.decisions += new
        if self.cluster.timers:
            timers = tuple(self.cluster.timers)
            self.cluster.timers.clear()
            new += self.send(*timers, auto_release=auto_release)
        if auto_release:
            removals = [
                decision
                for decision in new
                if isinstance(decision, Removal) and not decision.machine_gone
            ]
            if removals:
                new += self.send(
                    *(UnitReleased(decision.unit, decision.machine) for decision in removals)
                )
        return new

    def submit(self, *units: Unit) -> str:
        """Submit units and return their placements as `unit:machine` pairs."""
        self.send(*(UnitSet(subject) for subject in units))
        return " ".join(
            f"{subject.name.removesuffix('.service')}:{self.holder(subject)}" for subject in units
        )

    def holder(self, subject: Unit | str) -> str:
        """Return the ID of the machine that owns a unit, or `-` if there is none."""
        job = self.cluster.jobs[subject if isinstance(subject, str) else subject.name]
        return job.holder.machine.id if job.holder else "-"

    def report_state(self, subject: Unit, active: str = "active", *machines: str) -> list[Decision]:
        """Report a unit's active state from `machines`, or by default from its holder."""
        machine_ids = machines or (self.holder(subject),)
        states = (
            UnitState(subject.name, machine_id, subject.hash, "loaded", active)
            for machine_id in machine_ids
        )
        return self.send(*map(StateSet, states))


def moves(decisions: list[Decision]) -> list[str]:
    """Format each placement as `unit>machine` and each removal as `unit<machine`."""
    signs = {Placement: ">", Removal: "<"}
    return [
        f"{decision.unit.removesuffix('.service')}{signs[type(decision)]}{decision.machine}"
        for decision in decisions
    ]
