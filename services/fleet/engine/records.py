"""The scheduler's records: `MachineRecord` for a machine, or host, and `Job` for a unit."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from services.fleet.engine.failures import UP, is_serving
from services.fleet.engine.patterns import matches
from services.fleet.engine.rollout import Rollout
from services.fleet.model import (
    Affinity,
    Assignment,
    CutOff,
    FleetMachine,
    JobState,
    Outcome,
    Resources,
    Unit,
)
from services.fleet.unit_state import UnitState
from services.lib.text.sizes import mebibytes

FULL_LOAD = 1000
"""What a utilization of 100 % adds to a machine's load. Each unit adds 1.

So a machine with 3 units and a utilization of 50 % has the load 503.
"""


@dataclass(frozen=True, slots=True, eq=False)
class SchedulingClass:
    """The constraints and preferences that determine a unit's feasible and best machines.

    Units with equal values share one instance, and the machine index treats them as
    interchangeable.
    """

    metadata: tuple[tuple[str, frozenset[str]], ...] = ()
    cpu: float = 0.0
    memory: int = 0
    disk: int = 0
    conflicts: tuple[str, ...] = ()
    """The unit's own `Conflicts=` globs. It cannot share a machine with a unit that they match."""
    matched_by: tuple[str, ...] = ()
    """The globs that match this unit. It cannot share a machine with a unit that lists one."""
    affinities: tuple[Affinity, ...] = ()
    pack: bool = False
    """Whether the unit prefers the most loaded machine (bin packing) to the least loaded one."""
    needs_variables: bool = False
    """Whether the unit has variables. A fleetd that reports no `version` cannot provide them."""
    apart_from: str = ""
    """The template whose instances would share a volume with the unit, or ""."""
    avoids_full_disks: bool = False

    def matches_metadata(self, metadata: Mapping[str, str]) -> bool:
        """Return whether a machine's metadata satisfies `MachineMetadata=`."""
        for key, values in self.metadata:  # noqa: SIM110  (`all` takes three times as long)
            if metadata.get(key) not in values:
                return False
        return True

    def affinity_score(self, metadata: Mapping[str, str]) -> int:
        """Return the total weight of the affinities that a machine's metadata matches."""
        return sum(
            affinity.weight
            for affinity in self.affinities
            if metadata.get(affinity.key) == affinity.value
        )


