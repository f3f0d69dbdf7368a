"""What a cluster is made of: units, machines, and what systemd says of one on the other.

All values are frozen. A change makes a new one, and whoever keeps the old one is not surprised.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

VERSION = "1.0.0"
"""The fleet whose commands and interface these are."""
STEADY_S = 3.0
"""A unit that goes on for so long after its start counts as healthy."""


class Desired(StrEnum):
    """What an operator wants of a unit."""

    INACTIVE = "inactive"
    """Known, and on no machine."""
    LOADED = "loaded"
    """On a machine, not started."""
    LAUNCHED = "launched"


class CutOff(StrEnum):
    """What a machine does with a unit when it no longer knows whether it still holds it."""

    KEEP = "keep"
    """Go on running it; the cluster may start another meanwhile."""
    STOP = "stop"
    """Stop it before anybody else may start it."""
    STAY = "stay"
    """Go on, and nobody ever starts another: it moves by command only."""


@dataclass(frozen=True, slots=True)
class Option:
    """A line of a unit file."""

    section: str
    name: str
    value: str


@dataclass(frozen=True, slots=True)
class Need:
    """What a unit takes of a machine: declared in `[X-Fleet]`, corrected by what is measured."""

    cpu: float = 0.0
    """Processors."""
    memory: int = 0
    """Bytes."""
    disk: int = 0
    ports: frozenset[int] = frozenset()

    def at_least(self, other: Need) -> Need:
        """The larger of each amount, and the ports of both."""
        return Need(
            max(self.cpu, other.cpu),
            max(self.memory, other.memory),
            max(self.disk, other.disk),
            self.ports | other.ports,
        )


@dataclass(frozen=True, slots=True)
class Wish:
    """A preference: machines with this metadata count `weight` more, or less."""

    key: str
    value: str
    weight: int = 1


@dataclass(frozen=True, slots=True)
class Requirements:
    """`[X-Fleet]`, with specifiers replaced. Globs are shell patterns on names of units."""

    machine: str = ""
    """A machine's number or its first eight characters."""
    machine_of: tuple[str, ...] = ()
    metadata: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """One of the values of each key."""
    conflicts: tuple[str, ...] = ()
    replaces: tuple[str, ...] = ()
    everywhere: bool = False
    """`Global`: on each machine that fits."""
    need: Need = Need()
    wishes: tuple[Wish, ...] = ()
    spread: str = ""
    """A key of metadata over whose values instances of one template are spread."""
    pack: bool = False
    """Fill machines one after another instead of the least loaded first."""
    cut_off: CutOff = CutOff.KEEP
    after: tuple[str, ...] = ()
    """`After=` of `[Unit]`: it starts when the start of these is over, wherever they are."""


@dataclass(frozen=True)
class Unit:
    """A unit as the cluster knows it. `text` is its stored form, which `hash` is the SHA-1 of."""

    name: str
    text: str
    desired: Desired = Desired.INACTIVE
    requirements: Requirements = Requirements()
    restarted: float = 0.0
    """Start it again if it runs since before this time."""

    @cached_property
    def hash(self) -> str:
        """Forty hexadecimal digits."""
        import hashlib

        return hashlib.sha1(self.text.encode(), usedforsecurity=False).hexdigest()


@dataclass(frozen=True, slots=True)
class Machine:
    """A member of the cluster. `number` is its /etc/machine-id."""

    number: str
    address: str = ""
    metadata: Mapping[str, str] = field(default_factory=dict)
    room: Need = Need()
    """What units may take in all; zero is unknown, and counts as endless."""
    cordoned: bool = False
    """Takes no further unit."""


@dataclass(frozen=True, slots=True)
class UnitState:
    """What systemd says of a unit on a machine."""

    name: str
    machine: str
    hash: str
    load: str = ""
    active: str = ""
    sub: str = ""
    since: float = 0.0
    """When systemd started it last, in seconds since 1970; 0 before, and when it is to stop."""
    used: Need = Need()
    """What it was measured to take, in coarse steps."""


@dataclass(frozen=True, slots=True)
class Order:
    """What a machine is told about a unit that is placed on it. `INACTIVE` is: let go of it."""

    desired: Desired = Desired.LAUNCHED
    hash: str = ""
    restarted: float = 0.0
    alone: bool = False
    """Two may never run at once, says the text with this hash."""


@dataclass(frozen=True, slots=True)
class Placement:
    """A decision of the engine, with its reason for people."""

    unit: str
    machine: str
    reason: str = ""
    order: Order = Order()
    before: str = ""
    """The machine that holds the unit until now: the same one, or one that is gone."""
    everywhere: bool = False
    """The unit is global: nobody holds it alone."""
    alone: bool = False
    """What the machine before was told is taken back at once: it must not go on when it returns."""
    meanwhile: bool = False
    """The machine before is there, and goes on with the old text until the unit does well here."""


@dataclass(frozen=True, slots=True)
class Removal:
    """A decision of the engine that a machine lets go of a unit."""

    unit: str
    machine: str
    reason: str = ""
    gone: bool = False
    """The machine is away, so that its order is deleted instead of given."""
    held: bool = False
    """It is the one that holds the unit."""
