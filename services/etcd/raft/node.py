"""The public API of the Raft core, equivalent to RawNode in etcd-io/raft.

The host must run the following loop, from a single thread:

1. Call `tick` at regular intervals, `step` for every message from another node, and `propose` for
   new entries.
2. When `has_ready()` is true, call `ready()` and process the result (see `model.Ready`). Write and
   sync before sending messages. Apply committed entries in order, and call `apply_conf_change` for
   each configuration change before applying the next entry. A snapshot and its hard state must
   become durable atomically. Entries must become durable before a hard state that commits them.
3. Call `advance()` and repeat.

With `async_storage_writes`, the host does not call `advance`. Instead, `ready()` returns messages
addressed to APPEND_THREAD and APPLY_THREAD. Each thread must process its messages in order, and
deliver a message's `responses` when it is done: over the network to other nodes, and through `step`
to this node. In this mode, entries are only returned for applying once they are stable locally.

The host also reports network results: `report_unreachable` when a message has definitely been lost,
and `report_snapshot` when a snapshot transfer has succeeded or failed.
"""

from __future__ import annotations

from collections.abc import Iterable

from services.etcd.raft import dispatch, leader, membership
from services.etcd.raft.confchange import ConfChange, ConfChangeV2
from services.etcd.raft.config import Config
from services.etcd.raft.errors import (
    InvariantError,
    StepLocalError,
    StepPeerNotFoundError,
)
from services.etcd.raft.model import (
    APPEND_THREAD,
    APPLY_THREAD,
    LOCAL_TYPES,
    RESPONSE_TYPES,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    Ready,
    Role,
    Snapshot,
    SoftState,
    is_local_target,
    normal_entries,
)
from services.etcd.raft.status import Status, status_of


