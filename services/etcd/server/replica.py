"""One member at work: raft, its log, its state machine and the other members, tied together.

Everything that arrives in a turn of the loop (proposals, messages, finished writes) is put
into raft first; then one `pump` carries out what raft says: messages to other members leave
at once, the log goes to the sync thread in one batch, committed entries are applied, and
those who waited for them are answered.

A failed disk freezes the member: it takes part in nothing any more, since it could not keep
what it promises, and goes on answering what needs no promise (serializable reads).
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from random import SystemRandom

from services.etcd.api.errors import MachineError, Refusal
from services.etcd.api.results import BarrierDone, Done, Result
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
from services.etcd.server.commit_delay import CommitDelay
from services.etcd.server.interfaces import Applier, Hooks, Network, Pace
from services.etcd.server.step_down import resignation
from services.etcd.server.waiters import AppliedWaits, Calls, Pipeline, Proposals, Reads
from services.etcd.server.wal_writer import IN_FLIGHT, LogStorage, WalWriter
from services.etcd.storage.errors import StorageFailed
from services.etcd.storage.wal import Wal

log = logging.getLogger("strake.etcd.raft")

_APPLY_BYTES = 256 << 10
"""Of committed entries that are applied before the loop looks after its sockets again."""
_UNCOMMITTED_BYTES = 1 << 30
_RETRY_READ = 0.5
_NO_CHANGE = ConfChange(ChangeType.ADD_NODE, NONE)


class Replica:
    """Implements `backend.Consensus`. Used from the loop only; `start` begins."""

    def __init__(
        self,
        member: int,
        applied: int,
        storage: LogStorage,
        wal: Wal,
        applier: Applier,
        network: Network,
        hooks: Hooks,
        pace: Pace,
        pre_vote: bool = True,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._applier, self._hooks, self.pace = applier, hooks, pace
        self._network, self._commit_delay = network, CommitDelay(self._loop, network)
        self._patience = pace.request_timeout
        self.node = Node(
            Config(
                id=member,
                storage=storage,
                random_below=SystemRandom().randrange,
                applied=applied,
                election_tick=max(2, round(pace.election / pace.heartbeat)),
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
            self._loop, wal, storage, self._durable, self.pump, self._disk_failed
        )
        self.frozen = False
        self.member = member
        self.leader = 0
        self.role = Role.FOLLOWER
        self.term = self.node.hard_state.term
        self.committed = applied
        self.applied = applied
        self.leader_changes = self.proposals_failed = 0
        self.late_heartbeats = self.reads_repeated = self.reads_failed = 0
        self._leaderless_since = time.monotonic()
        self._leader_lost = Calls()
        self._lost_told = False
        self.proposals = Proposals(self._patience)
        self._reads = Reads(member ^ time.time_ns() & (1 << 64) - 1)
        self._waits = AppliedWaits()
        self._replaced = (0.0, 0.0)
        self._pipeline = Pipeline(IN_FLIGHT)
        self._scheduled = False
        self._sent = self._late_write = False
        self._ticker: asyncio.TimerHandle | None = None

    # --- life

    def start(self) -> None:
        """Begin to tick and to write."""
        self.wal_writer.start()
        self._ticker = self._loop.call_later(self.pace.heartbeat, self._tick)
        if self.node.conf_state.voters == (self.member,):
            self.node.campaign()  # nobody else to wait for
        self.schedule()

    def stop(self) -> None:
        """End; those who wait are refused."""
        if self._ticker is not None:
            self._ticker.cancel()
        self.frozen = True
        self._refuse_all(Refusal.STOPPED)
        self.wal_writer.stop()

    def _refuse_all(self, refusal: Refusal) -> None:
        self.proposals.refuse_all(refusal)
        self._reads.expire(float("inf"), refusal)
        self._waits.expire(float("inf"), refusal)

    # --- what services ask for

    def propose(self, data: bytes, request_id: int, done: Done) -> None:
        if self.frozen:
            done(Result(request_id, refusal=Refusal.STOPPED))
            return
        self.proposals.add(request_id, data, done, self._loop.time())
        if not self._scheduled:
            self.schedule()

    def read_barrier(self, done: BarrierDone) -> None:
        if self.frozen:
            done(Refusal.STOPPED)
            return
        self._reads.add(done, self._loop.time() + self._patience)
        if not self._scheduled:
            self.schedule()

    def wait_applied(self, index: int, done: BarrierDone) -> None:
        if index <= self.applied:
            done(None)
        else:
            self._waits.add(index, done, self._loop.time() + self._patience)

    def on_leader_lost(self, callback: Callable[[], None]) -> Callable[[], None]:
        return self._leader_lost.add(callback)

    def propose_change(self, change: ConfChange) -> None:
        """Propose a membership change. Raises ProposalDroppedError."""
        self.node.propose_conf_change(change)
        self.schedule()

    @property
    def leads(self) -> bool:
        """Whether this member is the leader, as far as it knows."""
        return self.role is Role.LEADER

    @property
    def stalled(self) -> bool:
        """Whether ticks are overdue, so that this member may have missed an election."""
        late = self._loop.time() - self._ticker.when() if self._ticker is not None else 0.0
        return late > 2 * self.pace.heartbeat

    # --- what arrives

    def receive(self, messages: Sequence[Message]) -> None:
        """Messages of other members."""
        if self.frozen:
            return
        self._wholly(lambda: self._step_all(messages))
        self.schedule()

    def unreachable(self, member: int) -> None:
        """A message to a member was lost."""
        if not self.frozen:
            self.node.report_unreachable(member)

    def snapshot_sent(self, member: int, ok: bool) -> None:
        """A snapshot went through or did not."""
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
        except (ProposalDroppedError, StepPeerNotFoundError):
            return  # the sender repeats what matters
        except RaftError as error:
            self._fatal(error)

    def _tick(self) -> None:
        now = self._loop.time()
        if self.leads and self._ticker is not None:
            self.late_heartbeats += now - self._ticker.when() > self.pace.heartbeat
        self._ticker = self._loop.call_later(self.pace.heartbeat, self._tick)
        self._commit_delay.tick()
        if not self.frozen:
            self.node.tick()
        if self.storage.take_snapshot_request():
            self._hooks.snapshot_wanted()
        self.reads_repeated += self._reads.retry(now - _RETRY_READ)
        self.proposals_failed += self.proposals.expire(now, self.leader != 0, self._replaced)
        self.reads_failed += self._reads.expire(now, Refusal.TIMEOUT)
        self._waits.expire(now, Refusal.TIMEOUT)
        if not self.leader and not self._lost_told:
            self._check_leaderless()
        self._hooks.flush()
        self.schedule()

    def _check_leaderless(self) -> None:
        if time.monotonic() - self._leaderless_since > 3 * self.pace.election:
            self._lost_told = True
            self._leader_lost.run()

    # --- the pump

    def schedule(self) -> None:
        """Have `pump` run when everything that is ready now has been taken in."""
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self.pump)

    def pump(self) -> None:
        """Carry out what raft says."""
        self._scheduled = False
        if self.frozen:
            return
        self._wholly(self._turn)
        self._hooks.flush()

    def _wholly(self, work: Callable[[], object]) -> None:
        """Do work that must be done wholly: when it breaks off, raft's word was not carried
        out, and this member must not go on."""
        done = False
        try:
            work()
            done = True
        except RaftError as error:
            done = True
            self._fatal(error)
        except MachineError as error:
            done = True
            self._fatal(InvariantError(error.message, error.hint))
        finally:
            if not done:
                self._fatal(InvariantError("a defect of the server, see above"))

    def _turn(self) -> None:
        self._feed()
        node, writer = self.node, self.wal_writer
        left, self._sent = _APPLY_BYTES, False
        while left > 0:
            if node.has_ready():
                left -= self._carry_out(node.ready())
            elif not writer.waiting or not self._write():
                return
        if writer.waiting:
            self._write()
        self.schedule()

    def _write(self) -> bool:
        """Start writing; whether anything was done in the loop. What was sent in this turn
        leaves at its end, so that writing in the loop must wait for the next: other members
        shall write at the same time."""
        if not self._sent:
            return self.wal_writer.flush(in_loop=True)
        if not self._late_write:
            self._late_write = True
            self._loop.call_soon(self._write_late)
        return False

    def _write_late(self) -> None:
        self._late_write = False
        if self.frozen:
            return
        self._wholly(lambda: self.wal_writer.flush(in_loop=True))
        self.pump()

    def _feed(self) -> None:
        """Put in what waits, unless the disk or a majority is behind: then more of it can go
        together."""
        full = self.wal_writer.busy or (self.leads and self._pipeline.full(self.committed))
        fresh = self.proposals.fresh
        if fresh and self.leader and not full:
            with suppress(ProposalDroppedError):  # then they are for later
                self.node.propose(*fresh.values())
                fresh.clear()
        if self._reads.waiting and self.leader:
            self.node.read_index(self._reads.begin(self._loop.time()))

    def _carry_out(self, ready: Ready) -> int:
        if ready.soft_state is not None:
            self._note_leader(ready.soft_state)
        if ready.hard_state is not None:
            self.term, self.committed = ready.hard_state.term, ready.hard_state.commit
            if self.proposals.fresh and not self._scheduled:
                self.schedule()
        if ready.entries and self.leads:
            self._pipeline.add(ready.entries[-1].index)
        for read in ready.read_states:
            for done, deadline in self._reads.answered(read.context):
                if read.index <= self.applied:
                    done(None)
                else:
                    self._waits.add(read.index, done, deadline)
        away: list[Message] = []
        applies: list[Message] = []
        for message in ready.messages:
            if message.to == APPEND_THREAD:
                self.wal_writer.take(message)
            elif message.to == APPLY_THREAD:
                applies.append(message)
            else:
                away.append(message)
        if away and self._commit_delay.send(away):
            self._sent = True
        return sum(self._apply(message) for message in applies)

    def _durable(self, message: Message) -> None:
        """The storage work of a message is done."""
        if self.frozen:
            return
        if message.snapshot is not None:
            self._hooks.restore(message, lambda: self._restored(message))
        else:
            self._respond(message)

    def _restored(self, message: Message) -> None:
        """The state of a received snapshot is in place."""
        assert message.snapshot is not None
        self.applied = message.snapshot.index
        self.storage.membership_changed(message.snapshot.index)
        self.storage.append(message.entries)
        self.wal_writer.resume()
        self._respond(message)
        self._waits.reached(self.applied)
        self.schedule()

    def _respond(self, message: Message) -> None:
        away: list[Message] = []
        for response in message.responses:
            if response.to == self.member:
                self._step(response)
            else:
                away.append(response)
        if away:
            self._network.send(away)

    def _apply(self, message: Message) -> int:
        entries = message.entries
        if all_normal(entries):
            self._apply_normal(entries)
        else:
            run: list[Entry] = []
            for entry in entries:
                if not entry.type:
                    run.append(entry)
                    continue
                self._apply_normal(run)
                run = []
                self._apply_change(entry)
            self._apply_normal(run)
        self.applied = entries[-1].index
        if len(self._waits):
            self._waits.reached(self.applied)
        self._hooks.flush()  # answers first: those who wait work on while raft hears of it
        self._respond(message)
        return payload_size(entries) + 1

    def _apply_normal(self, entries: Sequence[Entry]) -> None:
        if not entries:
            return
        resolve = self.proposals.resolve
        for result in self._applier.apply(entries):
            resolve(result)

    def _apply_change(self, entry: Entry) -> None:
        change = change_of_entry(entry)
        assert change is not None
        refusal = self._applier.refusal(change)
        self.node.apply_conf_change(change if refusal is None else _NO_CHANGE, entry.index)
        self.storage.membership_changed(entry.index)
        self._applier.change(entry, change, refusal)

    def _note_leader(self, state: SoftState) -> None:
        self.role = state.role
        if state.lead == self.leader:
            return
        own, term = self.member, self.node.hard_state.term  # scripts look for the words below
        if state.lead:
            self.leader_changes += 1
            self._lost_told = False
            if state.lead == self.member:
                elected = self._loop.time()
                self._replaced = (elected - 2 * self.pace.election, elected)
            log.info("raft.node: %x elected leader %x at term %d", own, state.lead, term)
        else:
            self._leaderless_since = time.monotonic()
            log.warning("raft.node: %x lost leader %x at term %d", own, self.leader, term)
        self.leader = state.lead
        self._pipeline.clear()
        self._hooks.leader_changed()
        self._reads.retry(float("inf"))
        self.schedule()

    # --- trouble

    def _disk_failed(self, error: StorageFailed) -> None:
        if self.leads:
            self._network.send(resignation(self.node))
        self.frozen = True
        self.leader, self.role = 0, Role.FOLLOWER
        self._refuse_all(Refusal.NO_SPACE if error.full else Refusal.CORRUPT)
        self._hooks.failed(error)
        self._hooks.flush()

    def _fatal(self, error: RaftError) -> None:
        self.frozen = True
        self._refuse_all(Refusal.STOPPED)
        self._hooks.failed(error)
