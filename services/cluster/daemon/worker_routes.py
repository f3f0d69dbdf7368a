"""The route by which a member changes shared keys for a worker.

`services.fleet.registry.delegation` has the rules.
"""

from __future__ import annotations

import logging
from dataclasses import replace

from services.fleet.api import journal_relay
from services.fleet.api.access import Role
from services.fleet.api.routes import Request, RequestError, Route, reply
from services.fleet.registry import Change, Store, delegation
from services.lib.transport.http import HttpResponse

log = logging.getLogger("strake.fleet")


class WorkerRoutes:
    """The handler of `registry/changes`."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.routes = (Route("POST", delegation.PATH, Role.ADMIN, self._commit, machines=True),)

    async def _commit(self, request: Request) -> HttpResponse:
        """Check a worker's changes to the registry, and write them on its behalf."""
        machine = request.caller.machine
        rows = request.json().get("changes")
        if not machine:
            raise RequestError(403, "only a machine can change the registry in this way")
        if not isinstance(rows, list):
            raise RequestError(400, "unable to decode body: changes is not a list")
        try:
            asked = list(map(delegation.decode, rows))
            guarded_keys = [change.guards[0].key for change in asked if change.guards]
            stored = await self._store.get(guarded_keys)
            approved = [delegation.approve(change, machine, stored) for change in asked]
        except delegation.RefusedError as error:
            log.warning("refusing a request of machine %s: %s", machine, error)
            raise RequestError(403, error.message) from error
        # `approve` returns None for a change whose guard has already failed. Such a change is not
        # written, and is reported as not applied.
        writes = [await self._leased(change) for change in approved if change]
        results = iter(await self._store.commit(writes))
        return reply({"applied": [change is not None and next(results) for change in approved]})

    async def _leased(self, change: Change) -> Change:
        """Attach a lease to a response with a journal, and return other changes as they are.

        A machine responds to a request for its journal in a key below `answered/`, which must
        expire. A worker's change arrives without a lease.
        """
        first_key, _ = change.puts[0] if change.puts else ("", b"")
        if first_key.startswith("answered/"):
            return replace(change, lease=await self._store.grant(round(journal_relay.TIMEOUT_S)))
        return change
