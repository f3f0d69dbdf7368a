"""The data model shared by all fleet components: units, machines and assignments.

All types are frozen dataclasses or enums, so instances can be shared safely.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property
from typing import Any

VERSION = "1.0.0"
"""The fleet release whose commands and API this package implements."""
MIN_HEALTHY_S = 3.0
"""The time that a unit must stay up after it starts before it counts as healthy."""
START_TIMEOUT_S = 900.0
"""The time that a unit has to get ready on a machine. It may have to pull a large image."""
MAX_AMOUNT = 1 << 63
"""The bound of every amount and count that a machine reports."""
_MIN_CPU = 1e-6
"""The smallest amount of CPU, other than 0, that a machine may report."""


class JobState(StrEnum):
    """The desired or current state of a unit in the cluster, as in fleet's DSTATE and STATE."""

    INACTIVE = "inactive"
    """Stored in the registry, but not scheduled on a machine."""
    LOADED = "loaded"
    """Scheduled on a machine and loaded by its systemd, but not started."""
    LAUNCHED = "launched"


class CutOff(StrEnum):
    """The `CutOff=` policy: how to treat a unit whose machine has lost contact with etcd."""

    KEEP = "keep"
    """Keep the unit running. The engine may start a second copy on another machine."""
    STOP = "stop"
    """Stop the unit before the machine's lease expires and the engine reschedules the unit."""
    STAY = "stay"
    """Keep the unit running and never reschedule it automatically."""


class Data(StrEnum):
    """Where a unit keeps its data, as `Data=` declares it or as the unit file shows."""

    NONE = ""
    LOCAL = "local"
    """On its machine, so no planned move takes the unit away."""
    SHARED = "shared"
    DISPOSABLE = "disposable"
    AS_IMAGE = "as-image"
    """On its machine if its image declares a volume, which only that machine can tell."""


class Outcome(StrEnum):
    """What became of a unit on a machine, where systemd's active state does not tell."""

    NONE = ""
    REFUSED = "refused"
    """fleet does not control the unit, because the name belongs to a unit of the machine."""
    NOT_STARTED = "not-started"
    """systemd rejected the start, or a dependency or an assertion failed."""
    SKIPPED = "skipped"
    """A start condition is not met."""
    FINISHED = "finished"
    """The unit is meant to end, and it ended successfully."""
    EXITED = "exited"
    """The unit is meant to keep running, but its program exited successfully."""
    STOPPED = "stopped"
    """Something other than fleet stopped the unit."""
    CRASH_LOOP = "crash-loop"
    """systemd keeps restarting the unit."""


class Health(StrEnum):
    """Why a running unit cannot serve clients. Such a unit has no DNS records."""

    OK = ""
    STARTING = "starting"
    """Its container is not running yet, or its health check has not passed yet."""
    UNHEALTHY = "unhealthy"


NEVER_RAN = (Outcome.REFUSED, Outcome.NOT_STARTED)
"""The outcomes about which systemd's status and the unit's journal say nothing."""
CANNOT_STOP = "it cannot be stopped"
"""How the cause of a failed stop begins. Older agents send these words, so they must stay."""


@dataclass(frozen=True, slots=True)
class Option:
    """One `name=value` setting of a unit file, with its section."""

    section: str
    name: str
    value: str


@dataclass(frozen=True, slots=True)
class Resources:
    """CPU, memory, disk and ports: a unit's request or usage, or a machine's capacity."""

    cpu: float = 0.0
    """The number of CPUs. It may be fractional."""
    memory: int = 0
    """In bytes, like `disk`."""
    disk: int = 0
    ports: frozenset[int] = frozenset()

    def max_with(self, other: Resources) -> Resources:
        """Return the maximum of each amount, and the union of the ports."""
        return Resources(
            max(self.cpu, other.cpu),
            max(self.memory, other.memory),
            max(self.disk, other.disk),
            self.ports | other.ports,
        )

    def to_json(self) -> dict[str, Any]:
        """Return the object that the registry stores and the API sends. It omits zero amounts."""
        amounts = {
            "cpu": self.cpu,
            "memory": self.memory,
            "disk": self.disk,
            "ports": sorted(self.ports),
        }
        return {name: amount for name, amount in amounts.items() if amount}

    @classmethod
    def from_json(cls, amounts: Mapping[str, Any]) -> Resources:
        """Decode `to_json`. Raises ValueError, TypeError or AttributeError."""
        cpu = amounts.get("cpu", 0.0)
        memory = amounts.get("memory", 0)
        disk = amounts.get("disk", 0)
        ports = frozenset(amounts.get("ports", ()))
        # The bitwise operators also check the type: they raise TypeError for anything but integers.
        # `memory | disk` is in the range only if both are.
        if not (
            (cpu == 0 or _MIN_CPU <= cpu < MAX_AMOUNT)
            and 0 <= memory | disk < MAX_AMOUNT
            and (not ports or all(port & 0xFFFF == port for port in ports))
        ):
            raise ValueError("an amount is out of range")
        return cls(cpu, memory, disk, ports)


@dataclass(frozen=True, slots=True)
class Affinity:
    """A soft placement preference from `Prefer=` or `Avoid=`.

    Machines with the metadata `key=value` score `weight` higher. `Avoid=` gives a negative weight.
    """

    key: str
    value: str
    weight: int = 1


