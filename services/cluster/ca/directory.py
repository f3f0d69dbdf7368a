"""A member's copy of the cluster's records, which decides who may use its API.

The records are the join tokens, the CAs, and an enrollment for each machine and person, which has
its role and tells whether it has been revoked.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress

from services.cluster.ca import records
from services.cluster.ca.records import MEMBER, WORKER, State
from services.fleet.api.access import Role
from services.fleet.api.routes import RequestError
from services.fleet.registry import Store
from services.lib.machine.identity import ADMIN_NAME
from services.lib.transport.peer import Peer

_ROLES = {
    MEMBER: Role.ADMIN,
    WORKER: Role.VIEWER,
    "viewer": Role.VIEWER,
    "operator": Role.OPERATOR,
    "admin": Role.ADMIN,
}
_LOOKUPS_PER_S = 20.0
_LOOKUP_BURST = 40
_CATCH_UP_S = 5.0


class RateLimit:
    """A token bucket."""

    def __init__(self, per_second: float, burst: int) -> None:
        self._per_second = per_second
        self._burst = burst
        self._available = float(burst)
        self._time = time.monotonic()

    def allow(self) -> bool:
        now = time.monotonic()
        self._available = min(self._burst, self._available + (now - self._time) * self._per_second)
        self._time = now
        if self._available < 1:
            return False
        self._available -= 1
        return True


class Directory:
    """Follows the records with a watch. While etcd is away, `state` is the last known one."""

    def __init__(self, store: Store, on_access_change: Callable[[], None]) -> None:
        self._store = store
        self._on_access_change = on_access_change
        self._lookups = RateLimit(_LOOKUPS_PER_S, _LOOKUP_BURST)
        self.state = State()
        self.next_change = asyncio.Event()
        """Is set, and replaced, after each change of `state`."""

    async def follow(self) -> None:
        """Keep `state` current. Raises StoreError."""
        items, revision = await self._store.read(records.PREFIX)
        self.state = State(items)
        self._changed(access=True)
        async for items in self._store.watch(records.PREFIX, revision + 1):
            self.state.apply(items)
            enrollments = records.MACHINES, records.USERS
            self._changed(access=any(item.key.startswith(enrollments) for item in items))

    def _changed(self, access: bool) -> None:
        """Wake the waiters. `access` says that somebody's role may have changed."""
        event = self.next_change
        self.next_change = asyncio.Event()
        event.set()
        if access:
            self._on_access_change()

    async def await_revocation(self, name: str) -> None:
        """Wait briefly until `state` shows `name` as revoked, so that this member refuses it."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_CATCH_UP_S):
                while (enrollment := self.state.enrollment(name)) and not enrollment.revoked:
                    await self.next_change.wait()

    def limit_lookups(self) -> None:
        """Apply the rate limit before etcd is read for a caller who is not in `state`.

        Callers who are in `state` need no such read and are never limited. A flood of requests with
        unknown credentials therefore cannot keep machines from joining. Raises RequestError.
        """
        if not self._lookups.allow():
            raise RequestError(429, "too many requests with unknown credentials", "try again")

    async def role_of(self, peer: Peer) -> Role:
        """Return the role of a verified certificate. Raises StoreError.

        A certificate with the name `ADMIN_NAME` needs no enrollment. Any other name has the role of
        its enrollment, or none if that is missing or revoked.
        """
        name = peer.common_name
        if name == ADMIN_NAME:
            return Role.ADMIN
        enrollment = self.state.enrollment(name)
        key = records.enrollment_key(name)
        would_be_refused = enrollment is None or enrollment.revoked
        # Another member may have admitted the caller a moment ago, so read etcd before refusing.
        # `key` is "" if the name is neither a machine's nor a person's, and has no enrollment.
        if would_be_refused and key and self._lookups.allow():
            enrollment = (await records.read(self._store, key)).enrollment(name)
        if enrollment is None or enrollment.revoked:
            return Role.NONE
        return _ROLES.get(enrollment.role, Role.NONE)
