"""The core of the discrete-event simulation: virtual time, the registry and invariant checks."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from random import Random

from services.fleet.model import CutOff, JobState, Unit
from services.fleet.registry import Change, Item
from services.fleet.registry.changes import put_unit
from services.fleet.registry.memory import Keys

TTL_S = 30.0
LATENCY_S = (0.001, 0.02)
"""The minimum and maximum latency of a message."""


class World:
    """The state shared by all simulated components. Times are virtual seconds from 0."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.random = Random(seed)
        self.now = 0.0
        self.keys = Keys()
        self.watchers: list[Callable[[Sequence[Item]], None]] = []
        """Callbacks that receive every registry change as it is committed."""
        self.units: dict[str, Unit] = {}
        """The units as submitted by the simulated user."""
        self.running: dict[str, set[str]] = defaultdict(set)
        """For each unit, the machines on which it has processes."""
        self.must_stay_up: set[str] = set()
        """The units that must be running on at least one machine at all times."""
        self.violations: list[str] = []
        self.down = False
        """Whether the registry is down."""
        self._changed: dict[str, float] = {}
        """For each unit, the time when its contents last changed."""
        self._had_replacement: dict[tuple[str, str], bool] = {}
        """For each unit and machine, whether the unit was running elsewhere when it was unassigned.

        A copy on another machine that exited within the last `TTL_S` still counts as running. That
        machine may have lost power, which the engine learns only when the machine's lease expires.
        """
        self._exited_at: dict[str, dict[str, float]] = defaultdict(dict)
        """For each unit and machine, the time when the unit last exited there."""
        self._timers: list[tuple[float, int, Callable[[], None]]] = []
        self._count = 0
        self._lease_expiry: dict[int, float] = {}

    # Time

    def after(self, seconds: float, action: Callable[[], None]) -> None:
        """Schedule `action` to run after a delay."""
        self._count += 1
        heappush(self._timers, (self.now + seconds, self._count, action))

    def send(self, action: Callable[[], None]) -> None:
        """Schedule `action` to run after a random network latency."""
        self.after(self.random.uniform(*LATENCY_S), action)

    def run(self, seconds: float) -> None:
        """Advance virtual time, and run the actions that become due."""
        end = self.now + seconds
        while self._timers and self._timers[0][0] <= end:
            self.now, _, action = heappop(self._timers)
            action()
        self.now = end

    # The registry

    def commit(self, change: Change) -> bool:
        """Apply a change and notify the watchers. Return whether it was applied."""
        seen = len(self.keys.history)
        applied = self.keys.apply(change)
        self._notify(seen)
        return applied

    def grant(self) -> int:
        """Create a lease that expires after `TTL_S`."""
        lease = self.keys.grant()
        self.renew(lease)
        return lease

    def renew(self, lease: int) -> bool:
        """Reset a lease's TTL. Return False if the lease has expired."""
        if not self.keys.leased(lease):
            return False
        self._lease_expiry[lease] = self.now + TTL_S
        self.after(TTL_S, lambda: self._expire(lease))
        return True

    def outage(self, seconds: float) -> None:
        """Take the registry down for a while. No lease expires, and all TTLs restart afterwards."""
        self.down = True
        self.run(seconds)
        self.down = False
        for lease in list(self._lease_expiry):
            self.renew(lease)

    def _expire(self, lease: int) -> None:
        """End a lease, unless it was renewed or has ended since this call was scheduled."""
        is_due = lease in self._lease_expiry and self.now >= self._lease_expiry[lease]
        if is_due and not self.down:
            del self._lease_expiry[lease]
            seen = len(self.keys.history)
            self.keys.expire(lease)
            self._notify(seen)

    def _notify(self, seen: int) -> None:
        """Tell the watchers of the changes that follow the first `seen` entries of the history."""
        new = self.keys.history[seen:]
        for item in new:
            kind, _, rest = item.key.partition("/")
            # The key placed/MACHINE/UNIT assigns a unit to a machine. The unit is unassigned if the
            # key is deleted, or its desired state is `inactive`. The other two states, `loaded` and
            # `launched`, both begin with an "l".
            if kind == "placed" and b'"desired":"l' not in (item.value or b""):
                machine, _, name = rest.partition("/")
                others = self._exited_at[name].items()
                recent = any(when > self.now - TTL_S for other, when in others if other != machine)
                self._had_replacement[name, machine] = recent or bool(
                    self.running[name] - {machine}
                )
        if new:
            for watcher in self.watchers:
                watcher(new)

    # User actions and invariant checks

    def submit(self, unit: Unit) -> None:
        """Create or update a unit."""
        if unit.name not in self.units or self.units[unit.name].contents != unit.contents:
            self._changed[unit.name] = self.now
        self.units[unit.name] = unit
        item = self.keys.get(f"units/{unit.name}")
        self.commit(put_unit(unit, item.revision if item else 0))

    def destroy(self, name: str) -> None:
        """Delete a unit from the registry."""
        del self.units[name]
        self.commit(Change(deletes=(f"units/{name}",)))

    def started(self, name: str, machine: str) -> None:
        """Record that a unit started on a machine, and check that no exclusive unit runs twice."""
        others = self.running[name] - {machine}
        unit = self.units.get(name)
        exclusive = unit is not None and unit.requirements.cut_off is not CutOff.KEEP
        if others and exclusive:
            self.record_violation(
                f"{name} starts on {machine} while it runs on {', '.join(sorted(others))}"
            )
        self.running[name].add(machine)

    def stopped(self, name: str, machine: str, started: float) -> None:
        """Check that an agent had a valid reason to stop a healthy unit, such as a replacement.

        `started` is the time at which the stopped copy was started.
        """
        unit = self.units.get(name)
        if unit is None or unit.desired is not JobState.LAUNCHED:
            return
        if started < max(unit.restarted, self._changed[name]):
            return  # The user has restarted or changed the unit since.
        # With `CutOff=stop`, a unit is meant to stop before its replacement starts.
        if unit.requirements.cut_off is CutOff.STOP or self.running[name] - {machine}:
            return
        # The engine was right if a replacement ran when it decided, even if that has died since.
        if self._had_replacement.get((name, machine)):
            return
        self.record_violation(f"{name} was stopped on {machine} without a replacement")

    def exited(self, name: str, machine: str) -> None:
        """Record that a unit exited on a machine, and check that it stays available if it must."""
        if machine in self.running[name]:
            self._exited_at[name][machine] = self.now
        self.running[name].discard(machine)
        if name in self.must_stay_up and not self.running[name]:
            self.record_violation(f"{name} is not running on any machine")

    def record_violation(self, message: str) -> None:
        self.violations.append(f"{self.now:.3f} s: {message}")
