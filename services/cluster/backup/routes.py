"""The routes below `cluster/backup`, which members serve.

A backup consists of a snapshot of etcd, and a manifest with the member's seed.

`trust` is the record of the cluster's CAs in etcd. Its `cas` are those that are trusted now, by
fingerprint, `issuer` is the one that signs new certificates, and `retired` are the earlier ones.
"""

from __future__ import annotations

import json
import time
from base64 import b64decode
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import AsyncExitStack, aclosing, closing
from dataclasses import replace

from services.cluster.backup import settings, status
from services.cluster.backup.scheduler import Scheduler
from services.cluster.backup.status import Attempt, Outcome, Schedule
from services.cluster.ca import records, seed, wire
from services.cluster.ca.bootstrap import NETWORK_CONFIG
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.api.access import Role
from services.fleet.api.routes import Json, Request, RequestError, Route, no_content, reply
from services.fleet.registry import Store
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import Identity
from services.lib.text.controls import drop_unprintable
from services.lib.transport.http import HttpResponse

_SNAPSHOT_TIMEOUT_S = 600.0
_DIGEST_BYTES = 32


class Backups:
    """The handlers. They raise RequestError or StrakeError."""

    def __init__(
        self, store: Store, own: Identity, etcd: GatewayConfig, prefix: str, scheduler: Scheduler
    ) -> None:
        self._store = store
        self._own = own
        self._prefix = prefix
        self._scheduler = scheduler
        # The first server is this member's own etcd.
        self._own_etcd = replace(
            etcd, servers=etcd.servers[:1], request_timeout=_SNAPSHOT_TIMEOUT_S
        )
        self.routes = (
            Route("GET", "cluster/backup", Role.VIEWER, self._status),
            Route("POST", "cluster/backup/contents", Role.ADMIN, self._contents),
            Route("POST", "cluster/backup/saved", Role.ADMIN, self._saved),
            Route("POST", "cluster/backup/run", Role.ADMIN, self._run),
            Route("POST", "cluster/backup/resume", Role.ADMIN, self._resume),
            Route("PUT", "cluster/backup/schedule", Role.ADMIN, self._set_schedule),
            Route("DELETE", "cluster/backup/schedule", Role.ADMIN, self._remove_schedule),
        )

    async def _status(self, _request: Request) -> HttpResponse:
        """Show the backup schedule, the last backups, and any problem."""
        report = await self._scheduler.report()
        now = time.time()
        issuer = (await records.read(self._store, records.TRUST)).trust.issuer
        schedule = report.schedule
        own_etcd = await self._scheduler.own_etcd()
        problem = status.problem(report, issuer, now, own_etcd.is_full)
        shown_schedule = None
        if schedule:
            shown_schedule = {
                "destination": schedule.destination,
                "everySeconds": schedule.every,
                "keep": schedule.keep,
                "encrypted": bool(schedule.passphrase),
                "next": wire.timestamp(status.due(report, issuer, now) or 0),
            }
        return reply(
            {
                "schedule": shown_schedule,
                "last": _describe(report.last),
                "lastGood": _describe(report.last_good),
                "problem": problem._asdict() if problem else None,
            }
        )

    async def _contents(self, request: Request) -> HttpResponse:
        """Stream the contents of a backup, from which the client writes the file.

        The first line is JSON, with the manifest and the snapshot's size. The snapshot follows.
        """
        request.require_json()
        async with AsyncExitStack() as cleanup:
            etcd = cleanup.enter_context(closing(GatewayClient(self._own_etcd)))
            store = GatewayStore(etcd, self._prefix)
            # This read also makes the member's own etcd catch up with all acknowledged writes.
            trust = (await records.read(store, records.TRUST)).trust
            now = time.time()
            member_seed = seed.of_running(self._own, trust)
            network = bool(await GatewayStore(etcd, "").get([NETWORK_CONFIG]))
            messages = etcd.stream("maintenance/snapshot", {})
            await cleanup.enter_async_context(aclosing(messages))
            first = await anext(messages)
            # The CA in the manifest must be one that the snapshot trusts. The snapshot is fixed
            # once its first message has arrived, so check now that no rotation has come in between.
            is_same = (await records.read(store, records.TRUST)).trust.cas == trust.cas
            if not is_same or member_seed.ca_fingerprint not in trust.cas:
                raise RequestError(503, "the cluster's CA has just changed", "try again")
            blob = b64decode(first.get("blob", ""))
            # etcd's count leaves out the SHA-256 with which the snapshot ends.
            bytes_left = int(first.get("remaining_bytes", 0)) + _DIGEST_BYTES
            fields = {
                "format": status.FORMAT,
                "time": now,
                "seed": json.loads(member_seed.encode()),
                "retired": trust.retired,
                "network": network,
                "size": len(blob) + bytes_left,
            }
            head = json.dumps(fields).encode() + b"\n" + blob
            # The response outlives this function, so `_body` takes over closing the connection.
            body = _body(head, messages, bytes_left, cleanup.pop_all())
        return HttpResponse(200, (("content-type", "application/octet-stream"),), body)

    async def _saved(self, request: Request) -> HttpResponse:
        """Record a backup that a person has saved."""
        fields = request.json()
        caller = request.caller
        attempt = Attempt(
            time.time(),
            caller.address or self._own.address,
            drop_unprintable(str(fields.get("file", ""))[:1024]),
            ca=str(fields.get("ca", ""))[:64],
            encrypted=fields.get("encrypted") is True,
        )
        await self._store.commit([status.recording(attempt)])
        return no_content()

    async def _run(self, request: Request) -> HttpResponse:
        """Make the scheduled backup now."""
        request.require_json()
        return self._reply(await self._scheduler.run_now())

    async def _resume(self, request: Request) -> HttpResponse:
        """Go on with the schedule of backups, which a restore has paused."""
        request.require_json()
        return reply({"destination": (await self._scheduler.resume_schedule()).destination})

    async def _set_schedule(self, request: Request) -> HttpResponse:
        """Set the schedule and the destination of backups."""
        try:
            schedule = replace(Schedule.from_json(request.json()), created=time.time())
        except ValueError as error:
            raise RequestError(400, str(error)) from None
        settings.check(schedule)
        # `mounted` says that the destination is on a file system of its own. A client's value is
        # ignored: replacing the schedule runs a first backup, which finds that out.
        outcome = await self._scheduler.replace_schedule(replace(schedule, mounted=False))
        return self._reply(outcome, "the schedule has not been changed")

    async def _remove_schedule(self, _request: Request) -> HttpResponse:
        """Remove the schedule of backups."""
        await self._scheduler.remove_schedule()
        return no_content()

    def _reply(self, outcome: Outcome, hint: str = "") -> HttpResponse:
        address = self._own.address
        if outcome.error:
            raise RequestError(409, f"the backup on {address} has failed: {outcome.error}", hint)
        fields = {"name": outcome.name, "mounted": outcome.mounted, "warning": outcome.warning}
        return reply(fields | {"member": address})


async def _body(
    head: bytes, messages: AsyncGenerator[Json], left: int, cleanup: AsyncExitStack
) -> AsyncIterator[bytes]:
    """Yield `head`, and then the `left` bytes of the snapshot that are still to come."""
    async with cleanup:
        yield head
        while left > 0:
            blob = b64decode((await anext(messages)).get("blob", ""))
            left -= len(blob)
            yield blob


def _describe(attempt: Attempt | None) -> Json | None:
    if attempt is None:
        return None
    return {
        "time": wire.timestamp(attempt.time),
        "machine": attempt.machine,
        "destination": attempt.destination,
        "encrypted": attempt.encrypted,
        "scheduled": attempt.scheduled,
        "error": attempt.error,
    }
