"""One engine of all machines decides: the one that has the lease.

A new one builds everything from the registry. Each decision is written only if it still leads.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Sequence, Set
from contextlib import suppress

from services.fleet.engine.cluster import Cluster
from services.fleet.engine.heap_freezer import HeapFreezer
from services.fleet.engine.scheduler import Decision, step
from services.fleet.metrics import Metrics
from services.fleet.model import STEADY_S, Placement, Removal
from services.fleet.registry import Change, Guard, Registry, StoreError

log = logging.getLogger("strake.fleet.engine")

TTL_S = 10
PATIENCE_S = 0.1
"""Before a decision that was refused is thought over: what changed is on its way."""
_YIELD_EVERY = 100
"""Events after which the rest of the daemon gets a turn."""
PAUSE_S = 1.0
"""After the registry could not be reached."""
_TASKS = {Placement: "AttemptScheduleUnit", Removal: "UnscheduleUnit"}
"""What the metrics of fleet 1.0 call decisions."""


class Engine:
    """A candidate; it runs until it is cancelled."""

    def __init__(
        self, registry: Registry, number: str, ttl: int = TTL_S, metrics: Metrics | None = None
    ) -> None:
        self.cluster: Cluster | None = None
        """What it knows while it leads."""
        self._registry, self._number, self._ttl = registry, number, ttl
        self._metrics = metrics or Metrics()

    async def run(self) -> None:
        """Lead whenever nobody else does."""
        while True:
            try:
                await self._campaign()
            except StoreError as error:
                log.warning("the engine pauses: %s", error)
                self._metrics.add("fleet_engine_reconcile_failure_count_total", type="run")
                await asyncio.sleep(PAUSE_S)

    async def _campaign(self) -> None:
        """Wait until nobody leads, then lead until the lease is lost."""
        store = self._registry.store
        items, revision = await store.read("engine")
        for item in items:
            number, _, former = (item.value or b"").decode().partition(" ")
            if number == self._number and former.isdecimal():
                # A process of this machine was killed while it led: nobody else ends its lease.
                await store.revoke(int(former))
                continue
            async for _ in store.watch("engine", revision + 1, only_deletes=True):
                break
        lease = await store.grant(self._ttl)
        mine = Guard("engine", f"{self._number} {lease}".encode())
        bid = Change((Guard("engine", exists=False),), (("engine", mine.value or b""),), (), lease)
        try:
            if (await store.commit([bid]))[0]:
                await self._hold_office(lease, mine)
        finally:
            with suppress(StoreError):  # Whoever is being cancelled has to end all the same.
                await store.revoke(lease)

    async def _hold_office(self, lease: int, mine: Guard) -> None:
        """Lead until the lease is lost. Raises StoreError."""
        keeping = asyncio.create_task(self._keep(lease))
        leading = asyncio.create_task(self._lead(mine))
        try:
            await asyncio.wait((leading, keeping), return_when=asyncio.FIRST_COMPLETED)
        finally:
            self.cluster = None
            self._metrics.clear("fleet_engine_leader_start_time")
            for task in (leading, keeping):
                task.cancel()
            await asyncio.gather(leading, keeping, return_exceptions=True)
        if not leading.cancelled():
            leading.result()

    async def _keep(self, lease: int) -> None:
        while await self._registry.store.renew(lease):
            await asyncio.sleep(self._ttl / 3)

    async def _lead(self, mine: Guard) -> None:
        cluster = self.cluster = Cluster()
        log.info("this engine leads")
        self._metrics.set("fleet_engine_leader_start_time", time.time())
        with HeapFreezer(cluster) as freezer:
            async with self._registry.feed() as feed:
                async for events in feed:
                    decisions = list[Decision]()
                    for count, event in enumerate(events, 1):
                        decisions += step(cluster, event)
                        freezer.catch_up()
                        if count % _YIELD_EVERY == 0:
                            await asyncio.sleep(0)  # Leases are kept meanwhile.
                    refused = await self._registry.write(decisions, mine)
                    self._count(decisions, {one.unit for one in refused})
                    if refused:
                        feed.again(refused, PATIENCE_S)
                    if cluster.later:
                        feed.again(tuple(cluster.later), STEADY_S)
                        cluster.later.clear()

    def _count(self, decisions: Sequence[Decision], refused: Set[str]) -> None:
        self._metrics.add("fleet_engine_reconcile_count_total")
        tasks = Counter((_TASKS[type(one)], one.unit in refused) for one in decisions)
        for (task, failed), count in tasks.items():
            self._metrics.add("fleet_engine_task_count_total", count, type=task)
            if failed:
                self._metrics.add("fleet_engine_task_failure_count_total", count, type=task)
