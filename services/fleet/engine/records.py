"""Machines and units with what the engine notes about them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from services.fleet.engine.patterns import matches
from services.fleet.engine.rollout import Rollout
from services.fleet.model import CutOff, Desired, Machine, Need, Order, Unit, UnitState, Wish

UP = frozenset({"active", "reloading"})
"""Active states of a unit that is up."""
ROOM_WEIGHT = 1000
"""A full machine counts as much as this many units that take nothing."""


@dataclass(frozen=True, slots=True, eq=False)
class Shape:
    """What decides which machines fit a unit, and which of them is best.

    Units that agree in it share one object, and are told apart no further.
    """

    metadata: tuple[tuple[str, frozenset[str]], ...] = ()
    cpu: float = 0.0
    memory: int = 0
    disk: int = 0
    avoids: tuple[str, ...] = ()
    """Patterns: not beside a unit that one of them matches."""
    avoided: tuple[str, ...] = ()
    """Patterns that match this unit: not beside a unit that names one of them."""
    wishes: tuple[Wish, ...] = ()
    pack: bool = False

    def admits(self, metadata: Mapping[str, str]) -> bool:
        """Whether a machine with this metadata may come into question."""
        return all(metadata.get(key) in values for key, values in self.metadata)

    def preference(self, metadata: Mapping[str, str]) -> int:
        """The weights of all wishes that a machine fulfils."""
        return sum(wish.weight for wish in self.wishes if metadata.get(wish.key) == wish.value)


@dataclass(slots=True, eq=False)
class Host:
    """A machine, and what is on it."""

    index: int
    machine: Machine
    alive: bool = False
    jobs: dict[str, Need] = field(default_factory=dict)
    """Units with an order for this machine, and what each takes."""
    cpu: float = 0.0
    memory: int = 0
    disk: int = 0
    declared_cpu: float = 0.0
    declared_memory: int = 0
    load: int = 0
    matched: dict[str, int] = field(default_factory=dict)
    """How many units here a pattern matches."""
    named: dict[str, int] = field(default_factory=dict)
    """How many units here want nobody beside them that a pattern matches."""

    def take(self, need: Need, declared: Need, sign: int) -> None:
        """Note that a unit came (1) or went (-1). It may have been seen to `need` more."""
        if need.cpu or need.memory or need.disk:
            self.cpu += sign * need.cpu
            self.memory += sign * need.memory
            self.disk += sign * need.disk
            self.declared_cpu += sign * declared.cpu
            self.declared_memory += sign * declared.memory
        self.weigh()

    def weigh(self) -> None:
        """Work out the load: units, and the part taken of what is scarcest.

        What was only measured counts once half of the machine is in use. Below that, units that
        declare nothing are spread evenly by their number, as in fleet 1.0.
        """
        room, part = self.machine.room, 0.0
        if room.cpu:
            part = max(self.declared_cpu, 2 * self.cpu - room.cpu) / room.cpu
        if room.memory:
            part = max(part, max(self.declared_memory, 2 * self.memory - room.memory) / room.memory)
        if room.disk:
            part = max(part, self.disk / room.disk)
        self.load = len(self.jobs) + int(ROOM_WEIGHT * part)

    def obstacle(self, shape: Shape) -> str:
        """Why no more unit of this shape fits here; empty if one does."""
        machine = self.machine
        if not self.alive:
            return "away"
        if machine.cordoned:
            return "cordoned"
        for key, values in shape.metadata:
            if machine.metadata.get(key) not in values:
                return f"without {key}={' or '.join(sorted(values))}"
        room = machine.room
        if shape.cpu and room.cpu and self.cpu + shape.cpu > room.cpu + 1e-9:
            return f"without {shape.cpu:g} processors to spare"
        if shape.memory and room.memory and self.memory + shape.memory > room.memory:
            return f"without {shape.memory >> 20} MiB of memory to spare"
        if shape.disk and room.disk and self.disk + shape.disk > room.disk:
            return f"without {shape.disk >> 20} MiB of disk to spare"
        for pattern in shape.avoids:
            if self.matched.get(pattern):
                return f"with a unit that Conflicts={pattern} rules out"
        for pattern in shape.avoided:
            if self.named.get(pattern):
                return f"with a unit that wants no {pattern} beside it"
        return ""


@dataclass(slots=True, eq=False)
class Job:
    """A unit, and where it is."""

    unit: Unit
    matched: tuple[str, ...] = ()
    """All wild patterns that match its name."""
    holder: Host | None = None
    orders: dict[str, Order] = field(default_factory=dict)
    """What machines were told of it, by number."""
    seen: dict[str, UnitState] = field(default_factory=dict)
    """What machines said of it last, by number."""
    steady: dict[str, float] = field(default_factory=dict)
    """Machines on which it went on for a while after it was started, and when that was."""
    rollout: Rollout | None = None
    """Of a global unit that is changed."""
    gone: bool = False
    """Destroyed; kept until the last machine lets go of it."""
    shape: Shape | None = None
    waits: object = None
    """The list in which it waits."""
    reason: str = ""

    @property
    def wanted(self) -> bool:
        """Whether it belongs on a machine."""
        return not self.gone and self.unit.desired is not Desired.INACTIVE

    @property
    def order(self) -> Order:
        """What its holder should be told."""
        return Order(self.unit.desired, self.unit.hash, self.unit.restarted, self.alone)

    def does(self, number: str) -> bool:
        """Whether a machine says that the unit does there what is wanted."""
        state = self.seen.get(number)
        if state is None or state.hash != self.unit.hash or state.since < self.unit.restarted:
            return False
        if self.unit.desired is not Desired.LAUNCHED:
            return state.load == "loaded"
        return state.active in UP or (state.active == "inactive" and state.since > 0)

    @property
    def starting(self) -> bool:
        """Whether its start has been ordered and is not over, be it well or badly."""
        if self.unit.desired is not Desired.LAUNCHED or self.holder is None:
            return False
        number = self.holder.machine.number
        state, order = self.seen.get(number), self.orders.get(number)
        failed = state is not None and state.active == "failed" and state.hash == self.unit.hash
        told = order is not None and order.desired is not Desired.INACTIVE and self.holder.alive
        return told and not self.gone and not failed and not self.does(number)

    @property
    def alone(self) -> bool:
        """Whether two may never run at once."""
        return self.unit.requirements.cut_off is not CutOff.KEEP

    def replaces(self, other: Job) -> bool:
        """Whether it names another one in `Replaces=`."""
        return any(matches(one, other.unit.name) for one in self.unit.requirements.replaces)


def count(counts: dict[str, int], key: str, sign: int) -> None:
    """Add to or take from a number that is absent when it is zero."""
    left = counts.get(key, 0) + sign
    if left:
        counts[key] = left
    else:
        counts.pop(key, None)
