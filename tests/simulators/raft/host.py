"""A simulated host: a Raft node with its disk, its state machine and its `Ready` loop.

The state machine is a running checksum of all applied entries, and a snapshot contains that
checksum. A host only starts writes and applies; `World` decides when they complete.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from random import Random
from zlib import crc32

from services.etcd.raft.confchange import change_of_entry
from services.etcd.raft.config import Config
from services.etcd.raft.errors import ProposalDroppedError, RaftError, StepPeerNotFoundError
from services.etcd.raft.model import (
    ConfState,
    Entry,
    HardState,
    Message,
    MessageType,
    Ready,
    Role,
    Snapshot,
)
from services.etcd.raft.node import Node
from tests.simulators.raft.disk import Disk, Write
from tests.simulators.raft.invariants import Oracle, SafetyError

Send = Callable[[Message], None]

_MAX_READY_ITERATIONS = 10_000


def ignore_expected(error: RaftError) -> None:
    """Ignore dropped proposals and responses from unknown peers. Re-raise any other error."""
    if not isinstance(error, ProposalDroppedError | StepPeerNotFoundError):
        raise error


@dataclass(slots=True)
class _StateMachine:
    """The state machine: the applied index, the checksum and the configuration."""

    index: int
    digest: int
    conf_state: ConfState


class Host:
    """A simulated host. `writing` or `applying` is true while its disk or state machine is busy."""

    def __init__(
        self, config: Config, snapshot: Snapshot, oracle: Oracle, random: Random, send: Send
    ) -> None:
        self.id = config.id
        self.disk = Disk(snapshot)
        self.up = False
        self._config = replace(config, storage=self.disk.storage)
        self._oracle = oracle
        self._random = random
        self._send = send
        self.disk.storage.take_snapshot = self._take_snapshot
        self.reads: dict[bytes, int] = {}
        self.no_vote_ticks = 0
        self.start()

    # Lifecycle

    def start(self) -> None:
        """Start the node from the state on disk."""
        snapshot = self.disk.storage.saved_snapshot()
        self.node = Node(replace(self._config, applied=snapshot.index))
        self._restore(snapshot)
        self._seen = self.node.hard_state
        self._ready: Ready | None = None
        self._appends: deque[Message] = deque()
        self._applies: deque[Message] = deque()
        self.reads.clear()
        self.up = True

    def crash(self) -> None:
        """Stop immediately, losing unsynced writes."""
        self.disk.crash(self._random)
        self.up = False

    @property
    def writing(self) -> bool:
        return self._ready is not None or bool(self._appends)

    @property
    def applying(self) -> bool:
        return bool(self._applies)

    @property
    def is_leader(self) -> bool:
        return self.up and self.node.soft_state.role is Role.LEADER

    @property
    def members(self) -> set[int]:
        """The node IDs in the applied configuration."""
        state = self._machine.conf_state
        return {*state.voters, *state.voters_outgoing, *state.learners}

    @property
    def machine(self) -> tuple[int, int]:
        """The applied index and the checksum of the state machine."""
        return self._machine.index, self._machine.digest

    # Ready processing

    def pump(self) -> None:
        """Check the node's invariants and start processing its pending `Ready`."""
        self._check_monotonic()
        if self.is_leader:
            self._oracle.check_leader(self.node)
        if self._config.async_storage_writes:
            iterations = 0
            while self.node.has_ready():
                self._start_async(self.node.ready())
                iterations += 1
                if iterations > _MAX_READY_ITERATIONS:
                    raise SafetyError(f"{self.id} keeps returning Ready without end")
        elif self._ready is None and self.node.has_ready():
            self._start(self.node.ready())

    def _check_monotonic(self) -> None:
        """Check that the term and the commit index never decrease while the host is up."""
        state = self.node.hard_state
        if state.term < self._seen.term or state.commit < self._seen.commit:
            raise SafetyError(f"{self.id} regressed from {self._seen} to {state}")
        self._seen = state

    def _start(self, ready: Ready) -> None:
        self._ready = ready
        sync = ready.must_sync or ready.snapshot is not None
        self.disk.submit(Write(ready.entries, ready.hard_state, ready.snapshot, sync))
        self._check_reads(ready)

    def _start_async(self, ready: Ready) -> None:
        self._check_reads(ready)
        for message in ready.messages:
            if message.type is MessageType.STORAGE_APPEND:
                state = HardState(message.term, message.vote, message.commit)
                sync = bool(message.responses)
                self.disk.submit(Write(message.entries, state, message.snapshot, sync))
                self._appends.append(message)
            elif message.type is MessageType.STORAGE_APPLY:
                self._applies.append(message)
            else:
                self._send(message)

    def _check_reads(self, ready: Ready) -> None:
        for read in ready.read_states:
            min_index = self.reads.pop(read.context, None)
            if min_index is not None:
                self._oracle.check_read(self.id, min_index, read.index)

    def complete_writes(self) -> None:
        """Complete one or more of the oldest queued writes with a single sync."""
        ready, self._ready = self._ready, None
        if ready is not None:
            self._write()
            self._deliver(ready.messages)
            self._apply(ready.committed_entries)
            self.node.advance()
        for _ in range(self._batch()):
            self._write()
            self._deliver(self._appends.popleft().responses)

    def _batch(self) -> int:
        """Draw the number of queued writes that share a sync: at least one, if there are any."""
        waiting = len(self._appends)
        return max(1, self._random.randrange(waiting + 1)) if waiting else 0

    def _write(self) -> None:
        write = self.disk.complete()
        if write.entries:
            prev_term = self.disk.storage.term(write.entries[0].index - 1)
            self._oracle.check_write(prev_term, write.entries)
        if write.snapshot:
            self._restore(write.snapshot)

    def complete_apply(self) -> None:
        """Apply the oldest queued batch of committed entries."""
        message = self._applies.popleft()
        self._apply(message.entries)
        self._deliver(message.responses)

    def _deliver(self, messages: Iterable[Message]) -> None:
        for message in messages:
            if message.to == self.id:
                self.receive(message)
            else:
                self._send(message)

    def receive(self, message: Message) -> None:
        """Pass a message to the node, ignoring expected errors."""
        try:
            self.node.step(message)
        except RaftError as error:
            ignore_expected(error)

    # State machine

    def _restore(self, snapshot: Snapshot) -> None:
        digest = int.from_bytes(snapshot.data, "big")
        self._machine = _StateMachine(snapshot.index, digest, snapshot.conf_state)

    def _apply(self, entries: Sequence[Entry]) -> None:
        machine = self._machine
        for entry in entries:
            if entry.index <= machine.index:
                continue  # already covered by a restored snapshot
            if entry.index != machine.index + 1:
                raise SafetyError(f"{self.id} applies {entry.index} after {machine.index}")
            self._oracle.check_apply(self.id, entry)
            machine.index = entry.index
            machine.digest = crc32(entry.data, machine.digest)
            change = change_of_entry(entry)
            if change is not None:
                machine.conf_state = self.node.apply_conf_change(change, entry.index)

    def _take_snapshot(self) -> Snapshot:
        machine = self._machine
        term = self.disk.storage.term(machine.index)
        data = machine.digest.to_bytes(4, "big")
        return Snapshot(data, machine.conf_state, machine.index, term)

    def compact(self, keep: int) -> None:
        """Save a snapshot at the applied index and compact the log, retaining `keep` entries."""
        storage = self.disk.storage
        machine = self._machine
        if machine.index <= storage.saved_snapshot().index:
            return
        storage.set_hard_state(self._durable_commit(machine.index))
        snapshot = self._take_snapshot()
        storage.create_snapshot(snapshot.index, snapshot.conf_state, snapshot.data)
        if machine.index - keep >= storage.first_index():
            storage.compact(machine.index - keep)

    def _durable_commit(self, index: int) -> HardState:
        """Return the saved hard state, with its commit index raised to at least `index`."""
        state, _ = self.disk.storage.initial_state()
        return HardState(state.term, state.vote, max(state.commit, index))
