"""The part of the API's backend that stores goals in etcd, and reads their progress.

For example, `drain` stores the request under `changed/MACHINE`, polls until the engine's leader has
written its first report, and returns that report.

A leader of base 2027-01-03 or earlier knows no goals. It stays the leader only if all newer members
have `disable_engine`. Every goal is then refused. Its own machine drains through its own API, so it
can still update.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TypeVar

from services.fleet.api.backend import Unavailable
from services.fleet.api.routes import RequestError
from services.fleet.engine import ClusterState
from services.fleet.engine.moves import describe
from services.fleet.engine.preview import preview
from services.fleet.goals import (
    DrainReport,
    Goal,
    Intent,
    PlannedMove,
    Progress,
    Rebalance,
    RemainingUnit,
    Update,
)
from services.fleet.model import Drain
from services.fleet.registry import Registry, changes, goal_keys
from services.fleet.registry.feed import DECODE_ERRORS
from services.fleet.registry.goal_keys import GOALS, LEADER, MOVER, REPORTS

T = TypeVar("T")

ANSWER_S = 20.0
"""The time within which the engine has to take up a goal. It may first have to be elected."""
TAKEOVER_S = 1.0
"""The time to wait for a newer engine to replace a leader of an older release."""
NO_LEADER = "no machine is running the scheduler"
OLDER_LEADER = "the scheduler is of an older release"
_POLL_S = 0.02


class GoalBackend:
    """The goals in the registry. The methods raise StoreError and Unavailable.

    `snapshot` returns a new copy of the cluster's state, which previews and dry runs may change.
    """

    def __init__(self, registry: Registry, snapshot: Callable[[], Awaitable[ClusterState]]) -> None:
        self._registry = registry
        self._snapshot = snapshot

    async def obstacle(self) -> str:
        """Return why no goal makes progress now, or an empty string."""
        items = await self._registry.get(LEADER, MOVER)
        if LEADER not in items:
            return NO_LEADER
        # A leader that carries out goals copies its LEADER key to MOVER. An older leader does not.
        is_mover = MOVER in items and items[MOVER].value == items[LEADER].value
        return "" if is_mover else OLDER_LEADER

    async def interruptions(self, intent: Intent) -> dict[str, str]:
        """Return the units that a request would take down for a moment, each with the reason.

        Nothing is changed.
        """
        # This has each affected unit, with an empty reason if the unit would stay available.
        moving = preview(await self._snapshot(), intent)
        return {name: reason for name, reason in moving.items() if reason}

    # Drains

    async def drain(self, machine: str, *, force: bool, keep_single_writers: bool) -> DrainReport:
        drain = Drain(goal_keys.new_id(), force, keep_single_writers)
        await self._refuse_older_leader()
        await self._registry.change_machine(machine, drain=drain)
        if await self.obstacle() == NO_LEADER:
            return await self._not_begun(machine, drain)
        return await self._answer(lambda: self._engines_report(machine, drain))

    async def drain_report(self, machine: str) -> DrainReport | None:
        """Return the report on a machine's drain, or None if it is not being drained."""
        key = f"changed/{machine}"
        item = (await self._registry.get(key)).get(key)
        # Only the overrides matter here, so an empty value stands in for the machine's
        # registration.
        drain = changes.decode_machine(machine, b"", item.value).drain if item else None
        if drain is None:
            return None
        return await self._engines_report(machine, drain) or await self._not_begun(machine, drain)

    async def _engines_report(self, machine: str, drain: Drain) -> DrainReport | None:
        """Return the leader's report on this very drain, or None if it has not written one yet."""
        item = (await self._registry.get(REPORTS + machine)).get(REPORTS + machine)
        report = goal_keys.decode_report(machine, item.value or b"") if item else None
        return report if report and report.request == drain.id else None

    async def _not_begun(self, machine: str, drain: Drain) -> DrainReport:
        """Return the report on a drain that no engine has seen yet."""
        items, _ = await self._registry.store.read(f"placed/{machine}/")
        names = (item.key.rpartition("/")[2] for item in items)
        units = (RemainingUnit(name, Progress.WAITING, "it awaits the scheduler") for name in names)
        return DrainReport(machine, drain.id, tuple(units))

    # Rebalancing

    async def rebalance(self) -> Sequence[PlannedMove]:
        goal = Rebalance(goal_keys.new_id())
        await self._refuse_older_leader()
        await self._registry.store.commit([goal_keys.store(goal)])

        async def planned() -> Sequence[PlannedMove] | None:
            stored = await self.goal(goal.id)
            return stored.moves if isinstance(stored, Rebalance) else None

        return await self._answer(planned)

    # Updates

    async def update(self, update: Update) -> Update:
        """Store an update, and return it. Raises RequestError if it is too large."""
        goal = replace(update, id=goal_keys.new_id())
        if goal.is_too_large:
            raise RequestError(413, "the update is too large", "replace fewer units at a time")
        await self._refuse_older_leader()
        await self._registry.store.commit([goal_keys.store(goal)])
        return goal

    async def goal(self, goal_id: str) -> Goal | None:
        item = (await self._registry.get(GOALS + goal_id)).get(GOALS + goal_id)
        return goal_keys.decode(goal_id, item.value or b"", item.revision) if item else None

    async def updates(self) -> list[Update]:
        """Return the stored updates, the earliest first."""
        goals = []
        items, _ = await self._registry.store.read(GOALS)
        for item in items:
            with suppress(*DECODE_ERRORS):
                goal_id = item.key.removeprefix(GOALS)
                goals.append(goal_keys.decode(goal_id, item.value or b"", item.revision))
        return [goal for goal in goals if isinstance(goal, Update)]

    async def explain(self, name: str) -> list[str]:
        """Return what the latest update of a unit is doing, or how it has failed."""
        for update in reversed(await self.updates()):
            if any(unit.name == name for unit in update.units):
                return _explain(update)
        return []

    # The leader

    async def _refuse_older_leader(self) -> None:
        """Raise RequestError if an older release still leads after `TAKEOVER_S`."""
        loop = asyncio.get_running_loop()
        end = loop.time() + TAKEOVER_S
        while await self.obstacle() == OLDER_LEADER:
            if loop.time() >= end:
                hint = "update the members that can run the scheduler"
                raise RequestError(501, OLDER_LEADER, hint)
            await asyncio.sleep(TAKEOVER_S / 5)

    async def _answer(self, read: Callable[[], Awaitable[T | None]]) -> T:
        """Poll `read` until it returns the leader's response, for at most `ANSWER_S`."""
        loop = asyncio.get_running_loop()
        pause = _POLL_S
        end = loop.time() + ANSWER_S
        while (answer := await read()) is None:
            if loop.time() >= end:
                cause = await self.obstacle() or "the scheduler has not responded"
                raise Unavailable(cause, "the request is stored; see `fleetctl health`")
            await asyncio.sleep(pause)
            pause = min(2 * pause, 0.5)
        return answer


def _explain(goal: Update) -> list[str]:
    failed = goal.failed
    if failed and failed.failure:
        result = "was rolled back" if goal.done else "is being rolled back"
        return [f"its latest update {result}: {describe(failed.name, failed.failure)}"]
    if goal.done:
        return []
    names = ", ".join(unit.name for unit in goal.current)
    return ["an update is in progress" + (f", now of {names}" if names else "")]
