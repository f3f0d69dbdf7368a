"""What a machine has to do about its units now.

It compares what was ordered with what there is, and remembers nothing: called again at any time,
also by an agent that was just restarted, it goes on from where things are.

While a machine cannot tell whether it still holds its units, it starts none and lets go of none.
Those with `CutOff.STOP` it stops early enough that they have ended when its lease has, since then
another machine may start them.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass, field

from services.fleet.model import CutOff, Desired, Order, Unit, UnitState

STOP_SHARE = 1 / 3
"""Of the lease's time, kept for stopping units. It is renewed after the first third: the second one
is for a member of etcd that does not answer, so that the next can be asked."""

RUNNING = frozenset({"active", "activating", "reloading", "deactivating"})
"""Active states of a unit that may have processes."""


@dataclass(frozen=True, slots=True)
class Wanted:
    """An order with the unit that it is about."""

    unit: Unit
    """As it was last read; without text while it is not known yet."""
    order: Order
    revision: int = 0
    """Of the order, in the registry."""


@dataclass(frozen=True, slots=True)
class Local:
    """A unit whose file the agent wrote: all that it knows of it while the registry is away."""

    state: UnitState
    """What systemd says, with the hash of the file."""
    cut_off: CutOff
    """What the file says."""


@dataclass(frozen=True, slots=True)
class Contact:
    """How sure a machine is of what it was told."""

    until: float
    """When its lease is over, counted from when it asked for the last renewal. Kept where it
    outlives the agent."""
    ttl: float
    current: bool
    """The orders were read under this lease, and changes of them arrive."""


@dataclass(frozen=True, slots=True)
class Load:
    """Write the unit's file and have systemd read it."""

    unit: Unit


@dataclass(frozen=True, slots=True)
class Start:
    """Start it; one that runs is started anew."""


@dataclass(frozen=True, slots=True)
class Stop:
    """Stop it; kill what is left of it at a time, if one is given."""

    by: float | None = None


@dataclass(frozen=True, slots=True)
class Unload:
    """Remove the unit's file."""


Step = Load | Start | Stop | Unload


@dataclass(frozen=True, slots=True)
class Todo:
    """What a machine has to do now, and to tell the registry."""

    steps: dict[str, list[Step]] = field(default_factory=dict)
    """By unit: what is to be done about it, one after another."""
    releases: dict[str, int] = field(default_factory=dict)
    """Units that have ended here as ordered, by the revision of the order."""
    reports: list[UnitState] = field(default_factory=list)
    """How units are, where that is news."""


def reconcile(
    wanted: Mapping[str, Wanted],
    local: Mapping[str, Local],
    reported: Mapping[str, UnitState],
    busy: Set[str],
    contact: Contact,
    now: float,
) -> Todo:
    """What is to be done.

    Args:
        wanted: the machine's orders.
        local: the units that are here.
        reported: what the registry was told of them under this lease.
        busy: units for which something is being done already.
        contact: with the registry.
        now: on the clock of `contact`.
    """
    todo = Todo()
    ending: set[str] = set()
    if now >= contact.until - STOP_SHARE * contact.ttl:
        ending = {name for name, one in local.items() if one.cut_off is CutOff.STOP}
        for name in sorted(ending - busy):
            todo.steps[name] = _end(local[name].state, contact.until)
        ending |= {n for n, one in wanted.items() if one.unit.requirements.cut_off is CutOff.STOP}
    if not contact.current or now >= contact.until:
        return todo
    for name in sorted(local.keys() - wanted.keys() - busy - ending):
        todo.steps[name] = _end(local[name].state)
    for name in sorted(wanted.keys() - busy - ending):
        one, here = wanted[name], local.get(name)
        if here is None and one.order.desired is Desired.INACTIVE:
            todo.releases[name] = one.revision
            continue
        if steps := _obey(one, here.state if here else None):
            todo.steps[name] = steps
    for name, known in local.items():
        state, said = known.state, reported.get(name)
        # Mostly they are one object. A unit that is about to start is reported when it has been.
        starts = name in busy and state.active == "inactive"
        if state is not said and state != said and name in wanted and not starts:
            todo.reports.append(state)
    return todo


def _obey(wanted: Wanted, state: UnitState | None) -> list[Step]:
    unit, order = wanted.unit, wanted.order
    if state is not None and order.desired is Desired.INACTIVE:
        return _end(state)
    if unit.hash != order.hash:
        return []  # the text is on its way
    launched = order.desired is Desired.LAUNCHED
    if state is not None and state.hash == order.hash:
        if launched:
            return [Start()] if not state.since or state.since < order.restarted else []
        if not state.since:
            return []  # If it runs, a timer, a socket or another unit has started it.
        # Loaded anew, it has never been started: the next order to launch it will.
    before = _end(state) if state is not None else []
    return [*before, Load(unit), *([Start()] if launched else [])]


def _end(state: UnitState, by: float | None = None) -> list[Step]:
    return [Stop(by), Unload()] if state.active in RUNNING else [Unload()]
