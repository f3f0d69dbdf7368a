"""The loop in which the engine's leader runs the rollout. It acts only on a change or a timeout.

A rollout brings a new revision of a group's config to its machines, one at a time. `Snapshot` is a
copy of the keys that it depends on, and `Rollout.step` turns that copy into transactions. A
*term* is the time for which this machine leads the engine, fleet's scheduler.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from services.cluster.group_config import keys
from services.cluster.group_config.history import History, Outcome
from services.cluster.group_config.rollout import Rollout
from services.cluster.group_config.snapshot import PREFIXES, Snapshot
from services.fleet.registry import Change, Guard, Item, Store
from services.lib.runtime.tasks import until_first_error

log = logging.getLogger("strake.fleet.config")

_CONFLICT_S = 1.0
"""The longest wait for the watch to deliver the keys that a transaction has depended on."""
_MAX_LOAD = 0.1
"""The share of its time that the loop may spend on steps, however many machines report."""


class Leader:
    """The rollouts of one term. `guard` holds for as long as the term lasts."""

    def __init__(self, store: Store, machine_id: str, guard: Guard) -> None:
        self._store = store
        self._guard = guard
        self._snapshot = Snapshot()
        self._rollout = Rollout(self._snapshot, machine_id)
        self._read_at: dict[str, int] = {}
        """The revision at which each prefix was first read. Earlier events are skipped."""
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Lead until cancelled. Raises StoreError."""
        for prefix in PREFIXES:  # Not all of `config/`, which includes the texts.
            items, self._read_at[prefix] = await self._store.read(prefix)
            for item in items:
                self._snapshot.observe(item)
        # One watch covers all prefixes below `config/`, so that their events arrive in order.
        watched = (keys.PREFIX, *(other for other in PREFIXES if not other.startswith(keys.PREFIX)))
        await until_first_error(self._decide(), *map(self._watch, watched))

    async def _watch(self, prefix: str) -> None:
        """Pass the changes below `prefix` to the snapshot.

        The watch begins after the earliest of the first reads. It therefore drops the changes that
        a later read has included already, and also the keys that are outside `PREFIXES`.
        """
        async for items in self._store.watch(prefix, min(self._read_at.values()) + 1):
            for item in items:
                for known, revision in self._read_at.items():
                    if item.key.startswith(known) and item.revision > revision:
                        self._observe(item)

    def _observe(self, item: Item) -> None:
        group = item.key.removeprefix(keys.GROUPS)  # For any other key, both histories are empty.
        before = self._snapshot.history(group)
        self._snapshot.observe(item)
        _log_outcomes(before, self._snapshot.history(group))
        self._changed.set()

    async def _decide(self) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            self._changed.clear()
            started = clock()
            changes = self._rollout.step(started)
            pause = (clock() - started) / _MAX_LOAD
            if changes:
                await self._commit(changes)
            else:
                deadline = self._rollout.timers.deadline
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(None if math.isinf(deadline) else deadline):
                        await self._changed.wait()
            await asyncio.sleep(pause)

    async def _commit(self, changes: Sequence[Change]) -> None:
        """Commit transactions, and wait until the snapshot shows their effects or conflicts.

        Each transaction is guarded by the revisions that some keys have in the snapshot. Whether it
        has succeeded or met a conflict, one of those keys has a new revision in etcd. Until the
        watch has delivered that revision, another step would only produce the same transaction
        again.
        """
        await self._store.commit(
            [replace(wanted, guards=(self._guard, *wanted.guards)) for wanted in changes]
        )
        with suppress(TimeoutError):
            async with asyncio.timeout(_CONFLICT_S):
                for change in changes:
                    guarded_keys = [guard.key for guard in change.guards]
                    while change.guards == self._snapshot.unchanged(*guarded_keys):
                        self._changed.clear()
                        await self._changed.wait()


def _log_outcomes(before: History, after: History) -> None:
    for revision in after.revisions:
        if revision not in before.revisions:
            failed = revision.outcome is Outcome.FAILED
            cause = f" on {revision.machine}: {revision.reason!r}" if failed else ""
            log.info(
                "config %s, revision %d: %s%s",
                after.group,
                revision.number,
                revision.outcome,
                cause,
            )
