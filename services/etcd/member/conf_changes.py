"""Membership changes as raft ConfChange entries, and their safety checks."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from dataclasses import dataclass

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.raft.confchange import ChangeType, ConfChange
from services.etcd.state.membership import ClusterState, Member

_HEALTHY_SECONDS = 5.0
"""A member is *stably connected* once its connection has lasted this long."""
_LEARNER_READY_FRACTION = 0.9
"""The fraction of the leader's log that a learner needs before it can be promoted."""


@dataclass(frozen=True, slots=True)
class ConfChangeContext:
    """The etcd-specific payload in `ConfChange.context`."""

    member: Member
    promote: bool = False
    max_learners: int = 1
    """The proposing member's limit. It is in the entry so that all members decide alike."""

    def encode(self) -> bytes:
        """Encode the context as JSON."""
        return json.dumps(
            {
                "id": f"{self.member.member_id:x}",
                "peerURLs": list(self.member.peer_urls),
                "isLearner": self.member.is_learner,
                "isPromote": self.promote,
                "maxLearners": self.max_learners,
            }
        ).encode()

    @classmethod
    def decode(cls, data: bytes) -> ConfChangeContext:
        """Decode the output of `encode`."""
        raw = json.loads(data)
        member = Member(int(raw["id"], 16), tuple(raw["peerURLs"]), raw["isLearner"])
        return cls(member, raw["isPromote"], raw.get("maxLearners", 1))


def addition(member: Member, max_learners: int = 1) -> ConfChange:
    """Return the change that adds a member."""
    kind = ChangeType.ADD_LEARNER_NODE if member.is_learner else ChangeType.ADD_NODE
    return ConfChange(
        kind, member.member_id, ConfChangeContext(member, max_learners=max_learners).encode()
    )


def removal(member_id: int) -> ConfChange:
    """Return the change that removes a member."""
    return ConfChange(ChangeType.REMOVE_NODE, member_id)


def update(member: Member) -> ConfChange:
    """Return the change that updates a member's peer URLs."""
    return ConfChange(ChangeType.UPDATE_NODE, member.member_id, ConfChangeContext(member).encode())


def promotion(member: Member) -> ConfChange:
    """Return the change that promotes a learner to a voter."""
    context = ConfChangeContext(member, promote=True)
    return ConfChange(ChangeType.ADD_NODE, member.member_id, context.encode())


def check(cluster: ClusterState, change: ConfChange) -> None:
    """Validate a committed change against the current membership.

    Other changes may have been applied since this change was proposed.

    Raises:
        EtcdError: the change is invalid. Every member rejects it in the same way.
    """
    if change.type is ChangeType.REMOVE_NODE:
        cluster.check_remove(change.node)
        return
    if not change.context:
        return
    context = ConfChangeContext.decode(change.context)
    if change.type is ChangeType.UPDATE_NODE:
        cluster.check_update(change.node, context.member.peer_urls)
    elif context.promote:
        cluster.check_promote(change.node)
    else:
        cluster.check_add(context.member, context.max_learners)


def apply(cluster: ClusterState, change: ConfChange) -> None:
    """Apply a committed change to the member list."""
    if change.type is ChangeType.REMOVE_NODE:
        cluster.remove(change.node)
        return
    if not change.context:
        return
    context = ConfChangeContext.decode(change.context)
    if change.type is ChangeType.UPDATE_NODE:
        cluster.update(change.node, context.member.peer_urls)
    elif context.promote:
        cluster.promote(change.node)
    else:
        cluster.add(context.member)


def _quorum(voter_count: int) -> int:
    return voter_count // 2 + 1


class QuorumChecks:
    """The quorum safety checks of --strict-reconfig-check, run before a change is proposed.

    `active_since(member)` returns the monotonic time at which the connection to a member was
    established, or 0 if the member is not connected. A member is *started* if it has ever run.
    """

    def __init__(
        self, cluster: ClusterState, own: int, active_since: Callable[[int], float], strict: bool
    ) -> None:
        self._cluster = cluster
        self._own = own
        self._active_since = active_since
        self._strict = strict

    def _connected(self, member_id: int) -> bool:
        return member_id == self._own or self._active_since(member_id) > 0

    def _voters(self) -> list[Member]:
        return [m for m in self._cluster.members if not m.is_learner]

    def check_add(self, learner: bool) -> None:
        """Raise EtcdError if adding a member could cost the cluster its quorum."""
        if not self._strict:
            return
        voters = self._voters()
        started = sum(m.started for m in voters)
        # A single-member cluster may always add a second member, or it could never grow.
        alone = started == 1 and len(voters) == 1
        if not learner and not alone and started < _quorum(len(voters) + 1):
            raise EtcdError(ErrorCode.NOT_ENOUGH_STARTED)
        if not self._stably_connected():
            raise EtcdError(ErrorCode.UNHEALTHY)

    def _stably_connected(self) -> bool:
        """Return whether all voters are stably connected, or enough for a quorum after the add."""
        connected_by = time.monotonic() - _HEALTHY_SECONDS
        voters = [m.member_id for m in self._voters()]
        stable = sum(
            voter == self._own or 0 < self._active_since(voter) <= connected_by for voter in voters
        )
        return stable == len(voters) or stable >= _quorum(len(voters) + 1)

    def check_remove(self, member_id: int) -> None:
        """Raise EtcdError if too few of the remaining voters are started or connected."""
        member = self._cluster.get(member_id)
        if not self._strict or (member is not None and member.is_learner):
            return
        remaining = [m for m in self._voters() if m.member_id != member_id]
        started = sum(m.started for m in remaining)
        if started < _quorum(len(remaining)):
            raise EtcdError(ErrorCode.NOT_ENOUGH_STARTED)
        # Removing a disconnected member never endangers the quorum.
        if not self._connected(member_id):
            return
        connected = sum(self._connected(m.member_id) for m in self._voters())
        if connected - 1 < _quorum(len(remaining)):
            raise EtcdError(ErrorCode.UNHEALTHY)

    def check_promote(self, match: int, leader_match: int) -> None:
        """Raise EtcdError if the learner has not caught up, or too few voters are started."""
        if match < leader_match * _LEARNER_READY_FRACTION:
            raise EtcdError(ErrorCode.LEARNER_NOT_READY)
        voters = self._voters()
        started = sum(m.started for m in voters) + 1  # The learner counts too.
        if self._strict and started < _quorum(len(voters) + 1):
            raise EtcdError(ErrorCode.NOT_ENOUGH_STARTED)
