"""Lease renewal and TTL lookup. Only the leader tracks expiry, so followers forward to it."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.member.peer_rpc import LeaderClient
from services.etcd.member.periodic_tasks import PeriodicTasks
from services.etcd.member.replication.replica import Replica
from services.etcd.mvcc.errors import LeaseNotFoundError, NotPrimaryError
from services.etcd.state.backend import LeaseView
from services.etcd.state.results import wait_for_callback
from services.etcd.state.state_machine import StateMachine

_NON_RETRYABLE = (ErrorCode.LEASE_NOT_FOUND,)


class Leases:
    """Implements `backend.Leases` through RPCs to the leader. All methods raise EtcdError."""

    def __init__(
        self,
        replica: Replica,
        machine: StateMachine,
        leader: LeaderClient,
        periodic: PeriodicTasks,
        now: Callable[[], float],
    ) -> None:
        self._replica = replica
        self._machine = machine
        self._leader = leader
        self._periodic = periodic
        self._now = now
        self._confirmed_term = 0
        self._confirmed_until = 0.0

    async def renew(self, lease_id: int) -> int:
        response = await self._leader.call({"ask": "renew", "lease": lease_id}, _NON_RETRYABLE)
        return int(response["ttl"])

    async def view(self, lease_id: int, keys: bool) -> LeaseView:
        request = {"ask": "lease", "lease": lease_id, "keys": keys}
        response = await self._leader.call(request, _NON_RETRYABLE)
        attached_keys = tuple(map(bytes.fromhex, response["keys"]))
        return LeaseView(lease_id, response["remaining"], response["granted"], attached_keys)

    async def handle_renew(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle the `renew` RPC on the leader."""
        lease_id = int(request["lease"])
        with suppress(LeaseNotFoundError, NotPrimaryError):
            # The lease must not expire while its renewal waits.
            self._machine.store.lessor.renew(lease_id, self._now())
        await self._confirm_leadership(lease_id)
        try:
            renewal = self._machine.store.lessor.renew(lease_id, self._now())
        except LeaseNotFoundError:
            raise EtcdError(ErrorCode.LEASE_NOT_FOUND) from None
        except NotPrimaryError:
            raise EtcdError(ErrorCode.NOT_PRIMARY_LESSOR) from None
        self._machine.observe("etcd_debugging_lease_renewed_total", 1)
        if renewal.reset_checkpoint:
            await self._periodic.forget_checkpoint(lease_id)
        return {"ttl": renewal.ttl}

    async def handle_view(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle the `lease` RPC on the leader: return the lease's TTL and keys."""
        lease_id = int(request["lease"])
        await self._confirm_leadership(lease_id)
        lessor = self._machine.store.lessor
        if not lessor.primary:
            raise EtcdError(ErrorCode.NOT_PRIMARY_LESSOR)
        try:
            view = lessor.time_to_live(lease_id, self._now(), bool(request["keys"]))
        except LeaseNotFoundError:
            raise EtcdError(ErrorCode.LEASE_NOT_FOUND) from None
        return {
            "remaining": int(min(view.remaining, view.ttl)),
            "granted": view.ttl,
            "keys": list(map(bytes.hex, view.keys)),
        }

    async def _confirm_leadership(self, lease_id: int) -> None:
        """Wait until a quorum has confirmed this leader, and all acknowledged writes are applied.

        The timers of a deposed leader mean nothing. A new leader may have its predecessor's
        revocation of the lease in its log.

        A confirmation is reused for a quarter of the election timeout, or else a stream could renew
        only one lease per round trip. That is safe, because a new leader extends all leases by a
        whole election timeout. A confirmation is not reused for an unknown lease, because clients
        abandon a lease that is reported as not found.
        """
        replica = self._replica
        if not replica.leads_now:
            raise EtcdError(ErrorCode.NOT_LEADER)
        term = replica.term
        started = time.monotonic()
        is_confirmed = term == self._confirmed_term and started < self._confirmed_until
        if not is_confirmed or lease_id not in self._machine.store.lessor:
            await wait_for_callback(replica.read_barrier)
            self._confirmed_term = term
            self._confirmed_until = started + replica.timing.election / 4
        elif replica.applied < replica.committed:
            await wait_for_callback(lambda done: replica.wait_applied(replica.committed, done))
        if not replica.leads_now or replica.term != term:
            raise EtcdError(ErrorCode.NOT_LEADER)