class Node:
    """A member of a Raft group. Not thread-safe.

    Any method may raise InvariantError if the host or the storage has violated the contract. The
    node must then be stopped.
    """

    __slots__ = ("_advance_steps", "_async", "_hard", "_raft", "_soft")

    def __init__(self, config: Config) -> None:
        self._raft = dispatch.start(config)
        self._async = config.async_storage_writes
        # The states that the host saw last.
        self._soft = self._raft.soft_state()
        self._hard = self._raft.hard_state()
        self._advance_steps: list[Message] = []
        """The messages to this node itself, which `advance` delivers."""

    # Input

    def tick(self) -> None:
        """Advance the logical clock by one tick."""
        dispatch.tick(self._raft)

    def step(self, message: Message) -> None:
        """Handle a message from another node or from a local storage thread.

        Raises:
            StepLocalError: a local-only message type came from another node.
            StepPeerNotFoundError: a response came from a node that is not in the configuration.
            ProposalDroppedError: a forwarded proposal was dropped.
        """
        if not is_local_target(message.sender):
            if message.type in LOCAL_TYPES:
                raise StepLocalError
            known = message.sender in self._raft.tracker.progress
            if message.type in RESPONSE_TYPES and not known:
                raise StepPeerNotFoundError
        dispatch.step(self._raft, message)

    def propose(self, *data: bytes) -> None:
        """Propose one entry per argument. The entries are appended together and in order.

        Raises ProposalDroppedError if there is no known leader, a leadership transfer is in
        progress, or the uncommitted size limit is reached. No entry is appended in that case.
        """
        if data and self._raft.role is Role.LEADER:
            leader.propose(self._raft, data)
        else:
            self._propose(normal_entries(0, 0, data))

    def propose_conf_change(self, change: ConfChange | ConfChangeV2) -> None:
        """Propose a configuration change. Raises ProposalDroppedError, as `propose` does.

        The leader may still reject the change, and then commits an empty entry in its place.
        """
        self._propose([Entry(0, 0, *change.entry())])

    def _propose(self, entries: list[Entry]) -> None:
        raft = self._raft
        dispatch.step(raft, Message(MessageType.PROP, sender=raft.id, entries=entries))

    def apply_conf_change(self, change: ConfChange | ConfChangeV2, index: int = 0) -> ConfState:
        """Apply a committed change, and return the configuration to store in the next snapshot.

        `index` is the index of the change's entry. The call has no effect if a restored snapshot
        already includes that entry. Raises ConfChangeError if the change is invalid for the current
        configuration.
        """
        if 0 < index <= self._raft.restored_index:
            return self.conf_state
        return membership.apply_change(self._raft, change.as_v2())

    def read_index(self, context: bytes) -> None:
        """Request a linearizable read. The result appears in `Ready.read_states` with `context`.

        The request may be lost like any other message. Retry after a timeout, with a new context.
        """
        entry = Entry(0, 0, EntryType.NORMAL, context)
        dispatch.step(self._raft, Message(MessageType.READ_INDEX, entries=(entry,)))

    def campaign(self) -> None:
        """Start an election now.

        Do not call this with lease-based reads unless this node is the only voter. The node would
        vote for itself before the lease that it granted to the leader has expired.
        """
        dispatch.step(self._raft, Message(MessageType.HUP))

    def transfer_leader(self, to: int) -> None:
        """Transfer leadership to node `to`. Proposals are dropped until this ends or times out."""
        dispatch.step(self._raft, Message(MessageType.TRANSFER_LEADER, sender=to))

    def forget_leader(self) -> None:
        """Forget the current leader, so that this node can grant votes immediately."""
        dispatch.step(self._raft, Message(MessageType.FORGET_LEADER))

    def report_unreachable(self, node: int) -> None:
        """Report that the last message to `node` was not delivered."""
        dispatch.step(self._raft, Message(MessageType.UNREACHABLE, sender=node))

    def report_snapshot(self, node: int, *, ok: bool) -> None:
        """Report whether the snapshot sent to `node` was delivered."""
        dispatch.step(self._raft, Message(MessageType.SNAP_STATUS, sender=node, reject=not ok))

    # Output

    def has_ready(self) -> bool:
        """Return whether `ready` would return any work."""
        r = self._raft
        soft = self._soft
        hard = self._hard
        log = r.log
        return bool(
            r.messages
            or r.messages_after_append
            or log.committed != hard.commit
            or r.read_states
            or soft.lead != r.lead
            or soft.role is not r.role
            or r.term != hard.term
            or r.vote != hard.vote
            or log.unstable.has_next()
            or log.has_committed(allow_unstable=not self._async)
            or log.unstable.next_snapshot()
        )

    def _hard_changed(self) -> bool:
        r = self._raft
        hard = self._hard
        return r.log.committed != hard.commit or r.term != hard.term or r.vote != hard.vote

    def ready(self) -> Ready:
        """Return the pending work and mark it as in progress.

        Raises InvariantError if `advance` was not called after the previous `Ready`.
        """
        if self._advance_steps:
            raise InvariantError("two accepted Ready structs without call to Advance")
        r = self._raft
        log = r.log
        old_hard = self._hard
        soft = None
        hard = None
        if self._soft.lead != r.lead or self._soft.role is not r.role:
            soft = self._soft = r.soft_state()
        if self._hard_changed():
            hard = self._hard = r.hard_state()
        entries = log.unstable.next_entries()
        snapshot = log.unstable.next_snapshot()
        committed = log.next_committed(allow_unstable=not self._async)
        term_or_vote_changed = hard is not None and (
            hard.term != old_hard.term or hard.vote != old_hard.vote
        )
        if self._async:
            messages = self._async_messages(entries, hard, snapshot, committed)
        else:
            messages = self._sync_messages(entries, hard, snapshot, committed)
        reads = tuple(r.read_states)
        r.messages = []
        r.messages_after_append = []
        r.read_states = []
        log.unstable.accept()
        if committed:
            log.accept_applying(committed, allow_unstable=not self._async)
        must_sync = bool(entries) or term_or_vote_changed
        return Ready(soft, hard, reads, entries, snapshot, committed, messages, must_sync)

    def _sync_messages(
        self,
        entries: tuple[Entry, ...],
        hard: HardState | None,
        snapshot: Snapshot | None,
        committed: tuple[Entry, ...],
    ) -> tuple[Message, ...]:
        """Return the messages for other nodes, and keep those for this node until `advance`."""
        r = self._raft
        out = r.messages
        steps = self._advance_steps
        for message in r.messages_after_append:
            if message.to == r.id:
                steps.append(message)
            else:
                out.append(message)
        steps.extend(self._append_response(snapshot))
        if committed:
            steps.append(self._apply_response(committed))
        return tuple(out)

    def _async_messages(
        self,
        entries: tuple[Entry, ...],
        hard: HardState | None,
        snapshot: Snapshot | None,
        committed: tuple[Entry, ...],
    ) -> tuple[Message, ...]:
        """Return the messages that may be sent at once, and the work for the local threads.

        Messages that must wait for the write are attached to it as its `responses`.
        """
        r = self._raft
        out = r.messages
        if entries or hard or snapshot or r.messages_after_append:
            saved = hard or HardState()
            out.append(
                Message(
                    type=MessageType.STORAGE_APPEND,
                    to=APPEND_THREAD,
                    sender=r.id,
                    term=saved.term,
                    vote=saved.vote,
                    commit=saved.commit,
                    entries=entries,
                    snapshot=snapshot,
                    responses=(*r.messages_after_append, *self._append_response(snapshot)),
                )
            )
        if committed:
            out.append(
                Message(
                    type=MessageType.STORAGE_APPLY,
                    to=APPLY_THREAD,
                    sender=r.id,
                    entries=committed,
                    responses=(self._apply_response(committed),),
                )
            )
        return tuple(out)

    def _append_response(self, snapshot: Snapshot | None) -> Iterable[Message]:
        """Return the response that tells this node that its unstable entries are now stable.

        The response carries the current term and the last entry of the whole log, not the last
        entry of this `Ready`. After a term change, writes in progress may still overwrite entries
        that an older response reports as stable, so responses from older terms are ignored. Because
        each response covers the whole log, a later response makes up for the ignored ones.
        """
        r = self._raft
        if not r.log.unstable.entries and not snapshot:
            return ()
        term, index = r.log.last_id() if r.log.unstable.entries else (0, 0)
        return (
            Message(
                type=MessageType.STORAGE_APPEND_RESP,
                to=r.id,
                sender=APPEND_THREAD,
                term=r.term,
                log_term=term,
                index=index,
                snapshot=snapshot,
            ),
        )

    def _apply_response(self, committed: tuple[Entry, ...]) -> Message:
        return Message(
            type=MessageType.STORAGE_APPLY_RESP,
            to=self._raft.id,
            sender=APPLY_THREAD,
            entries=committed,
        )

    def advance(self) -> None:
        """Report that the last `Ready` has been fully processed.

        Raises InvariantError with asynchronous storage writes, where the responses of the local
        threads report completion instead.
        """
        if self._async:
            raise InvariantError("Advance must not be called when using AsyncStorageWrites")
        steps, self._advance_steps = self._advance_steps, []
        for message in steps:
            dispatch.try_step(self._raft, message)

    # Inspection

    @property
    def id(self) -> int:
        """The ID of this node."""
        return self._raft.id

    @property
    def soft_state(self) -> SoftState:
        """The current leader and this node's role."""
        return self._raft.soft_state()

    @property
    def hard_state(self) -> HardState:
        """The current term, vote and commit index."""
        return self._raft.hard_state()

    @property
    def applied(self) -> int:
        """The last index that the host has reported as applied."""
        return self._raft.log.applied

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if it is compacted or missing."""
        return self._raft.log.term(index)

    @property
    def conf_state(self) -> ConfState:
        """The active configuration."""
        return self._raft.tracker.config.conf_state()

    def status(self) -> Status:
        """Return a copy of the node's current status."""
        return status_of(self._raft)

    def set_election_timeout(self, ticks: int) -> None:
        """Override the randomised election timeout until the next role change. For tests."""
        self._raft.randomized_election_tick = ticks
