"""The engine that leads, on the world's registry."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import replace

from services.fleet.engine import Cluster, Decision, Event, Held, step
from services.fleet.engine.leader import PATIENCE_S
from services.fleet.model import STEADY_S
from services.fleet.registry import Change, Guard, Item
from services.fleet.registry.changes import decided
from services.fleet.registry.feed import KINDS, Reader, everything, held, refusals
from services.fleet.sim.world import World


class Engine:
    """Takes over at once: what the engine before has on its way is refused."""

    def __init__(self, world: World) -> None:
        self.cluster = Cluster()
        self._world, self._reader = world, Reader()
        self._mine = Guard("engine", str(world.keys.revision).encode())
        self._heard: deque[Sequence[Event]] = deque()
        world.commit(Change(puts=(("engine", self._mine.value or b""),)))
        found = [e for kind in KINDS[:-1] for e in self._reader.events(world.keys.read(kind))]
        world.watchers.append(self._hear)
        self._take(everything(found, self._places()))

    def stop(self) -> None:
        """End, as if killed."""
        self._world.watchers.remove(self._hear)

    def _hear(self, items: Sequence[Item]) -> None:
        mine = [item for item in items if item.key.startswith(KINDS)]
        events = list(self._reader.events(mine))
        if events:
            self._heard.append(events)  # A watch tells in order, whenever its messages arrive.
            self._world.send(lambda: self._take(self._heard.popleft()))

    def _take(self, events: Sequence[Event]) -> None:
        made = [decision for event in events for decision in step(self.cluster, event)]
        if made:
            self._world.send(lambda: self._write(made))
        if self.cluster.later:
            later = tuple(self.cluster.later)
            self.cluster.later.clear()
            self._world.after(STEADY_S, lambda: self._take(later))

    def _write(self, decisions: Sequence[Decision]) -> None:
        refused = set()
        for one in decisions:
            change = decided(one)
            if not self._world.commit(replace(change, guards=(self._mine, *change.guards))):
                refused.add(one.unit)
        if refused and self._hear in self._world.watchers:
            again = refusals(refused, self._places())
            self._world.after(PATIENCE_S, lambda: self._take(again))

    def _places(self) -> Iterator[Held]:
        keys = self._world.keys
        return held(keys.read("holder/"), keys.read("placed/"))
