"""What only the leader knows of leases: how long they still live. Other members ask it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from services.etcd.api.backend import LeaseView
from services.etcd.api.errors import EtcdError, Refusal
from services.etcd.api.results import settled
from services.etcd.api.state_machine import StateMachine
from services.etcd.mvcc.errors import LeaseNotFoundError, NotPrimaryError
from services.etcd.server.peer_rpc import LeaderClient
from services.etcd.server.periodic_tasks import PeriodicTasks
from services.etcd.server.replica import Replica

_FINAL = (Refusal.LEASE_NOT_FOUND,)


class Leases:
    """Implements `backend.Leases` with this node's answers or the leader's. All raise EtcdError."""

    def __init__(
        self,
        replica: Replica,
        machine: StateMachine,
        leader: LeaderClient,
        periodic: PeriodicTasks,
        now: Callable[[], float],
    ) -> None:
        self._replica, self._machine = replica, machine
        self._leader, self._periodic, self._now = leader, periodic, now

    async def renew(self, lease_id: int) -> int:
        answer = await self._leader.ask({"ask": "renew", "lease": lease_id}, _FINAL)
        return int(answer["ttl"])

    async def view(self, lease_id: int, keys: bool) -> LeaseView:
        question = {"ask": "lease", "lease": lease_id, "keys": keys}
        a = await self._leader.ask(question, _FINAL)
        found = tuple(bytes.fromhex(key) for key in a["keys"])
        return LeaseView(lease_id, a["remaining"], a["granted"], found)

    async def answer_renew(self, question: dict[str, Any]) -> dict[str, Any]:
        """A question to the leader, for `peer_rpc.answer`."""
        lease_id = int(question["lease"])
        await self._settle(lease_id)
        try:
            renewal = self._machine.store.lessor.renew(lease_id, self._now())
        except LeaseNotFoundError:
            raise EtcdError(Refusal.LEASE_NOT_FOUND) from None
        except NotPrimaryError:
            raise EtcdError(Refusal.NOT_PRIMARY_LESSOR) from None
        self._machine.observe("etcd_debugging_lease_renewed_total", 1)
        if renewal.reset:
            self._periodic.forget_checkpoint(lease_id)
        return {"ttl": renewal.ttl}

    async def answer_view(self, question: dict[str, Any]) -> dict[str, Any]:
        """A question to the leader, for `peer_rpc.answer`."""
        lease_id = int(question["lease"])
        await self._settle(lease_id)
        lessor = self._machine.store.lessor
        if not lessor.primary:
            raise EtcdError(Refusal.NOT_PRIMARY_LESSOR)
        try:
            view = lessor.time_to_live(lease_id, self._now())
        except LeaseNotFoundError:
            raise EtcdError(Refusal.LEASE_NOT_FOUND) from None
        return {
            "remaining": int(min(view.remaining, view.ttl)),
            "granted": view.ttl,
            "keys": [key.hex() for key in view.keys] if question["keys"] else [],
        }

    async def _settle(self, lease_id: int) -> None:
        """Wait until what was acknowledged about a lease is known here.

        Another member may have applied and answered a grant or a revocation already. A lease
        that is not known, and any lease after this process has stood still, is looked at only
        when a majority has confirmed that this member still leads: clients give up a lease
        that is said to be gone.
        """
        replica = self._replica
        if not replica.leads:
            raise EtcdError(Refusal.NOT_LEADER)
        if replica.stalled or lease_id not in self._machine.store.lessor:
            await settled(replica.read_barrier)
        elif replica.applied < replica.committed:
            committed = replica.committed
            await settled(lambda done: replica.wait_applied(committed, done))
