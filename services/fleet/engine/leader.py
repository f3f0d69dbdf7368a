"""Leader election and the scheduling loop. Only the engine that owns the `engine` key schedules.

A new leader rebuilds its state from the registry. Each decision is guarded by the leader key, so a
former leader cannot commit anything.

A leader of an older release would move units away from their data, or ignore goals altogether. If
this engine finds a leader that has not written the `MARKERS`, the keys by which a leader shows that
it does neither, it takes over at once.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Sequence, Set
from typing import TYPE_CHECKING

from services.fleet import architecture
from services.fleet.engine.heap_freezer import HeapFreezer
from services.fleet.engine.mover import pursue
from services.fleet.engine.scheduler import Decision, step
from services.fleet.engine.state import ClusterState
from services.fleet.goals import GoalDecision
from services.fleet.metrics import Metrics
from services.fleet.model import MIN_HEALTHY_S, Placement, Removal
from services.fleet.registry import Guard, Registry, StoreError
from services.fleet.registry.election import campaign
from services.fleet.registry.goal_keys import LEADER, MARKERS
from services.fleet.registry.retry import Retry
from services.fleet.scoped_tasks import TaskScope

if TYPE_CHECKING:
    from services.fleet.events import Event
    from services.fleet.registry.feed import Feed

log = logging.getLogger("strake.fleet.engine")

TTL_S = 10
CONFLICT_DELAY_S = 0.1
"""The delay before a failed decision is reconsidered, so that the conflicting change can arrive."""
_YIELD_EVERY = 100
"""The number of events after which the engine yields to the event loop."""
RETRY_DELAY_S = 1.0
"""The delay after a registry error."""
_TASKS = {Placement: "AttemptScheduleUnit", Removal: "UnscheduleUnit"}
"""The `type` label that fleet 1.0's metrics use for each kind of decision."""


class Engine:
    """A candidate in the leader election, which runs the scheduler while it is the leader."""

    def __init__(
        self,
        registry: Registry,
        machine_id: str,
        ttl: int = TTL_S,
        metrics: Metrics | None = None,
        leadership: TaskScope[Guard] | None = None,
    ) -> None:
        self.cluster: ClusterState | None = None
        """The scheduler's state, or None if this engine is not the leader."""
        self._registry = registry
        self._machine_id = machine_id
        self._ttl = ttl
        self._metrics = metrics or Metrics()
        self._leadership = leadership or TaskScope()

    async def run(self) -> None:
        """Campaign for leadership and lead, repeatedly, until cancelled."""
        retry = Retry(RETRY_DELAY_S)
        while True:
            try:
                store = self._registry.store
                await campaign(store, LEADER, self._machine_id, self._ttl, self._run_term, MARKERS)
            except StoreError as error:
                if retry.is_news(error):
                    log.warning("engine paused by a registry error: %s", error)
                self._metrics.add("fleet_engine_reconcile_failure_count_total", type="run")
                await retry.pause(error)

    async def _run_term(self, leader_guard: Guard) -> None:
        self._leadership.begin(leader_guard)
        try:
            await self._lead(leader_guard)
        finally:
            self.cluster = None
            self._leadership.end()
            self._metrics.clear("fleet_engine_leader_start_time")

    async def _lead(self, leader_guard: Guard) -> None:
        """Turn each batch of events into decisions, commit them, and set their timers.

        `step` decides what one event calls for, and `pursue` then takes the next steps of drains,
        rolling updates and rebalancing. Conflicts, timers and deadlines go back into the `feed`
        after a delay, and so cause further events.
        """
        cluster = ClusterState()
        self.cluster = cluster
        log.info("this engine is now the leader")
        self._metrics.set("fleet_engine_leader_start_time", time.time())
        unlabelled = architecture.Unlabelled()
        with HeapFreezer(cluster) as freezer:
            async with self._registry.feed() as feed:
                async for events in feed:
                    decisions = await _decide(cluster, events, freezer)
                    conflicts = await self._registry.write(decisions, leader_guard)
                    self._record_metrics(decisions, {decision.unit for decision in conflicts})
                    if conflicts:
                        await self._check_leadership(leader_guard)
                        feed.enqueue_later(conflicts, CONFLICT_DELAY_S)
                    _set_timers(cluster, feed)
                    # A machine of the default architecture does not declare it in its metadata.
                    # Once a unit asks for an architecture, or an arm64 machine joins, the leader
                    # adds that metadata, so that `MachineMetadata=` can select such a machine.
                    if machines := unlabelled.after(events):
                        await self._registry.default_metadata(
                            machines, architecture.KEY, architecture.DEFAULT
                        )

    async def _check_leadership(self, leader_guard: Guard) -> None:
        """Raise StoreError if the leader key is no longer this engine's.

        A failed commit may mean that someone has deleted or replaced the key. Renewing the lease
        would not show that, because the lease stays valid.
        """
        item = (await self._registry.get(leader_guard.key)).get(leader_guard.key)
        if item is None or item.value != leader_guard.value:
            raise StoreError("this engine is no longer the leader")

    def _record_metrics(
        self, decisions: Sequence[Decision | GoalDecision], conflicts: Set[str]
    ) -> None:
        self._metrics.add("fleet_engine_reconcile_count_total")
        tasks = Counter(
            (_TASKS[type(decision)], decision.unit in conflicts)
            for decision in decisions
            if isinstance(decision, Decision)
        )
        for (task, failed), count in tasks.items():
            self._metrics.add("fleet_engine_task_count_total", count, type=task)
            if failed:
                self._metrics.add("fleet_engine_task_failure_count_total", count, type=task)


async def _decide(
    cluster: ClusterState, events: Sequence[Event], freezer: HeapFreezer
) -> list[Decision | GoalDecision]:
    decisions: list[Decision | GoalDecision] = []
    for count, event in enumerate(events, 1):
        decisions += step(cluster, event)
        freezer.maybe_freeze()
        if count % _YIELD_EVERY == 0:
            await asyncio.sleep(0)  # Let the lease renewals run.
    decisions += pursue(cluster)
    return decisions


def _set_timers(cluster: ClusterState, feed: Feed) -> None:
    if cluster.timers:
        feed.enqueue_later(tuple(cluster.timers), MIN_HEALTHY_S)
        cluster.timers.clear()
    while cluster.new_deadlines:
        deadline = cluster.new_deadlines.pop()
        feed.enqueue_later([deadline], deadline.seconds)
