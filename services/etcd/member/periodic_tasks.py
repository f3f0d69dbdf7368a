"""Background tasks that run several times per second.

They expire leases and v2 nodes, run auto-compaction, check the quota, set the cluster version, and
publish this member's name and client URLs. What the leader decides goes through `_decide`, which
binds it to the leader's term.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable, Mapping

from services.etcd.api import internal_pb2, membership_pb2, rpc_pb2
from services.etcd.auth.model import ANONYMOUS, ROOT, AuthInfo
from services.etcd.daemon.config import Compaction
from services.etcd.member.probes.clock import ClusterClock
from services.etcd.member.replication.replica import Replica
from services.etcd.state.backend import VERSION
from services.etcd.state.results import Result, ResultCallback, wait_for_callback
from services.etcd.state.state_machine import RequestField, StateMachine
from services.etcd.state.wire import entry
from services.etcd.v2.store.expiry import Expiry

log = logging.getLogger("strake.etcd.upkeep")

CLUSTER_VERSION = ".".join([*VERSION.split(".")[:2], "0"])
V2_HISTORY = 1000
"""The revisions that automatic compaction keeps for v2 watchers, however old, as upstream does."""
_SWEEP = 2000
"""The number of versions in one step of *sweeping*, which frees the memory of compacted history."""
_SWEEP_SECONDS = 0.003
"""The length of one slice of sweeping, and of the pause that follows it."""
_HOUR = 3600.0
_REVISION_INTERVAL = 300.0
"""The seconds between two automatic compactions in revision mode."""
_RETRY = 2.0
"""The seconds after which a proposal that has had no effect is made again."""

Request = internal_pb2.InternalRaftRequest


def _ignore(result: Result) -> None:
    """Discard the result of a background proposal."""


class PeriodicTasks:
    """The background tasks. They run on the event loop and make changes by raft proposals."""

    def __init__(
        self,
        replica: Replica,
        machine: StateMachine,
        next_id: Callable[[], int],
        now: Callable[[], float],
        quota: int,
        compaction: Compaction,
        attributes: membership_pb2.Attributes,
        history: int,
        clock: ClusterClock,
    ) -> None:
        self._clock = clock
        self._replica = replica
        self._machine = machine
        self._next_id = next_id
        self._now = now
        self._quota = quota
        self._compaction = compaction
        self._attributes = attributes
        self._history = history
        """The number of revisions that compaction keeps for v2 watchers."""
        self._proposed: dict[str, float] = {}
        self._compactor = Compactor(compaction)
        self._v2_expiry = Expiry(machine.store.keyspace)
        self._compaction_began = 0.0
        """When the running sweep began, or 0 if none is running."""
        self.compacted_at = 0.0
        """The Unix time at which the last compaction finished, or 0."""

    def leader_changed(self, election: float) -> None:
        """Promote or demote the lessor, because only the leader expires leases."""
        lessor = self._machine.store.lessor
        if self._replica.is_leader and not lessor.primary:
            lessor.promote(self._now(), election)
        elif not self._replica.is_leader and lessor.primary:
            lessor.demote()
        if self._replica.leader and not self.published:
            # Try right after the next entry is applied, instead of waiting for a tick.
            self._replica.wait_applied(self._replica.applied + 1, lambda _: self._publish())

    def tick(self) -> None:
        """Run each task once."""
        if self._machine.store.sweeping and not self._compaction_began:
            self._sweep()
        if self._replica.frozen or not self._replica.leader:
            return
        self._publish()
        self._check_quota()
        self._expire_v2_nodes()
        if self._replica.is_leader:
            self._expire_leases()
            self._set_version()
            self._compact()

    @property
    def published(self) -> bool:
        """Whether the cluster has this member's current name and client URLs."""
        member = self._machine.cluster.get(self._replica.member)
        if member is None:
            return False
        own = self._attributes
        return (member.name, member.client_urls) == (own.name, tuple(own.client_urls))

    # --- tasks

    def _sweep(self) -> None:
        """Free compacted history for one time slice, and schedule the next if some is left."""
        store = self._machine.store
        started = time.perf_counter()
        self._compaction_began = self._compaction_began or started
        while store.sweep(_SWEEP) and time.perf_counter() < started + _SWEEP_SECONDS:
            continue
        now = time.perf_counter()
        observe = self._machine.observe
        pause_ms = 1000 * (now - started)
        observe("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", pause_ms)
        observe("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", pause_ms)
        if store.sweeping:  # With this pause, sweeping takes at most half of the member's time.
            asyncio.get_running_loop().call_later(_SWEEP_SECONDS, self._sweep)
        else:
            took_ms = 1000 * (now - self._compaction_began)
            observe("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", took_ms)
            self.compacted_at = time.time()
            self._compaction_began = 0.0

    def _expire_leases(self) -> None:
        lessor = self._machine.store.lessor
        now = self._now()
        for lease in lessor.expired(now):
            self._machine.observe("etcd_debugging_server_lease_expired_total", 1)
            request = Request(lease_revoke=rpc_pb2.LeaseRevokeRequest(ID=lease))
            auth = self._machine.auth
            if auth.enabled:
                # Revoke as root, because the lease's keys may belong to any user.
                request.header.username = ROOT
                request.header.auth_revision = auth.revision
            self._decide(request)
        if points := lessor.due_checkpoints(now):
            self._checkpoint({point.id: point.remaining for point in points})

    def _expire_v2_nodes(self) -> None:
        auth = self._machine.auth
        replica = self._replica
        # A follower proposes only what is right under any leader: it has seen a whole TTL pass.
        propose = replica.propose_as_leader if replica.is_leader else replica.propose
        trusts_clock = replica.is_leader and not self._clock.is_disputed()
        for txn in self._v2_expiry.due(self._clock.time_ns(), self._now(), trusts_clock):
            info = AuthInfo(ROOT, auth.revision) if auth.enabled else ANONYMOUS
            request_id = self._next_id()
            data = entry(request_id, info, RequestField.TXN, txn.encode())
            propose(data, request_id, _ignore)
        if self._machine.term == replica.term:  # An entry of the current term has been applied.
            self._v2_expiry.has_caught_up = True

    async def forget_checkpoint(self, lease: int) -> None:
        """Commit the removal of a renewed lease's checkpoint. Raises EtcdError."""
        await wait_for_callback(
            lambda done: self._checkpoint({lease: 0}, lambda result: done(result.error_code))
        )

    def _checkpoint(self, remaining: Mapping[int, int], done: ResultCallback = _ignore) -> None:
        points = [
            rpc_pb2.LeaseCheckpoint(ID=lease, remaining_TTL=ttl) for lease, ttl in remaining.items()
        ]
        request = rpc_pb2.LeaseCheckpointRequest(checkpoints=points)
        self._decide(Request(lease_checkpoint=request), done)

    def _publish(self) -> None:
        # Peers take published URLs as proof that this member has stored an entry. So it waits until
        # it has applied one of the current term.
        if self._machine.term != self._replica.node.hard_state.term:
            return
        member = self._replica.member
        if self._machine.cluster.get(member) is not None and not self.published:
            request = membership_pb2.ClusterMemberAttrSetRequest(
                member_ID=member, member_attributes=self._attributes
            )
            self._propose_once("publish", Request(cluster_member_attr_set=request))

    def _set_version(self) -> None:
        if not self._machine.cluster.version and self._is_due("version"):
            request = membership_pb2.ClusterVersionSetRequest(ver=CLUSTER_VERSION)
            self._decide(Request(cluster_version_set=request))

    def _check_quota(self) -> None:
        if not self._quota or self._machine.store.size <= self._quota:
            return
        if self._machine.alarms.growth_error is None:
            self.raise_alarm(rpc_pb2.NOSPACE, self._replica.member)

    def raise_alarm(self, kind: rpc_pb2.AlarmType.ValueType, member: int) -> None:
        """Propose a cluster-wide alarm for a member."""
        request = rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=member, alarm=kind
        )
        self._propose_once(f"alarm {kind} {member:x}", Request(alarm=request))

    def _compact(self) -> None:
        store = self._machine.store
        revision = self._compactor.due(self._now(), store.revision)
        # The revisions for v2 watchers are kept only while they cannot use up the quota.
        if self._quota <= 0 or store.size < self._quota // 4:
            revision = min(revision, store.revision - self._history)
        if revision > max(0, self._machine.store.compacted):
            log.info("automatic compaction", extra={"fields": {"revision": revision}})
            self._decide(Request(compaction=rpc_pb2.CompactionRequest(revision=revision)))

    # --- proposing

    def _decide(self, request: Request, done: ResultCallback = _ignore) -> None:
        """Propose a request as the leader of this term. A later tick retries if necessary."""
        request.header.ID = self._next_id()
        self._replica.propose_as_leader(request.SerializeToString(), request.header.ID, done)

    def _propose_once(self, name: str, request: Request) -> None:
        """Propose what any member may propose, unless it was proposed a moment ago."""
        if self._is_due(name):
            request.header.ID = self._next_id()
            self._replica.propose(request.SerializeToString(), request.header.ID, _ignore)

    def _is_due(self, name: str) -> bool:
        """Return True at most once per `name` within the retry interval."""
        now = self._now()
        if now - self._proposed.get(name, -_RETRY) < _RETRY:
            return False
        self._proposed[name] = now
        return True


