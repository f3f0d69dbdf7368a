"""Make the scheduled backups. This runs on every member, and one of them makes each backup.

1. Each member checks every 10 seconds whether a backup is due. The first to take a lock in etcd
   makes it in a child process, and records the `Attempt` in etcd. The others then find none due.
2. A full etcd refuses both the lock and the record. A backup matters most then, because the owner
   is about to delete keys. So the member that leads etcd makes the backups without the lock.
3. A member keeps the records that it could not write in memory, and writes them later, unless
   another member has recorded a newer attempt.

For example, with a backup every six hours, etcd fills up at 05:00. Its leader makes the backup of
06:00, and only that member's `report` shows it. When space is freed at 07:00, the record is
written, and all members expect the next backup at 12:00.

A `Report` has the records. `last` is the last attempt of any kind, `last_good` the last that has
succeeded, and `scheduled` the last that a scheduler has made. `stored` lists the backups at the
destination. After a restore, the schedule is in `paused` until the owner resumes it.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing, suppress
from dataclasses import replace
from typing import NamedTuple

from services.cluster.backup import status
from services.cluster.backup.status import Attempt, Outcome, Report, Schedule, Stored
from services.cluster.ca import records
from services.cluster.child import run_module
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.api.routes import RequestError
from services.fleet.registry import Change, Guard, Store, StoreError
from services.lib.machine.identity import API_PORT, Identity, member_url

log = logging.getLogger("strake.fleet.backup")

_MODULE = "services.cluster.backup.job"
_POLL_S = 10.0
_LOCK_POLL_S = 1.0
_JOB_TIMEOUT_S = 3600.0
_RELEASE_ATTEMPTS = 30


class OwnEtcd(NamedTuple):
    """The state of this member's etcd."""

    is_full: bool = False
    leads: bool = False