@dataclass(frozen=True, slots=True)
class Requirements:
    """A unit's scheduling requirements, parsed from `[X-Fleet]` with specifiers expanded.

    `conflicts` and `replaces` contain shell globs that match unit names.
    """

    machine: str = ""
    """`MachineID=`: a full machine ID or its first eight characters."""
    machine_of: tuple[str, ...] = ()
    """`MachineOf=`: the units whose machine this unit must share."""
    metadata: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """`MachineMetadata=`: for each key, the machine must have one of the listed values."""
    conflicts: tuple[str, ...] = ()
    replaces: tuple[str, ...] = ()
    is_global: bool = False
    """`Global=`: run the unit on every eligible machine."""
    resources: Resources = Resources()
    affinities: tuple[Affinity, ...] = ()
    spread: str = ""
    """`Spread=`: distribute a template's instances evenly over the values of this metadata key."""
    pack: bool = False
    """`Pack=`: use bin packing, which prefers the most loaded machine that fits."""
    cut_off: CutOff = CutOff.KEEP
    after: tuple[str, ...] = ()
    """`After=` in `[Unit]`: start only after these units have started or failed, on any machine."""
    run_once: bool = False
    """`RunOnce=`: after the unit has ended successfully, do not start it on another machine."""
    data: Data = Data.NONE
    shares_volume: bool = False
    """Whether all instances of the template write to a volume of one name, and so stay apart."""
    variables: str = ""
    """The ID of the variables that are stored beside the unit; see `unit.variables`."""


@dataclass(frozen=True)
class Unit:
    """A unit as stored in the registry. `contents` is the normalized unit file."""

    name: str
    contents: str
    desired: JobState = JobState.INACTIVE
    requirements: Requirements = Requirements()
    restarted: float = 0.0
    """The Unix time of the latest request to restart or to stop the unit, or 0.

    If `desired` is `LAUNCHED`, each copy that was started before this time is restarted. If it is
    `LOADED`, raising this value stops the unit, even if a timer or a socket has started it.
    """
    finished: bool = False
    """Whether a `RunOnce=` unit has ended successfully since it was last started or changed."""
    last_run: float = 0.0
    """For a timer, the latest `UnitState.last_run` of all machines that it has been on."""

    @cached_property
    def hash(self) -> str:
        """The SHA-1 of `contents` in hexadecimal."""
        import hashlib

        return hashlib.sha1(self.contents.encode(), usedforsecurity=False).hexdigest()


@dataclass(frozen=True, slots=True)
class Drain:
    """The goal of moving all units but the global ones off a cordoned machine."""

    id: str
    """Unique to each request. A new ID makes the engine retry the moves that have failed."""
    force: bool = False
    """Whether to move units away from their data, and to stop jobs and what fits nowhere else."""
    keep_single_writers: bool = False
    """Whether units stay with their data even with `force`."""


AGENT_VERSION = 1
"""From version 1 on, fleetd gives units their variables, and keeps them with their data."""


@dataclass(frozen=True, slots=True)
class FleetMachine:
    """A machine of the cluster. `id` is the content of its /etc/machine-id."""

    id: str
    address: str = ""
    metadata: Mapping[str, str] = field(default_factory=dict)
    capacity: Resources = Resources()
    """The total resources available to units. A zero amount is unknown and treated as unlimited."""
    cordoned: bool = False
    """Whether the machine is unschedulable. Units that are already on it keep running."""
    hostname: str = ""
    disk_full: bool = False
    """Whether /var is full. The machine then gets only the units that fit nowhere else."""
    kept: tuple[str, ...] = ()
    """The units that the machine keeps running although the registry disagrees.

    For example, the registry was emptied, or restored from a backup that is older than the unit.
    """
    drain: Drain | None = None
    version: int = 0
    """The `AGENT_VERSION` of its fleetd. Releases up to base 2027-01-04 report none."""


@dataclass(frozen=True, slots=True)
class Assignment:
    """The engine's instruction to one machine about one unit.

    If `desired` is `INACTIVE`, the machine must stop, unload and release the unit.
    """

    desired: JobState = JobState.LAUNCHED
    hash: str = ""
    """The `Unit.hash` of the version that the machine is to run."""
    restarted: float = 0.0
    """A copy of `Unit.restarted`."""
    exclusive: bool = False
    """Whether the unit file with this hash forbids running two copies at the same time."""
    graceful: bool = False
    """Whether the unit is stopped because it is moving.

    The machine then waits before the stop: for the end of a job that a timer has started, and for
    clients to switch to the new copy.
    """


@dataclass(frozen=True, slots=True)
class Placement:
    """A scheduling decision that assigns a unit to a machine. `reason` is shown to users."""

    unit: str
    machine: str
    reason: str = ""
    assignment: Assignment = Assignment()
    previous: str = ""
    """The ID of the machine that held the unit until now, or empty. It may equal `machine`."""
    is_global: bool = False
    """Whether the unit is global. Global units have no holder."""
    exclusive: bool = False
    """Whether to delete the previous machine's assignment, so that it cannot resume the unit."""
    overlap: bool = False
    """Whether the previous machine keeps running the old version until the new one is healthy."""


@dataclass(frozen=True, slots=True)
class Removal:
    """A scheduling decision that removes a unit from a machine."""

    unit: str
    machine: str
    reason: str = ""
    machine_gone: bool = False
    """Whether the machine is down. Its assignment is then deleted instead of set to `INACTIVE`."""
    is_holder: bool = False
    """Whether the machine is the unit's holder."""
    graceful: bool = False
    """Whether the unit is moving; see `Assignment.graceful`."""