class Compactor:
    """The auto-compaction policy, in periodic or revision mode."""

    def __init__(self, settings: Compaction) -> None:
        self._settings = settings
        self._samples: deque[tuple[float, int]] = deque()
        """Pairs of a time and the revision at that time, oldest first."""
        self._next = 0.0

    def due(self, now: float, revision: int) -> int:
        """Return the revision to compact to now, or 0 if no compaction is due."""
        if self._settings.revisions:
            return self._by_revision(now, revision)
        if self._settings.seconds:
            return self._by_time(now, revision)
        return 0

    def _by_revision(self, now: float, revision: int) -> int:
        if now < self._next:
            return 0
        is_first_call = not self._next
        self._next = now + _REVISION_INTERVAL
        return 0 if is_first_call else max(0, revision - self._settings.revisions)

    def _by_time(self, now: float, revision: int) -> int:
        """Return the newest recorded revision that is older than the retention, or 0.

        A compaction is due once per interval, which is the retention, but at most an hour. The
        current revision is recorded ten times per interval.
        """
        retention = self._settings.seconds
        interval = min(retention, _HOUR)
        if not self._samples or now - self._samples[-1][0] >= interval / 10:
            self._samples.append((now, revision))
        if now < self._next or now - self._samples[0][0] < retention:
            return 0
        aged_revision = 0
        while self._samples and now - self._samples[0][0] >= retention:
            _, aged_revision = self._samples.popleft()
        self._next = now + interval
        return aged_revision