class Scheduler:
    """One member's scheduler of backups. The methods may raise StoreError.

    `lease` returns the lease of the member's registration in fleet, or None if it has none.
    """

    def __init__(
        self, store: Store, own: Identity, lease: Callable[[], int | None], etcd: GatewayConfig
    ) -> None:
        self._store = store
        self._own = own
        self._lease = lease
        self._etcd = replace(etcd, servers=etcd.servers[:1])  # The first is this member's own.
        self._local_lock = asyncio.Lock()
        self._unrecorded: list[Attempt] = []
        """The attempts not yet written to etcd: the last good one, a later failed one, or both."""
        self._superseded: Attempt | None = None
        """The last scheduled attempt that etcd had when `_unrecorded` began.

        If etcd has a different one now, another member has made a newer backup meanwhile.
        """
        self._uploaded = Stored()
        """The backups at the destination after the last good attempt, while that is unrecorded."""
        self._deleted: set[str] = set()
        """The backups that the unrecorded attempts have deleted at the destination."""
        self._seen: Attempt | None = None
        """The last scheduled attempt as of the previous poll, or None if that poll has failed."""
        self._skew = 0.0
        """The seconds by which the clock of the member that made `_seen` is ahead of this one's."""

    async def run(self) -> None:
        while True:
            try:
                await self.run_if_due()
            except StoreError:  # The agent logs that the registry is unreachable.
                self._seen = None
            await asyncio.sleep(_POLL_S)

    async def run_if_due(self) -> None:
        """Make a backup if one is due, and if it is this member's turn."""
        async with self._local_lock:
            await self._flush()
        if not await self._due():
            return
        etcd = await self.own_etcd()
        if etcd.leads or not etcd.is_full:
            async with self._turn(etcd):
                # Ask again, because another member may have made the backup during the wait.
                report = await self._due()
                if report and report.schedule:
                    await self._attempt(report.schedule, report)

    async def own_etcd(self) -> OwnEtcd:
        """Ask this member's etcd for its state. If it does not answer, both fields are False."""
        with suppress(StoreError), closing(GatewayClient(self._etcd)) as etcd:
            answer = await etcd.call("maintenance/status", {})
            is_full = any("NOSPACE" in error for error in answer.get("errors", ()))
            return OwnEtcd(is_full, leads=answer.get("leader") == answer["header"]["member_id"])
        return OwnEtcd()

    async def report(self) -> Report:
        """Return the records in etcd, as they would be if this member had written its own.

        Its unrecorded attempts are left out if another member has recorded a newer one. The files
        that they have added and deleted at the destination count in either case.
        """
        report = await status.read(self._store)
        for attempt in self._unrecorded:
            has_no_newer_attempt = report.scheduled in (self._superseded, *self._unrecorded)
            if has_no_newer_attempt:
                good = report.last_good if attempt.error else attempt
                report = replace(report, last=attempt, last_good=good, scheduled=attempt)
        if destination := self._uploaded.destination:
            known = (report.stored or Stored()).at(destination)
            names = dict.fromkeys((*known, *self._uploaded.names))
            remaining = tuple(name for name in names if name not in self._deleted)
            report = replace(report, stored=Stored(destination, remaining))
        return report

    async def run_now(self) -> Outcome:
        """Make a backup ahead of the schedule. Raises RequestError."""
        async with self._turn(await self.own_etcd()):
            report = await self.report()
            if report.paused:
                raise RequestError(
                    409, "the schedule is paused since a restore", status.RESUME_HINT
                )
            if report.schedule is None:
                hint = "set one with `fleetctl backup schedule`, or use `fleetctl backup save`"
                raise RequestError(409, "the cluster has no schedule for backups", hint)
            return await self._attempt(report.schedule, report)

    async def replace_schedule(self, schedule: Schedule) -> Outcome:
        """Make a first backup with a new schedule. If that fails, the old schedule stays."""
        async with self._locked():
            report = await self.report()
            await self._put(schedule)  # The backup must contain its own schedule.
            outcome = await self._job(schedule, report)
            if outcome.error:
                await self._put(report.schedule)
            else:
                await self._put(replace(schedule, mounted=outcome.mounted))
                await self._store.commit([Change(deletes=(status.PAUSED,))])
                await self._record(schedule, outcome, report)
                old = report.stored
                if old and old.names and not old.at(schedule.destination):
                    # The destination has changed, and backups are left at the earlier one.
                    warning = f"the schedule no longer deletes its backups in {old.destination}"
                    return replace(outcome, warning=outcome.warning or warning)
            return outcome

    async def remove_schedule(self) -> None:
        async with self._turn(await self.own_etcd()):
            await self._store.commit([Change(deletes=(status.SCHEDULE, status.PAUSED))])

    async def resume_schedule(self) -> Schedule:
        """Go on with the schedule that a restore has paused. Raises RequestError."""
        async with self._locked():
            report = await self.report()
            if report.paused:
                puts = ((status.SCHEDULE, report.paused.encode()),)
                await self._store.commit([Change(puts=puts, deletes=(status.PAUSED,))])
            if schedule := report.paused or report.schedule:
                return schedule
        hint = "set one with `fleetctl backup schedule DESTINATION`"
        raise RequestError(409, "the cluster has no schedule for backups", hint)

    async def _due(self) -> Report | None:
        """Return the records if a backup is due now, or else None."""
        report = await self.report()
        now = self._now_for(report.scheduled)
        if report.schedule is None:
            return None
        state = await records.read(self._store, records.TRUST, records.ROTATION)
        # A backup contains the CA's key, so a rotation of the CA calls for an extra backup.
        # `status.due` asks for one at once if the last backup's CA differs from `issuer`. That
        # extra backup should wait until the rotation has ended. So during a rotation, `issuer` is
        # the last backup's own CA, and only the regular backups are due.
        issuer = report.scheduled.ca if state.rotation and report.scheduled else state.trust.issuer
        when = status.due(report, issuer, now)
        return report if when is not None and when <= now else None

    def _now_for(self, last: Attempt | None) -> float:
        """Return the current time by the clock of the member that made the `last` backup.

        Suppose that backups are hourly, and B's clock is two hours ahead of A's. B would find each
        backup of A overdue, and A would find each backup of B dated in the future. They would make
        backups in turn without a pause, and soon have replaced all older ones.

        To avoid that, a member measures the skew whenever a new attempt of another member appears
        between two polls. If A sees at 10:00 a new attempt of B that is dated 12:00, A adds two
        hours to its own time. A skew of up to `MAX_SKEW_S` is ignored. An attempt that was there at
        the first poll has an unknown age, so the skew is 0 then.
        """
        now = time.time()
        if last != self._seen:
            skew = 0.0
            if last and self._seen and last.machine != self._own.address:
                skew = last.time - now
            self._skew = skew if abs(skew) > status.MAX_SKEW_S else 0.0
            self._seen = last
        return now + self._skew

    async def _attempt(self, schedule: Schedule, report: Report) -> Outcome:
        outcome = await self._job(schedule, report)
        await self._record(schedule, outcome, report)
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
            outcome = Outcome(error=f"{status.PROCESS_FAILED}: {str(error) or 'timed out'}")
        if outcome.error:
            log.error("the backup to %s has failed: %s", schedule.destination, outcome.error)
        else:
            log.info("saved and verified the backup %s in %s", outcome.name, schedule.destination)
        if outcome.warning:
            log.warning("%s", outcome.warning)
        return outcome

    async def _record(self, schedule: Schedule, outcome: Outcome, before: Report) -> None:
        """Keep an attempt in memory, and try to write it. `before` has the earlier records."""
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
        # Remember which attempt etcd has, so that `report` notices when another member replaces it.
        # `before` may show an unrecorded attempt instead, and `_superseded` is already right then.
        if before.scheduled not in self._unrecorded:
            self._superseded = before.scheduled
        if outcome.error:
            successes = [pending for pending in self._unrecorded if not pending.error]
            self._unrecorded = [*successes, attempt]
        else:
            self._unrecorded = [attempt]
            self._uploaded = Stored(schedule.destination, outcome.stored)
            earlier = (before.stored or Stored()).at(schedule.destination)
            self._deleted = {*self._deleted, *earlier} - set(outcome.stored)
        await self._flush()

    async def _flush(self) -> None:
        """Try to write the unrecorded attempts, but not over those that others have made since."""
        if not self._unrecorded:
            return
        with suppress(StoreError):
            report = await self.report()
            puts = {status.STORED: report.stored.encode()} if report.stored else {}
            # `report` shows this member's attempt only if no other member has made a newer one.
            if report.scheduled == self._unrecorded[-1]:
                for attempt in self._unrecorded:
                    puts.update(status.recording(attempt).puts)
            await self._store.commit([Change(puts=tuple(puts.items()))])
            self._unrecorded.clear()
            self._deleted.clear()
            self._uploaded = Stored()

    async def _put(self, schedule: Schedule | None) -> None:
        """Store the schedule, or delete it if it is None."""
        if schedule:
            change = Change(puts=((status.SCHEDULE, schedule.encode()),))
        else:
            change = Change(deletes=(status.SCHEDULE,))
        await self._store.commit([change])

    def _turn(self, etcd: OwnEtcd) -> AbstractAsyncContextManager[None]:
        """Return the cluster's lock, or only this member's if etcd is too full to take it."""
        if etcd.is_full:
            return self._local_lock
        return self._locked()

    @asynccontextmanager
    async def _locked(self) -> AsyncIterator[None]:
        """Hold the cluster's lock, a key whose value is the address of the member that has it.

        If this member has failed to release the lock last time, the key still has its address. It
        then takes the lock again without waiting.
        """
        address = self._own.address.encode()
        is_free = Guard(status.RUNNING, exists=False)
        is_own = Guard(status.RUNNING, address)

        async def take(guard: Guard) -> bool:
            if not (lease := self._lease()):
                raise StoreError("this member has not registered")
            change = Change(guards=(guard,), puts=((status.RUNNING, address),), lease=lease)
            return await records.commit(self._store, change)

        async with self._local_lock:
            while not (await take(is_free) or await take(is_own)):
                await asyncio.sleep(_LOCK_POLL_S)
            try:
                yield
            finally:
                await self._release(is_own)

    async def _release(self, is_own: Guard) -> None:
        """Release the lock, with retries, because no other member can make a backup until then."""
        for _ in range(_RELEASE_ATTEMPTS):
            with suppress(StoreError):
                await self._store.commit([Change(guards=(is_own,), deletes=(is_own.key,))])
                return
            await asyncio.sleep(_LOCK_POLL_S)