@dataclass(slots=True, eq=False)
class MachineRecord:
    """A machine, with its assigned units and their total resource use."""

    index: int
    """The host's number in the `MachineIndex`."""
    machine: FleetMachine
    alive: bool = False
    jobs: dict[str, Resources] = field(default_factory=dict)
    """The resources accounted to each assigned unit, by unit name."""
    cpu: float = 0.0
    memory: int = 0
    disk: int = 0
    declared_cpu: float = 0.0
    """What the units have requested. `cpu` also counts their measured use beyond that."""
    declared_memory: int = 0
    load: int = 0
    matched: dict[str, int] = field(default_factory=dict)
    """For each glob, the number of units on this host that it matches."""
    named: dict[str, int] = field(default_factory=dict)
    """For each glob, the number of units on this host that list it in Conflicts= or Replaces=."""
    instances: dict[str, int] = field(default_factory=dict)
    """For each template, the number of its instances on this host."""
    interruptions: dict[str, str] = field(default_factory=dict)
    """For each unit that the machine's current drain takes down during its move, the reason."""
    departed: dict[str, Job] = field(default_factory=dict)
    """The units that have this machine as their `source`, by name."""

    def instances_of(self, job: Job) -> int:
        """Return the number of instances of a unit's template here, which may include the unit."""
        return self.instances.get(job.template, 0)

    def account(self, resources: Resources, declared: Resources, sign: int) -> None:
        """Add (`sign` 1) or subtract (`sign` -1) a unit's resources.

        `resources` exceeds `declared` if the unit was measured to use more than it requested.
        """
        if resources.cpu or resources.memory or resources.disk:
            self.cpu += sign * resources.cpu
            self.memory += sign * resources.memory
            self.disk += sign * resources.disk
            self.declared_cpu += sign * declared.cpu
            self.declared_memory += sign * declared.memory
        self.update_load()

    def update_load(self) -> None:
        """Recompute `load` from the number of units and the utilization of the scarcest resource.

        `declared_cpu` is what the units have requested, and `cpu` also includes what they were
        measured to use beyond that. The utilization of the CPUs is the higher of two values:

        - The requested share of the capacity.
        - A value for the measured use, which is 0 % up to half of the capacity, and then rises
          evenly to 100 %. On 4 CPUs, 2 in use give 0 %, 3 give 50 %, and 4 give 100 %.

        Memory is treated in the same way. While machines are less than half full, units without
        requests are thus balanced by their number alone, as in fleet 1.0.
        """
        capacity = self.machine.capacity
        utilization = 0.0
        if capacity.cpu:
            utilization = max(self.declared_cpu, 2 * self.cpu - capacity.cpu) / capacity.cpu
        if capacity.memory:
            utilization = max(
                utilization,
                max(self.declared_memory, 2 * self.memory - capacity.memory) / capacity.memory,
            )
        if capacity.disk:
            utilization = max(utilization, self.disk / capacity.disk)
        self.load = len(self.jobs) + int(FULL_LOAD * utilization)

    def infeasible_reason(self, scheduling_class: SchedulingClass) -> str:
        """Return the reason why no unit of this class fits here, or an empty string if one does."""
        machine = self.machine
        if not self.alive:
            return "down"
        if machine.cordoned:
            return "cordoned"
        if machine.disk_full and scheduling_class.avoids_full_disks:
            return "with a full disk"
        if scheduling_class.needs_variables and not machine.version:
            return "with a release that is too old for the unit's variables"
        if scheduling_class.apart_from in self.instances:
            return "with an instance that uses the same volume, whose name lacks %i"
        for key, values in scheduling_class.metadata:
            if machine.metadata.get(key) not in values:
                return f"without {key}={' or '.join(sorted(values))}"
        capacity = machine.capacity  # A capacity of 0 sets no limit.
        if (
            scheduling_class.cpu
            and capacity.cpu
            and self.cpu + scheduling_class.cpu > capacity.cpu + 1e-9
        ):
            return f"without {scheduling_class.cpu:g} free CPUs"
        if (
            scheduling_class.memory
            and capacity.memory
            and self.memory + scheduling_class.memory > capacity.memory
        ):
            return f"without {mebibytes(scheduling_class.memory)} of free memory"
        if (
            scheduling_class.disk
            and capacity.disk
            and self.disk + scheduling_class.disk > capacity.disk
        ):
            return f"without {mebibytes(scheduling_class.disk)} of free disk space"
        for pattern in scheduling_class.conflicts:
            if self.matched.get(pattern):
                return f"with a unit that matches Conflicts={pattern}"
        for pattern in scheduling_class.matched_by:
            if self.named.get(pattern):
                return f"with a unit that conflicts with or replaces {pattern}"
        return ""


