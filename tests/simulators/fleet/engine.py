"""The simulated leader, which runs the real scheduler on the simulated registry."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from services.fleet.engine import ClusterState, Decision, pursue, step
from services.fleet.engine.leader import CONFLICT_DELAY_S
from services.fleet.events import AssignmentsObserved, Event
from services.fleet.goals import GoalDecision
from services.fleet.model import MIN_HEALTHY_S
from services.fleet.registry import Change, Guard, Item
from services.fleet.registry.feed import (
    KINDS,
    EventDecoder,
    conflict_events,
    observed_assignments,
    snapshot_events,
)
from services.fleet.registry.goal_keys import ORIGINS
from services.fleet.registry.registry import transaction
from tests.simulators.fleet.world import World


class Engine:
    """An engine that becomes the leader on creation.

    It writes a new value to the key `engine`, and guards each of its transactions with that value.
    Writes of the previous leader that are still under way therefore fail.
    """

    def __init__(self, world: World) -> None:
        self.cluster = ClusterState()
        self._world = world
        self._decoder = EventDecoder()
        self._leader_guard = Guard("engine", str(world.keys.revision).encode())
        self._in_flight: dict[str, deque[Sequence[Event]]] = {kind: deque() for kind in KINDS}
        self._unwritten: deque[Sequence[Decision | GoalDecision]] = deque()
        world.commit(Change(puts=(("engine", self._leader_guard.value or b""),)))
        # `KINDS` are the watched key prefixes. The last is `placed/`, which `_assignments` reads.
        items = (item for kind in (*KINDS[:-1], ORIGINS) for item in world.keys.read(kind))
        found = list(self._decoder.events(items))
        world.watchers.append(self._on_changes)
        self._process(snapshot_events(found, self._assignments()))

    def stop(self) -> None:
        """Stop abruptly, as if the process had been killed."""
        self._world.watchers.remove(self._on_changes)

    def _on_changes(self, items: Sequence[Item]) -> None:
        """Deliver changes with a random latency, as if each kind of key had its own watch.

        Changes of one kind must stay in order. So they are queued, and each delivery takes the
        oldest batch of its kind, whichever delivery comes first.
        """
        for kind in KINDS:
            of_kind = (item for item in items if item.key.startswith(kind))
            if events := list(self._decoder.events(of_kind)):
                self._in_flight[kind].append(events)
                self._world.send(partial(self._receive, kind))

    def _receive(self, kind: str) -> None:
        self._process(self._in_flight[kind].popleft())

    def _process(self, events: Sequence[Event]) -> None:
        """Pass events to the scheduler, and arrange for what it asks.

        Its decisions are written after a simulated latency. It also leaves events in `timers` and
        `new_deadlines`, which it wants to receive after some time.
        """
        cluster = self.cluster
        decisions = [
            *(found for event in events for found in step(cluster, event)),
            *pursue(cluster),
        ]
        if decisions:
            self._unwritten.append(decisions)
            self._world.send(lambda: self._write(self._unwritten.popleft()))
        if cluster.timers:
            self._world.after(MIN_HEALTHY_S, partial(self._process, tuple(cluster.timers)))
            cluster.timers.clear()
        while cluster.new_deadlines:
            deadline = cluster.new_deadlines.pop()
            self._world.after(deadline.seconds, partial(self._process, [deadline]))

    def _write(self, decisions: Sequence[Decision | GoalDecision]) -> None:
        """Commit decisions. After a failed one, send the engine the unit's stored assignments."""
        conflicts = set()
        for decision in decisions:
            change = transaction(decision)
            guards = (self._leader_guard, *change.guards)
            applied = self._world.commit(replace(change, guards=guards))
            if not applied and isinstance(decision, Decision):
                conflicts.add(decision.unit)
        is_running = self._on_changes in self._world.watchers
        if conflicts and is_running:
            events = conflict_events(conflicts, self._assignments())
            self._world.after(CONFLICT_DELAY_S, lambda: self._process(events))

    def _assignments(self) -> Iterator[AssignmentsObserved]:
        keys = self._world.keys
        return observed_assignments(keys.read("holder/"), keys.read("placed/"))
