"""Makes the scheduled backups. Every member does, and the first to take a lock makes the next."""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

from services.fleet.api.routes import RequestError
from services.fleet.features.backup import status
from services.fleet.features.backup.status import Attempt, Outcome, Report, Schedule, Stored
from services.fleet.features.ca import records
from services.fleet.features.child import run_module
from services.fleet.registry import Change, Guard, Store, StoreError
from services.lib.machine.identity import API_PORT, Identity, member_url

log = logging.getLogger("strake.fleet.backup")

_MODULE = "services.fleet.features.backup.job"
_POLL_S, _LOCK_POLL_S, _JOB_TIMEOUT_S = 10.0, 1.0, 3600.0
_RELEASE_ATTEMPTS = 30


class Scheduler:
    """One member's part. `lease` returns the lease of its registration, or None if it has none.

    The methods may raise StoreError.
    """

    def __init__(self, store: Store, own: Identity, lease: Callable[[], int | None]) -> None:
        self._store, self._own, self._lease = store, own, lease
        self._in_turn = asyncio.Lock()

    async def run(self) -> None:
        while True:
            with suppress(StoreError):  # The agent logs that the registry is unreachable.
                if await self._due():
                    async with self._locked():
                        if (report := await self._due()) and report.schedule:
                            await self._attempt(report.schedule, report)
            await asyncio.sleep(_POLL_S)

    async def run_now(self) -> Outcome:
        """Make a backup ahead of the schedule. Raises RequestError."""
        async with self._locked():
            report = await status.read(self._store)
            if report.schedule is None:
                hint = "set one with `fleetctl backup schedule`, or use `fleetctl backup save`"
                raise RequestError(409, "the cluster has no schedule for backups", hint)
            return await self._attempt(report.schedule, report)

    async def replace_schedule(self, schedule: Schedule) -> Outcome:
        """Make a first backup with a new schedule. If that fails, the old schedule stays."""
        async with self._locked():
            report = await status.read(self._store)
            await self._put(schedule)  # The backup must contain its own schedule.
            outcome = await self._job(schedule, report)
            if outcome.error:
                await self._put(report.schedule)
            else:
                await self._put(replace(schedule, mounted=outcome.mounted))
                await self._record(schedule, outcome)
                if (old := report.stored) and old.names and not old.at(schedule.destination):
                    left = f"the schedule no longer deletes its backups in {old.destination}"
                    return replace(outcome, warning=outcome.warning or left)
            return outcome

    async def remove_schedule(self) -> None:
        async with self._locked():
            await self._put(None)

    async def _due(self) -> Report | None:
        report, now = await status.read(self._store), time.time()
        if report.schedule is None:
            return None
        state = await records.read(self._store, records.TRUST, records.ROTATION)
        # A rotation is worth one backup, at its end. It does not delay the regular ones.
        issuer = report.scheduled.ca if state.rotation and report.scheduled else state.trust.issuer
        when = status.due(report, issuer, now)
        return report if when is not None and when <= now else None

    async def _attempt(self, schedule: Schedule, report: Report) -> Outcome:
        outcome = await self._job(schedule, report)
        await self._record(schedule, outcome)
        return outcome

    async def _job(self, schedule: Schedule, report: Report) -> Outcome:
        arguments = {
            "schedule": schedule.to_json(),
            "cluster": self._own.name,
            "stored": (report.stored or Stored()).at(schedule.destination),
            "endpoint": member_url("127.0.0.1", API_PORT),
            "paths": str(self._own.paths.directory),
        }
        try:
            stdin = json.dumps(arguments).encode()
            child = await run_module(_MODULE, stdin=stdin, timeout=_JOB_TIMEOUT_S, stderr=None)
            if child.returncode:
                raise OSError(f"exit status {child.returncode}")
            outcome = Outcome.decode(child.stdout)
        except (OSError, ValueError) as error:
            outcome = Outcome(error=f"its process has failed: {str(error) or 'timed out'}")
        if outcome.error:
            log.error("the backup to %s has failed: %s", schedule.destination, outcome.error)
        else:
            log.info("saved and verified the backup %s in %s", outcome.name, schedule.destination)
        if outcome.warning:
            log.warning("%s", outcome.warning)
        return outcome

    async def _record(self, schedule: Schedule, outcome: Outcome) -> None:
        attempt = Attempt(
            time.time(),
            self._own.address,
            f"{schedule.destination.rstrip('/')}/{outcome.name}",
            outcome.error,
            outcome.ca,
            encrypted=bool(schedule.passphrase),
            scheduled=True,
            schedule=schedule.created,
            warning=outcome.warning,
        )
        change = status.recording(attempt)
        if not outcome.error:
            stored = Stored(schedule.destination, outcome.stored).encode()
            change = replace(change, puts=(*change.puts, (status.STORED, stored)))
        await self._store.commit([change])

    async def _put(self, schedule: Schedule | None) -> None:
        puts = ((status.SCHEDULE, schedule.encode()),) if schedule else ()
        await self._store.commit([Change((), puts, () if schedule else (status.SCHEDULE,))])

    @asynccontextmanager
    async def _locked(self) -> AsyncIterator[None]:
        """Hold the cluster's lock. A lock that this member failed to release is still its own."""
        own = self._own.address.encode()
        is_free, is_own = Guard(status.RUNNING, exists=False), Guard(status.RUNNING, own)

        async def take(guard: Guard) -> bool:
            if not (lease := self._lease()):
                raise StoreError("this member has not registered")
            return await records.commit(
                self._store, Change((guard,), ((guard.key, own),), (), lease)
            )

        async with self._in_turn:
            while not (await take(is_free) or await take(is_own)):
                await asyncio.sleep(_LOCK_POLL_S)
            try:
                yield
            finally:
                await self._release(is_own)

    async def _release(self, is_own: Guard) -> None:
        """Keep trying for a while, because no other member can make a backup meanwhile."""
        for _ in range(_RELEASE_ATTEMPTS):
            with suppress(StoreError):
                await self._store.commit([Change((is_own,), deletes=(is_own.key,))])
                return
            await asyncio.sleep(_LOCK_POLL_S)