@dataclass(slots=True, eq=False)
class Job:
    """A unit, with its scheduling state."""

    unit: Unit
    matched: tuple[str, ...] = ()
    """The known globs that match the unit's name."""
    template: str = ""
    """The name of the unit's template, or an empty string if the unit is no instance."""
    revision: int = 0
    """The modification revision of the stored unit."""
    holder: MachineRecord | None = None
    """The machine that owns the unit. During a move, it is the new one. A global unit has none."""
    assignments: dict[str, Assignment] = field(default_factory=dict)
    """The current assignments, by machine ID."""
    states: dict[str, UnitState] = field(default_factory=dict)
    """The last reported states, by machine ID."""
    healthy_since: dict[str, float] = field(default_factory=dict)
    """For each machine on which the unit became healthy, the start time of that run."""
    rollout: Rollout | None = None
    """The rolling update in progress. Only global units have one."""
    gone: bool = False
    """Whether the unit was destroyed. The job is kept until all machines have released it."""
    scheduling_class: SchedulingClass | None = None
    pending_key: object = None
    """The key of the pending queue that contains this job, or None."""
    reason: str = ""
    """Why the unit got its latest assignment, in the words that users are shown."""
    destination: MachineRecord | None = None
    """The machine on which the unit is to start once it has stopped on its current one."""
    source: MachineRecord | None = None
    """The machine on which the unit has stopped for a move, until that move has ended."""
    failed_moves: dict[str, str] = field(default_factory=dict)
    """Why a move to each machine has failed, by machine ID. A new request to move clears it."""

    @property
    def should_be_scheduled(self) -> bool:
        """Whether the unit should be on a machine."""
        return not self.gone and self.unit.desired is not JobState.INACTIVE

    @property
    def assignment(self) -> Assignment:
        """The assignment that the unit's holder should have."""
        return Assignment(self.unit.desired, self.unit.hash, self.unit.restarted, self.exclusive)

    @property
    def is_placed(self) -> bool:
        """Whether the unit has a live holder, from which it is not being removed."""
        return self.holder is not None and self.is_wanted_on(self.holder)

    @property
    def has_one_version(self) -> bool:
        """Whether no machine is meant to run another version than the current one.

        An assignment that tells a machine to release the unit has the hash "".
        """
        return all(
            assignment.hash in ("", self.unit.hash) for assignment in self.assignments.values()
        )

    def is_wanted_on(self, host: MachineRecord) -> bool:
        """Return whether a live machine has the unit, and has not been told to release it."""
        assignment = self.assignments.get(host.machine.id)
        return host.alive and assignment is not None and assignment.desired is not JobState.INACTIVE

    def is_serving(self, host: MachineRecord) -> bool:
        """Return whether any version of the unit is healthy on a machine, and is meant to stay."""
        return self.is_wanted_on(host) and is_serving(self.states.get(host.machine.id))

    def is_running_on(self, host: MachineRecord) -> bool:
        """Return whether the unit has processes on a machine, even if fleet did not start it."""
        state = self.states.get(host.machine.id)
        if state is None or state.sub == "exited":  # `RemainAfterExit=` keeps such a unit active.
            return False
        return state.active in UP or state.active == "activating"

    def is_converged(self, machine_id: str) -> bool:
        """Return whether a machine reports the current version of the unit in its desired state.

        A state's `since` is the time of the unit's last start, or 0 if it has never started. A unit
        that started before the latest `fleetctl restart` is not converged. A launched unit is
        converged if it is running, or if it has run and ended without a failure, as a one-shot
        service does.
        """
        state = self.states.get(machine_id)
        if state is None or state.hash != self.unit.hash or state.since < self.unit.restarted:
            return False
        if self.unit.desired is not JobState.LAUNCHED:
            return state.load == "loaded"
        return state.active in UP or (state.active == "inactive" and state.since > 0)

    def is_working(self, machine_id: str) -> bool:
        """Return whether the current version on a machine can take over from an older version.

        It must be converged, and have no pending or failed health check. A program that should keep
        running must not have exited or been stopped. A unit that systemd has skipped, because a
        start condition is not met, counts as working only if it is global.
        """
        if not self.is_converged(machine_id):
            return False
        outcome = self.states[machine_id].outcome
        if self.states[machine_id].health:  # `Health.OK` is "".
            return False
        if outcome is Outcome.SKIPPED:
            return self.unit.requirements.is_global
        return outcome not in (Outcome.EXITED, Outcome.STOPPED)

    @property
    def starting(self) -> bool:
        """Whether a live holder is about to run the unit, which has not started or failed yet."""
        if self.unit.desired is not JobState.LAUNCHED or self.holder is None:
            return False
        machine_id = self.holder.machine.id
        state = self.states.get(machine_id)
        assignment = self.assignments.get(machine_id)
        failed = state is not None and state.active == "failed" and state.hash == self.unit.hash
        assigned = (
            assignment is not None
            and assignment.desired is not JobState.INACTIVE
            and self.holder.alive
        )
        return assigned and not self.gone and not failed and not self.is_converged(machine_id)

    @property
    def exclusive(self) -> bool:
        """Whether two copies of the unit must never run at the same time."""
        return self.unit.requirements.cut_off is not CutOff.KEEP

    def replaces(self, other: Job) -> bool:
        """Return whether this unit's `Replaces=` matches `other`."""
        return any(matches(glob, other.unit.name) for glob in self.unit.requirements.replaces)


def count(counts: dict[str, int], key: str, sign: int) -> None:
    """Add `sign` to `counts[key]`, and remove the key if the result is zero."""
    total = counts.get(key, 0) + sign
    if total:
        counts[key] = total
    else:
        counts.pop(key, None)
