"""The `Node` class, which connects the components of a member and serves as the API's backend.

Two checks keep a member out of raft. A founding member is *unconfirmed* until its peers have said
that it never ran before (see `startup.lost_data`). And the *gate* holds each peer's messages back
until it is clear that the peer has the same history (see `startup.second_founding`).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import time
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any

from services.etcd.api import membership_pb2, rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.daemon import heap
from services.etcd.daemon.config import Config
from services.etcd.daemon.errors import ServerError
from services.etcd.member import backup, corruption, peer_rpc
from services.etcd.member.alarm_report import AlarmReport
from services.etcd.member.applier import MachineApplier
from services.etcd.member.ids import RequestIds
from services.etcd.member.leader_leases import Leases
from services.etcd.member.periodic_tasks import V2_HISTORY, PeriodicTasks
from services.etcd.member.probes.history import History
from services.etcd.member.probes.prober import Prober, ProberHooks
from services.etcd.member.reconfiguration import Reconfiguration
from services.etcd.member.replication.interfaces import Hooks, StopReason, Timing
from services.etcd.member.replication.keepalive import Keepalive
from services.etcd.member.replication.replica import Replica
from services.etcd.member.snapshotter import Snapshotter
from services.etcd.member.startup import lost_data, second_founding
from services.etcd.member.startup.bootstrap import StartState
from services.etcd.peers.hub import Hooks as HubHooks
from services.etcd.peers.hub import Hub, TlsContexts
from services.etcd.raft.errors import RaftError
from services.etcd.raft.model import Message
from services.etcd.state.backend import Settings, SnapshotStream
from services.etcd.state.results import wait_for_callback
from services.etcd.state.state_machine import StateMachine
from services.etcd.state.sweeping import free_compacted
from services.etcd.storage.errors import StorageFailed
from services.etcd.storage.layout import DataDir
from services.etcd.storage.snapshots import SnapshotStore
from services.etcd.storage.wal import SnapshotMark
from services.lib.runtime import tasks
from services.lib.transport.sockets import Sockets

log = logging.getLogger("strake.etcd.server")

_PERIOD_SECONDS = 0.25
_POLL_SECONDS = 0.02
_SLOW_SYNC = 1.0
"""A sync of the WAL that takes this many seconds is logged, at most once per `_WARN_EVERY`."""
_WARN_EVERY = 10.0
_ELECTIONS_BEFORE_CHECK = 5
"""After this many election timeouts without a leader, the peers may have founded a new cluster."""


_REMOVED = StopReason("the member has been permanently removed from the cluster", removed=True)


class Node:
    """A running member, which implements `backend.Backend`.

    Call `start` and `stop` to control it. The future `ended` is resolved when the member has failed
    or was removed from the cluster.
    """

    def __init__(
        self,
        config: Config,
        settings: Settings,
        data: DataDir,
        machine: StateMachine,
        start_state: StartState,
        contexts: TlsContexts,
        flush: Callable[[], None],
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self.config = config
        self.settings = settings
        self._data = data
        self.machine = machine
        self.identity = start_state.identity
        self.cluster_id = self.identity.cluster
        self.member_id = self.identity.member
        self.next_id = RequestIds(self.member_id).next
        self.now = self._loop.time
        self.ended: asyncio.Future[StopReason] = self._loop.create_future()
        self.stopping = False
        self.started_at = time.time_ns()
        self.leader_since = self.started_at
        self._warned = -math.inf
        self._snapshots = SnapshotStore(data.snap())
        self._initial_check_enabled = config.extra["experimental_initial_corrupt_check"] and not (
            start_state.fresh or start_state.unconfirmed
        )
        self._unconfirmed = start_state.unconfirmed
        """Whether raft must wait until the peers confirm that this member has never run."""
        self._confirming: asyncio.Task[None] | None = None
        self.refusal: ServerError | None = None
        """Why the member may not take part in raft, if that is what has ended it."""
        self.alarm_report = AlarmReport(machine, settings.quota_bytes)
        hard_state, _ = start_state.storage.initial_state()
        self._committed_before = hard_state.commit
        """The commit index with which this process has started."""
        self.hub = Hub(
            self.cluster_id,
            self.member_id,
            data.snap(),
            contexts,
            HubHooks(
                receive=self._receive,
                unreachable=lambda member: self.replica.unreachable(member),
                snapshot_sent=lambda member, ok: self.replica.snapshot_sent(member, ok),
                handle_rpc=self._handle_rpc,
                removed=lambda member: member in self.machine.cluster.removed,
                self_removed=self._on_removed,
            ),
        )
        timing = Timing(config.heartbeat, config.election)
        self.applier = MachineApplier(
            machine,
            self.now,
            self._on_conf_change,
            config.extra["experimental_warning_apply_duration"],
        )
        self.replica = Replica(
            self.member_id,
            start_state.applied,
            start_state.storage,
            start_state.wal,
            self.applier,
            self.hub,
            Hooks(
                flush=flush,
                restore=self._restore,
                leader_changed=self._leader_changed,
                failed=self._failed,
                snapshot_needed=lambda: self.snapshotter.start(),
            ),
            timing,
            config.extra["pre_vote"],
        )
        self.consensus = self.replica
        self.replica.is_connected = lambda member: self.hub.active_since(member) > 0
        self.prober = Prober(
            self.cluster_id,
            self.replica,
            machine,
            self.hub,
            History(data, self.identity, self.replica, machine),
            contexts.client,
            ProberHooks(urls_changed=self._set_members, refuse=self._stop_refused),
        )
        machine.store.set_pause_callback(Keepalive(self.replica, self.hub, config.heartbeat).beat)
        self.snapshotter = Snapshotter(
            self.replica,
            machine,
            self._snapshots,
            data.wal(),
            config.snapshot_count,
            config.max_snapshots,
            config.extra["experimental_snapshot_catchup_entries"],
        )
        attributes = membership_pb2.Attributes(
            name=config.name, client_urls=config.advertise_client_urls
        )
        self.periodic_tasks = PeriodicTasks(
            self.replica,
            machine,
            self.next_id,
            self.now,
            settings.quota_bytes,
            config.compaction,
            attributes,
            V2_HISTORY if config.extra["enable_v2"] else 0,
            self.prober.clock,
        )
        leader = peer_rpc.LeaderClient(
            self.member_id,
            lambda: self.replica.leader,
            self._handle_rpc,
            self.hub.call,
            timing.request_timeout,
        )
        self.leases = Leases(self.replica, machine, leader, self.periodic_tasks, self.now)
        self.membership = Reconfiguration(
            config, self.replica, machine, self.hub, leader, self.next_id
        )
        self.corruption = corruption.CorruptionChecker(
            self.replica, machine, self.hub, self.periodic_tasks
        )
        self._rpc_handlers = {
            "hash": self.corruption.handle_hash,
            "members": self.prober.handle_members,
            "renew": self.leases.handle_renew,
            "lease": self.leases.handle_view,
            "promote": self.membership.handle_promote,
        }
        self._gate = second_founding.Gate(
            self.member_id,
            self.prober.ask,
            self._is_returning,
            self._deliver,
            self._stop_refused,
            self.prober.cannot_answer,
            timing.request_timeout,
            _ELECTIONS_BEFORE_CHECK * config.election,
        )
        self._gated_from = -math.inf
        """When the gate starts to repeat its checks, as long as there is no leader."""
        self._periodic_timer: asyncio.TimerHandle | None = None
        self.replica.wal_writer.on_synced = self._synced
        self.observe_sync: Callable[[float], None] = lambda seconds: None

    # --- lifecycle

    async def start(self, sockets: Mapping[str, Sockets] = MappingProxyType({})) -> None:
        """Listen for peers and start participating in raft.

        `sockets` has the sockets that are already bound, by peer URL.

        Raises ServerError, TransportError.
        """
        if self._initial_check_enabled:
            await self._run_initial_check()
        for url, also_plain in self.config.peer_listeners.items():
            await self.hub.listen(url, sockets.get(url, ()), also_plain)
        self._set_members()
        if self._unconfirmed and self.hub.members:
            self._confirming = self._loop.create_task(self._confirm())
        elif not self._initial_check_enabled:  # Otherwise the initial check has started raft.
            self._start_raft()
        self._tick()
        flags = self.config.extra
        by_compaction = flags["experimental_compact_hash_check_enabled"]
        self.corruption.start(
            flags["experimental_corrupt_check_time"],
            flags["experimental_compact_hash_check_time"] if by_compaction else 0.0,
        )

    def _start_raft(self) -> None:
        if self._unconfirmed:
            self._data.confirm()
            self._unconfirmed = False
        self.replica.start()

    async def _confirm(self) -> None:
        """Start raft once the peers have confirmed that this member never ran."""
        try:
            await lost_data.confirm(
                self.member_id,
                self.cluster_id,
                list(self.hub.members),
                lambda member: self.hub.call(member, {"ask": "members"}),
            )
            self._start_raft()
        except lost_data.LostDataError as error:
            self._refuse(error)
        except OSError as error:
            self._request_stop(StopReason(f"error: {error}"))

    def _refuse(self, error: lost_data.LostDataError) -> None:
        """End an unconfirmed member, and leave nothing that would block a correct start."""
        with contextlib.suppress(OSError):
            self._data.discard_unconfirmed()
        self._stop_refused(error)

    def _stop_refused(self, error: ServerError) -> None:
        self.refusal = error
        self._request_stop(StopReason(error.message))

    def _receive(self, messages: list[Message]) -> None:
        if self._unconfirmed or not messages:
            return
        is_leaderless = not self.replica.leader and self.now() >= self._gated_from
        self._gate.receive(messages, self.hub.accepted.get(messages[0].sender, 0), is_leaderless)

    def _deliver(self, messages: list[Message]) -> None:
        if messages[0].sender not in self.prober.foreign:
            self.replica.receive(messages)

    async def _is_returning(self) -> bool:
        """Return whether this member has published its client URLs, and has no leader now."""
        if self.replica.leader:
            return False
        # The member list is complete only when the log from before this start has been applied.
        before = self._committed_before
        while self.replica.applied < before:
            await asyncio.sleep(_POLL_SECONDS)
        own = self.machine.cluster.get(self.member_id)
        return bool(own and own.client_urls)

    def _on_removed(self) -> None:
        if self._unconfirmed:
            self._refuse(lost_data.removed_error(self.member_id))
        self._request_stop(_REMOVED)

    async def _run_initial_check(self) -> None:
        """Start raft and run the initial corruption check. Raises ServerError."""
        self._set_members()
        self.replica.start()
        before = self._committed_before
        await wait_for_callback(lambda done: self.replica.wait_applied(before, done))
        try:
            await self.corruption.check_initial()
        except ServerError as error:
            failure = error
        else:
            return
        await self.stop()
        raise failure

    async def joined(self) -> bool:
        """Wait until this member has published its name and client URLs and has caught up.

        Return False if the replica stops first, for example after a disk failure.
        """
        while not self.replica.frozen:
            if self.replica.leader and self.periodic_tasks.published:
                with contextlib.suppress(EtcdError):
                    await wait_for_callback(self.replica.read_barrier)
                    return True
            await asyncio.sleep(_POLL_SECONDS)
        return False

    async def transfer_leadership(self) -> None:
        """Transfer leadership before shutdown, while clients are still being served."""
        self.stopping = True
        others = [
            (self.hub.active_since(voter.member_id), voter.member_id)
            for voter in self.machine.cluster.members
            if voter.member_id != self.member_id and not voter.is_learner
        ]
        connected = [member for since, member in sorted(others) if since > 0]
        if not self.replica.is_leader or not connected or self.replica.frozen:
            return
        target = connected[0]  # The voter that has been connected the longest.
        log.info("transferring leadership", extra={"fields": {"to": f"{target:x}"}})
        with contextlib.suppress(EtcdError, TimeoutError):
            await asyncio.wait_for(self.membership.move_leader(target), self.config.election)

    async def stop(self) -> None:
        """Stop all components and unlock the data directory. Acknowledged writes are durable."""
        self.stopping = True
        if self._periodic_timer is not None:
            self._periodic_timer.cancel()
        if self._confirming is not None:
            await tasks.cancel(self._confirming)
        await self._gate.stop()
        await self.prober.stop()
        await self.corruption.stop()
        await self.snapshotter.stop()
        self.replica.stop()
        await self.hub.stop()
        self._data.unlock()

    def _tick(self) -> None:
        self._periodic_timer = self._loop.call_later(_PERIOD_SECONDS, self._tick)
        self.periodic_tasks.tick()
        self.prober.tick()
        self.alarm_report.check()
        self.snapshotter.check()
        self.hub.reverify()

    # --- membership

    def _on_conf_change(self, request: int, refusal: ErrorCode | None) -> None:
        """Update the peer connections after a membership change was applied or rejected."""
        # Keep a removed member connected for now, so that it learns that its removal committed.
        self.hub.set_members({**self.hub.members, **self.prober.peer_urls()})
        self._loop.call_later(self.config.election, self._set_members)
        self.membership.done(request, refusal)
        if self.member_id in self.machine.cluster.removed and not self.stopping:
            # Keep running until the other members have received the new commit index.
            self._loop.call_later(self.config.election, self._request_stop, _REMOVED)

    def _set_members(self) -> None:
        if not self.stopping:
            self.hub.set_members(self.prober.peer_urls())

    # --- maintenance

    async def defragment(self) -> None:
        await free_compacted(self.machine.store)
        heap.release_free_memory()

    async def snapshot(self) -> SnapshotStream:
        """Return a snapshot in upstream's bbolt format, backed by a temporary file."""
        conf_state = self.replica.node.conf_state
        return await backup.stream(self.machine, conf_state, self._data.member)

    # --- peer RPC handlers

    async def _handle_rpc(self, request: dict[str, Any]) -> dict[str, Any]:
        return await peer_rpc.dispatch(request, self._rpc_handlers)

    # --- replica callbacks

    def _leader_changed(self) -> None:
        self.leader_since = time.time_ns()
        self._gated_from = self.now() + _ELECTIONS_BEFORE_CHECK * self.config.election
        self.periodic_tasks.leader_changed(self.config.election)
        if self.replica.leader:
            self.periodic_tasks.tick()

    def _restore(self, message: Message, done: Callable[[], None]) -> None:
        """Load the file of a received snapshot after the log has been reset to it."""
        assert message.snapshot is not None
        snapshot = message.snapshot
        mark = SnapshotMark(snapshot.index, snapshot.term, snapshot.conf_state)

        def restored() -> None:
            self._set_members()
            done()

        self.snapshotter.restore(
            mark, restored, lambda reason: self._request_stop(StopReason(reason))
        )

    def _synced(self, seconds: float) -> None:
        self.observe_sync(seconds)
        if seconds < _SLOW_SYNC or time.monotonic() - self._warned < _WARN_EVERY:
            return
        self._warned = time.monotonic()
        fields = {
            "took": f"{seconds:.3f}s",
            "expected": f"{_SLOW_SYNC:.0f}s",
            "hint": "the disk is slow or overloaded; a sync that exceeds the election timeout can "
            "cause a leader election",
        }
        log.warning("slow fdatasync of the write-ahead log", extra={"fields": fields})

    def _failed(self, error: StorageFailed | RaftError) -> None:
        if isinstance(error, StorageFailed):
            # Raise the alarm only locally. A cluster-wide alarm would also stop healthy members.
            alarm = rpc_pb2.AlarmRequest(
                action=rpc_pb2.AlarmRequest.ACTIVATE,
                memberID=self.member_id,
                alarm=rpc_pb2.NOSPACE,
            )
            self.machine.alarms.apply(alarm)
            self.alarm_report.disk_failure = error
            log.error(
                "disk failure; this member has stopped participating in raft and only serves "
                "serializable reads: %s",
                error.message,
                extra={"fields": {"hint": error.hint}},
            )
        else:
            self._request_stop(StopReason(ServerError(error.message, error.hint).render()))

    def _request_stop(self, stop_reason: StopReason) -> None:
        if not self.ended.done():
            self.ended.set_result(stop_reason)
