"""Fakes of the machine for tests of the agent."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

from services.fleet.agent.reconcile import LocalUnit
from services.fleet.model import FleetMachine, Unit
from services.fleet.unit_state import UnitState

ME = FleetMachine("a" * 32, "10.0.0.1")


@dataclass
class LeaseRecord:
    """In memory, what the agent stores across its restarts. `lease` is when its lease expires."""

    lease: float = 0.0
    registry: dict[str, Any] = field(default_factory=dict)


class LocalUnits:
    """Fake units that change state immediately and record each action in `done`."""

    def __init__(self) -> None:
        self.local: dict[str, LocalUnit] = {}
        self.done: list[str] = []
        self.changed: Callable[[], None] = lambda: None
        self._wakeup = asyncio.Event()

    def set(self, name: str, what: str, **fields: Any) -> None:
        """Change a unit's state, and record the action `what`."""
        if fields:
            before = self.local[name]
            self.local[name] = replace(before, state=replace(before.state, **fields))
        self.done.append(what)
        self._wakeup.set()
        self.changed()

    async def wait_for(self, *done: str) -> None:
        while self.done != list(done):
            self._wakeup.clear()
            await self._wakeup.wait()

    async def load(self, unit: Unit, stop_request: float = 0.0) -> None:
        state = UnitState(unit.name, ME.id, unit.hash, "loaded", "inactive", "dead")
        self.local[unit.name] = LocalUnit(
            state, unit.requirements.cut_off, stop_request, unit.contents
        )
        self.set(unit.name, "load")

    async def start(
        self, name: str, not_before: float = 0.0, *, finished: bool = False, last_run: float = 0.0
    ) -> None:
        self.set(name, "start", active="active", sub="running", since=max(1.0, not_before))

    async def stop(self, name: str, deadline: float | None = None) -> None:
        self.set(name, "stop", active="inactive", sub="dead")

    async def unload(self, name: str) -> None:
        del self.local[name]
        self.set(name, "unload")
