"""The raft driver, which connects the raft node to the WAL, the state machine and the peers.

All input of one event loop iteration (proposals, messages and completed writes) is first fed into
raft. One call of `Replica.pump` then processes raft's Ready: it sends messages to peers, passes new
entries to the sync thread as one batch, applies committed entries, and completes waiting requests.

Raft asks for local work with messages to two pseudo-members: `APPEND_THREAD` writes to the WAL, and
`APPLY_THREAD` applies entries. Each such message carries the `responses` to deliver afterwards.

A disk failure freezes the member. It stops participating in raft, because it can no longer persist
votes or entries, but it keeps serving serializable reads.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from random import SystemRandom
from typing import Final

from services.etcd.api.errors import ErrorCode, StateMachineError
from services.etcd.member.replication.batch_delay import BatchDelay
from services.etcd.member.replication.commit_delay import CommitDelay
from services.etcd.member.replication.interfaces import Applier, Hooks, Network, Timing
from services.etcd.member.replication.step_down import leadership_transfer_messages, successor
from services.etcd.member.replication.waiters import (
    AppliedWaits,
    Callbacks,
    Pipeline,
    Proposals,
    Reads,
)
from services.etcd.member.replication.wal_writer import IN_FLIGHT, LogStorage, WalWriter
from services.etcd.raft.confchange import ChangeType, ConfChange, change_of_entry
from services.etcd.raft.config import Config
from services.etcd.raft.errors import (
    InvariantError,
    ProposalDroppedError,
    RaftError,
    StepPeerNotFoundError,
)
from services.etcd.raft.model import (
    APPEND_THREAD,
    APPLY_THREAD,
    NONE,
    Entry,
    Message,
    Ready,
    Role,
    SoftState,
)
from services.etcd.raft.node import Node
from services.etcd.raft.sizes import all_normal, payload_size
from services.etcd.state.results import BarrierCallback, Result, ResultCallback
from services.etcd.storage.errors import StorageFailed
from services.etcd.storage.wal import Wal

log = logging.getLogger("strake.etcd.raft")

_APPLY_BYTES: Final = 256 << 10
"""The bytes of committed entries to apply before returning to the event loop for I/O."""
_UNCOMMITTED_BYTES: Final = 1 << 30
_RETRY_READ: Final = 0.5
"""The seconds after which an unanswered ReadIndex request is sent again."""
_MAX_HELD: Final = 1024
_NO_CHANGE: Final = ConfChange(ChangeType.ADD_NODE, NONE)
"""What raft gets in place of a membership change that the state machine has rejected."""


class Replica:
    """The raft driver, which implements `backend.Consensus`. Use it only from the event loop."""

    def __init__(
        self,
        member: int,
        applied: int,
        storage: LogStorage,
        wal: Wal,
        applier: Applier,
        network: Network,
        hooks: Hooks,
        timing: Timing,
        pre_vote: bool = True,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._applier = applier
        self._hooks = hooks
        self.timing = timing
        self._network = network
        self._commit_delay = CommitDelay(self._loop, network)
        self._timeout = timing.request_timeout
        self.node = Node(
            Config(
                id=member,
                storage=storage,
                random_below=SystemRandom().randrange,
                applied=applied,
                election_tick=max(2, round(timing.election / timing.heartbeat)),
                async_storage_writes=True,
                max_committed_size=_APPLY_BYTES,
                max_uncommitted_size=_UNCOMMITTED_BYTES,
                check_quorum=True,
                pre_vote=pre_vote,
                logger=log,
            )
        )
        self.storage = storage
        self.wal_writer = WalWriter(
            self._loop, wal, storage, self._on_durable, self.pump, self._disk_failed
        )
        self.frozen = False
        self.member = member
        self.leader = 0
        self.role = Role.FOLLOWER
        self.term = self.node.hard_state.term
        self.committed = applied
        self.applied = applied
        self.leader_changes = 0
        self.proposals_failed = 0
        self.late_heartbeats = 0
        self.reads_retried = 0
        self.reads_failed = 0
        self._leaderless_since = time.monotonic()
        self._leader_lost = Callbacks()
        self._leader_loss_reported = False
        self.proposals = Proposals(self._timeout)
        run_id = member ^ (time.time_ns() & ((1 << 64) - 1))
        self._reads = Reads(run_id)
        self._waits = AppliedWaits()
        self._failover_window = (0.0, 0.0)
        """The time span before this member's last election, in which proposals may be lost."""
        self._pipeline = Pipeline(IN_FLIGHT)
        self._batch_delay = BatchDelay()
        self._scheduled = False
        self._sent = False
        """Whether the current `_process_ready` has sent messages to peers."""
        self._write_deferred = False
        self._ticker: asyncio.TimerHandle | None = None
        self._ticks_behind = 0
        """For how many ticks this leader has had committed entries and has applied none."""
        self._held: list[tuple[float, Message]] = []
        """Proposals that followers forwarded during a leadership transfer, with their deadlines."""
        self.is_connected: Callable[[int], bool] = lambda member: True
        """Tells whether a message to a member can be sent now."""

    # --- lifecycle

    def start(self) -> None:
        """Start the tick timer and the WAL writer."""
        self.wal_writer.start()
        self._ticker = self._loop.call_later(self.timing.heartbeat, self._tick)
        if self.node.conf_state.voters == (self.member,):
            self.node.campaign()  # a single voter need not wait for the election timeout
        self.schedule()

    def stop(self) -> None:
        """Stop the replica and fail all pending requests."""
        if self._ticker is not None:
            self._ticker.cancel()
        self.frozen = True
        self._refuse_all(ErrorCode.STOPPED)
        self.wal_writer.stop()

    def _refuse_all(self, error_code: ErrorCode) -> None:
        self.proposals.refuse_all(error_code)
        self._reads.expire(float("inf"), error_code)
        self._waits.expire(float("inf"), error_code)

    # --- Consensus interface

    def propose(self, data: bytes, request_id: int, done: ResultCallback) -> None:
        if self.frozen:
            done(Result(request_id, error_code=ErrorCode.STOPPED))
            return
        self.proposals.add(request_id, data, done, self._loop.time())
        if not self._scheduled:
            self.schedule()

    def propose_as_leader(self, data: bytes, request_id: int, done: ResultCallback) -> None:
        """Propose what only the leader may decide, or fail with NOT_LEADER.

        The entry is appended at once, in the term in which it was decided. It is never queued or
        forwarded, because under a later leader the decision may be wrong.
        """
        if self.leads_now and self._append(data):
            self.proposals.expect(request_id, done, self._loop.time())
            self.schedule()
        else:
            done(Result(request_id, error_code=ErrorCode.NOT_LEADER))

    def _append(self, data: bytes) -> bool:
        try:
            self.node.propose(data)
        except ProposalDroppedError:
            return False
        return True

    def read_barrier(self, done: BarrierCallback) -> None:
        if self.frozen:
            done(ErrorCode.STOPPED)
            return
        self._reads.add(done, self._loop.time() + self._timeout)
        if not self._scheduled:
            self.schedule()

    def wait_applied(self, index: int, done: BarrierCallback) -> None:
        if index <= self.applied:
            done(None)
        else:
            self._waits.add(index, done, self._loop.time() + self._timeout)

    def on_leader_lost(self, callback: Callable[[], None]) -> Callable[[], None]:
        return self._leader_lost.add(callback)

    def propose_change(self, change: ConfChange) -> None:
        """Propose a membership change. Raises ProposalDroppedError."""
        self.node.propose_conf_change(change)
        self.schedule()

    @property
    def is_leader(self) -> bool:
        """Whether this member is the leader, as far as it knows."""
        return self.role is Role.LEADER

    @property
    def leads_now(self) -> bool:
        """Like `is_leader`, but also false if a message of this loop iteration has deposed it."""
        return self.is_leader and not self.frozen and self.node.soft_state.role is Role.LEADER

    # --- input

    def receive(self, messages: Sequence[Message]) -> None:
        """Feed messages from peers into raft."""
        if self.frozen:
            return
        self._run_or_fail(lambda: self._step_all(messages))
        self.schedule()

    def unreachable(self, member: int) -> None:
        """Report to raft that a message to a member was lost."""
        if not self.frozen:
            self.node.report_unreachable(member)

    def snapshot_sent(self, member: int, ok: bool) -> None:
        """Report the result of a snapshot transfer to raft."""
        if not self.frozen:
            self.node.report_snapshot(member, ok=ok)
            self.schedule()

    def _step_all(self, messages: Sequence[Message]) -> None:
        for message in messages:
            self._commit_delay.received(message)
            self._step(message)

    def _step(self, message: Message) -> None:
        try:
            self.node.step(message)
        except ProposalDroppedError:
            if len(self._held) < _MAX_HELD:
                self._held.append((self._loop.time() + 2 * self.timing.election, message))
        except StepPeerNotFoundError:
            return  # the sender retries if necessary
        except RaftError as error:
            self._fatal(error)

    def _tick(self) -> None:
        now = self._loop.time()
        if self.is_leader and self._ticker is not None:
            lateness = now - self._ticker.when()
            if lateness > self.timing.heartbeat:
                self.late_heartbeats += 1
        self._ticker = self._loop.call_later(self.timing.heartbeat, self._tick)
        self._commit_delay.tick()
        if not self.frozen:
            self.node.tick()
            self._step_down_if_stuck()
        if self.storage.take_snapshot_request():
            self._hooks.snapshot_needed()
        self.reads_retried += self._reads.retry(now - _RETRY_READ)
        self.proposals_failed += self.proposals.expire(now, self.leader != 0, self._failover_window)
        self.reads_failed += self._reads.expire(now, ErrorCode.TIMEOUT)
        self._waits.expire(now, ErrorCode.TIMEOUT)
        if not self.leader and not self._leader_loss_reported:
            self._check_leaderless()
        self._hooks.flush()
        self.schedule()

    def _step_down_if_stuck(self) -> None:
        """Transfer leadership if the followers commit entries while this member's disk hangs.

        Such a leader still sends heartbeats, so nobody would replace it. But it applies nothing,
        and so it cannot renew leases.
        """
        if not self.leads_now or self.applied >= self.committed:
            self._ticks_behind = 0
            return
        self._ticks_behind += 1
        if self._ticks_behind * self.timing.heartbeat < self.timing.election:
            return
        self._ticks_behind = 0
        target = successor(self.node)
        if target:
            log.warning("the disk does not respond; transferring leadership to %x", target)
            self.node.transfer_leader(target)

    def _check_leaderless(self) -> None:
        if time.monotonic() - self._leaderless_since > 3 * self.timing.election:
            self._leader_loss_reported = True
            self._leader_lost.run()

    # --- Ready processing

    def schedule(self) -> None:
        """Schedule `pump` to run after the input of this loop iteration has been received."""
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self.pump)

    def pump(self) -> None:
        """Process raft's pending output, then flush the responses to clients."""
        self._scheduled = False
        if self.frozen:
            return
        self._run_or_fail(self._process_ready)
        self._hooks.flush()

    def _run_or_fail(self, work: Callable[[], object]) -> None:
        """Run `work`, and stop the member if it raises.

        After an exception, raft's output may be only partly processed, so it is unsafe to continue.
        """
        is_handled = False
        try:
            work()
            is_handled = True
        except RaftError as error:
            is_handled = True
            self._fatal(error)
        except StateMachineError as error:
            is_handled = True
            self._fatal(InvariantError(error.message, error.hint))
        finally:
            if not is_handled:  # Any other exception propagates, and the event loop logs it.
                self._fatal(InvariantError("internal server error, see the traceback above"))

    def _process_ready(self) -> None:
        """Handle raft's output and write to the WAL, until both are idle or a write is pending.

        After `_APPLY_BYTES` of entries, the rest is left for the next loop iteration.
        """
        self._feed()
        node = self.node
        writer = self.wal_writer
        bytes_left = _APPLY_BYTES
        self._sent = False
        while bytes_left > 0:
            if node.has_ready():
                bytes_left -= self._handle_ready(node.ready())
            elif not writer.waiting or not self._write():
                return
        if writer.waiting:
            self._write()
        self.schedule()

    def _write(self) -> bool:
        """Start a WAL write, and return whether it completed inline.

        Messages sent in this loop iteration are only transmitted at its end. If there are any, the
        write is deferred to the next iteration, so that an inline write does not delay them and the
        peers write in parallel.
        """
        if not self._sent:
            return self.wal_writer.flush(inline=True)
        if not self._write_deferred:
            self._write_deferred = True
            self._loop.call_soon(self._deferred_write)
        return False

    def _deferred_write(self) -> None:
        self._write_deferred = False
        if self.frozen:
            return
        self._run_or_fail(lambda: self.wal_writer.flush(inline=True))
        self.pump()

    def _feed(self) -> None:
        """Feed queued proposals and reads into raft.

        Proposals are held back while the disk or the quorum is behind, so that they form a larger
        batch. They also wait while the leader is disconnected, because they would be lost.
        """
        if self._held and self.leader:
            self._held = [held for held in self._held if not self._retry(held[0], held[1])]
        is_behind = self.wal_writer.busy or (self.is_leader and self._pipeline.full(self.committed))
        queued = self.proposals.queued
        if queued and not is_behind and self._reaches_leader() and not self._delays(len(queued)):
            self._propose(queued)
        if self._reads.waiting and self.leader:
            self.node.read_index(self._reads.begin(self._loop.time()))

    def _reaches_leader(self) -> bool:
        return self.is_leader or (self.leader != 0 and self.is_connected(self.leader))

    def _retry(self, deadline: float, proposal: Message) -> bool:
        """Pass a held proposal to raft again. Return whether it was taken or has expired."""
        try:
            if self._loop.time() < deadline:
                self.node.step(proposal)
        except ProposalDroppedError:
            return False
        return True

    def _delays(self, queued: int) -> bool:
        """Return whether to wait for more proposals. This polls, because timers are too coarse."""
        waits = self._batch_delay.should_wait(queued, time.monotonic())
        if waits:
            self.schedule()
        return waits

    def _propose(self, queued: dict[int, bytes]) -> None:
        try:
            self.node.propose(*queued.values())
        except ProposalDroppedError:
            return  # the proposals stay queued for a retry
        queued.clear()

    def _handle_ready(self, ready: Ready) -> int:
        """Act on one Ready, and return the bytes of the entries that were applied."""
        if ready.soft_state is not None:
            self._update_leader(ready.soft_state)
        if ready.hard_state is not None:
            self.term = ready.hard_state.term
            self.committed = ready.hard_state.commit
            # A commit may have made room in the pipeline for the proposals that `_feed` held back.
            if self.proposals.queued and not self._scheduled:
                self.schedule()
        if ready.entries and self.is_leader:
            self._pipeline.add(ready.entries[-1].index)
        for read in ready.read_states:
            for done, deadline in self._reads.complete(read.context):
                if read.index <= self.applied:
                    done(None)
                else:
                    self._waits.add(read.index, done, deadline)
        outgoing: list[Message] = []
        applies: list[Message] = []
        for message in ready.messages:
            if message.to == APPEND_THREAD:
                self.wal_writer.enqueue(message)
            elif message.to == APPLY_THREAD:
                applies.append(message)
            else:
                outgoing.append(message)
        if outgoing and self._commit_delay.send(outgoing):
            self._sent = True
        return sum(self._apply(message) for message in applies)

    def _on_durable(self, message: Message) -> None:
        """Continue after the storage work of an append message is durable."""
        if self.frozen:
            return
        if message.snapshot is not None:
            self._hooks.restore(message, lambda: self._restored(message))
        else:
            self._respond(message)

    def _restored(self, message: Message) -> None:
        """Continue after a received snapshot has been loaded into the state machine."""
        assert message.snapshot is not None
        self.applied = message.snapshot.index
        self.storage.membership_changed(message.snapshot.index)
        self.storage.append(message.entries)
        self.wal_writer.resume()
        self._respond(message)
        self._waits.reached(self.applied)
        self.schedule()

    def _respond(self, message: Message) -> None:
        outgoing: list[Message] = []
        for response in message.responses:
            if response.to == self.member:
                self._step(response)
            else:
                outgoing.append(response)
        if outgoing:
            self._network.send(outgoing)

    def _apply(self, message: Message) -> int:
        """Apply a message's committed entries. Return their size in bytes, which is never 0."""
        entries = message.entries
        if all_normal(entries):
            self._apply_normal(entries)
        else:
            run: list[Entry] = []
            for entry in entries:
                if not entry.type:  # A normal entry, and not a membership change.
                    run.append(entry)
                    continue
                self._apply_normal(run)
                run = []
                self._apply_change(entry)
            self._apply_normal(run)
        self.applied = entries[-1].index
        self._ticks_behind = 0
        if len(self._waits):
            self._waits.reached(self.applied)
        self._hooks.flush()  # respond first, so that clients proceed while raft is updated
        self._respond(message)
        return payload_size(entries) + 1

    def _apply_normal(self, entries: Sequence[Entry]) -> None:
        if not entries:
            return
        proposals = self.proposals
        pending = len(proposals)
        for result in self._applier.apply(entries):
            proposals.resolve(result)
        answered = pending - len(proposals)
        if answered > 1:  # A single client has nobody to share a sync with.
            self._batch_delay.answered(answered, time.monotonic(), self.wal_writer.best_latency)

    def _apply_change(self, entry: Entry) -> None:
        change = change_of_entry(entry)
        assert change is not None
        error_code = self._applier.refusal(change)
        self.node.apply_conf_change(change if error_code is None else _NO_CHANGE, entry.index)
        self.storage.membership_changed(entry.index)
        self.wal_writer.sync_commit_index()  # or a crash would bring the old peer URLs back
        self._applier.change(entry, change, error_code)

    def _update_leader(self, state: SoftState) -> None:
        self.role = state.role
        if state.lead == self.leader:
            return
        own = self.member
        term = self.node.hard_state.term
        # scripts match the log messages below
        if state.lead:
            self.leader_changes += 1
            self._leader_loss_reported = False
            if state.lead == self.member:
                elected = self._loop.time()
                self._failover_window = (elected - 2 * self.timing.election, elected)
            log.info("raft.node: %x elected leader %x at term %d", own, state.lead, term)
        else:
            self._leaderless_since = time.monotonic()
            log.warning("raft.node: %x lost leader %x at term %d", own, self.leader, term)
        self.leader = state.lead
        self._pipeline.clear()
        self._hooks.leader_changed()
        self._reads.retry(float("inf"))
        self.schedule()

    # --- failures

    def _disk_failed(self, error: StorageFailed) -> None:
        if self.is_leader:
            self._network.send(leadership_transfer_messages(self.node))
        self.frozen = True
        self.leader = 0
        self.role = Role.FOLLOWER
        # The other members may still commit a proposal, so the status must be UNAVAILABLE.
        self._refuse_all(ErrorCode.DISK_FULL if error.full else ErrorCode.STOPPED)
        self._hooks.failed(error)
        self._hooks.flush()

    def _fatal(self, error: RaftError) -> None:
        self.frozen = True
        self._refuse_all(ErrorCode.STOPPED)
        self._hooks.failed(error)
