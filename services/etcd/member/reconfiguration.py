"""Runtime reconfiguration: add, remove, update or promote members, and move the leader."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.daemon.config import Config
from services.etcd.member import conf_changes
from services.etcd.member.ids import member_id
from services.etcd.member.peer_rpc import LeaderClient
from services.etcd.member.replication.replica import Replica
from services.etcd.peers.hub import Hub
from services.etcd.raft.confchange import ConfChange
from services.etcd.raft.errors import ProposalDroppedError
from services.etcd.state.membership import Member
from services.etcd.state.results import wait_for_callback
from services.etcd.state.state_machine import StateMachine

_POLL_SECONDS = 0.02
_NON_RETRYABLE = (
    ErrorCode.LEARNER_NOT_READY,
    ErrorCode.MEMBER_NOT_FOUND,
    ErrorCode.MEMBER_NOT_LEARNER,
    ErrorCode.NOT_ENOUGH_STARTED,
)


class Reconfiguration:
    """Implements `backend.Membership`: checks and proposes changes, and waits until applied."""

    def __init__(
        self,
        config: Config,
        replica: Replica,
        machine: StateMachine,
        hub: Hub,
        leader: LeaderClient,
        next_id: Callable[[], int],
    ) -> None:
        self._config = config
        self._replica = replica
        self._machine = machine
        self._hub = hub
        self._leader = leader
        self._next_id = next_id
        self._waiting: dict[int, asyncio.Future[ErrorCode | None]] = {}

    @property
    def _quorum_checks(self) -> conf_changes.QuorumChecks:
        return conf_changes.QuorumChecks(
            self._machine.cluster,
            self._replica.member,
            self._hub.active_since,
            self._config.extra["strict_reconfig_check"],
        )

    # --- requests; all raise EtcdError

    async def add(self, peer_urls: tuple[str, ...], learner: bool) -> Member:
        self._quorum_checks.check_add(learner)
        member = Member(member_id(peer_urls, "", int(time.time())), peer_urls, learner)
        max_learners = self._config.extra["experimental_max_learners"]
        await self._change(conf_changes.addition(member, max_learners))
        return member

    async def remove(self, member_id: int) -> None:
        self._quorum_checks.check_remove(member_id)
        await self._change(conf_changes.removal(member_id))

    async def update(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        await self._change(conf_changes.update(Member(member_id, peer_urls)))

    async def promote(self, member_id: int) -> None:
        """Promote a learner through the leader, which alone knows the learner's progress."""
        request = {"ask": "promote", "member": member_id}
        response = await self._leader.call(request, _NON_RETRYABLE)
        await wait_for_callback(
            lambda done: self._replica.wait_applied(int(response["applied"]), done)
        )

    async def move_leader(self, target: int) -> None:
        replica = self._replica
        if not replica.is_leader:
            raise EtcdError(ErrorCode.NOT_LEADER)
        member = self._machine.cluster.get(target)
        if member is None or member.is_learner:
            raise EtcdError(ErrorCode.BAD_LEADER_TRANSFEREE)
        replica.node.transfer_leader(target)
        replica.schedule()
        while replica.leader != target:
            await asyncio.sleep(_POLL_SECONDS)

    async def handle_promote(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle the `promote` RPC on the leader."""
        replica = self._replica
        machine = self._machine
        promoted = int(request["member"])
        if not replica.is_leader:
            raise EtcdError(ErrorCode.NOT_LEADER)
        progress = replica.node.status().progress
        learner = progress.get(promoted)
        member = machine.cluster.get(promoted)
        if learner is None or member is None:
            raise EtcdError(ErrorCode.MEMBER_NOT_FOUND)
        try:
            self._quorum_checks.check_promote(learner.match, progress[replica.member].match)
        except EtcdError as error:
            reason = error.error_code.text
            machine.observe("etcd_server_learner_promote_failures", 1, reason)
            raise
        await self._change(conf_changes.promotion(member), as_leader=True)
        machine.observe("etcd_server_learner_promote_successes", 1)
        return {"applied": replica.applied}

    # --- proposals

    async def _change(self, change: ConfChange, as_leader: bool = False) -> None:
        """Propose a change and wait until it is applied locally. The caller sets the timeout.

        The change is validated against the membership at apply time, in log order with all other
        changes. With `as_leader`, it is never forwarded to another leader.
        """
        request = self._next_id()
        change = replace(change, id=request)
        future: asyncio.Future[ErrorCode | None] = asyncio.get_running_loop().create_future()
        self._waiting[request] = future
        try:
            while not self._try_propose(change, as_leader):
                await asyncio.sleep(self._config.heartbeat)
            refusal = await future
        finally:
            del self._waiting[request]
        if refusal is not None:
            raise EtcdError(refusal)

    def _try_propose(self, change: ConfChange, as_leader: bool) -> bool:
        """Try to propose a change, and return whether raft accepted it.

        A leader silently drops a change while another may still be unapplied, for example at the
        start of its term. In that case nothing is proposed, and the caller retries.
        """
        replica = self._replica
        if as_leader and not replica.leads_now:
            raise EtcdError(ErrorCode.NOT_LEADER)
        if replica.is_leader and replica.node.status().change_pending:
            return False
        try:
            replica.propose_change(change)
        except ProposalDroppedError:
            return False
        return True

    def done(self, request: int, refusal: ErrorCode | None) -> None:
        """Wake the request that waits for a change, after the change was applied or rejected."""
        waiting = self._waiting.get(request)
        if waiting is not None and not waiting.done():
            waiting.set_result(refusal)
