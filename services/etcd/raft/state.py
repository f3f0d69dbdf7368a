"""The mutable state of a node: its log, term, vote, role and outgoing messages.

The message handlers that `dispatch` calls all operate on this state. Outgoing messages are queued
in two lists: `messages` may be sent immediately, and `messages_after_append` only once all unstable
state has been persisted.
"""

from __future__ import annotations

from collections.abc import Sequence

from services.etcd.raft.config import Config
from services.etcd.raft.errors import InvariantError
from services.etcd.raft.log import Log
from services.etcd.raft.model import (
    NONE,
    Entry,
    HardState,
    Message,
    MessageType,
    ReadState,
    Role,
    SoftState,
)
from services.etcd.raft.reads import ReadTracker
from services.etcd.raft.sizes import payload_size
from services.etcd.raft.tracker import ProgressTracker

_DEFERRED = frozenset({MessageType.APP_RESP, MessageType.VOTE_RESP, MessageType.PRE_VOTE_RESP})
"""The responses that may be sent only once the state that they report is persisted."""
_TERMLESS = frozenset({MessageType.PROP, MessageType.READ_INDEX})
"""The requests that are forwarded without a term, so that a leader of any term accepts them."""


class Raft:
    """The state of a node. Its attributes are internal to this package.

    Any method may raise InvariantError if a log invariant has been violated.
    """

    __slots__ = (
        "config",
        "election_elapsed",
        "heartbeat_elapsed",
        "id",
        "is_learner",
        "lead",
        "lead_transferee",
        "log",
        "logger",
        "messages",
        "messages_after_append",
        "pending_conf_index",
        "randomized_election_tick",
        "read_states",
        "reads",
        "restored_index",
        "role",
        "term",
        "ticks",
        "tracker",
        "uncommitted_size",
        "vote",
    )

    def __init__(self, config: Config) -> None:
        self.config = config
        self.id = config.id
        self.logger = config.logger
        self.log = Log(config.storage, config.committed_limit)
        self.tracker = ProgressTracker(config.max_inflight_messages, config.max_inflight_bytes)
        self.role = Role.FOLLOWER
        self.term = 0
        self.vote = NONE
        self.lead = NONE
        self.lead_transferee = NONE
        self.is_learner = False
        self.messages: list[Message] = []
        self.messages_after_append: list[Message] = []
        self.read_states: list[ReadState] = []
        self.reads = ReadTracker()
        # The leader accepts no configuration change until `pending_conf_index` is applied.
        # `restored_index` is the index of the last snapshot that was restored from a leader.
        self.pending_conf_index = self.restored_index = 0
        self.uncommitted_size = 0
        self.ticks = self.election_elapsed = self.heartbeat_elapsed = 0
        self.randomized_election_tick = 0

    def load(self, state: HardState) -> None:
        """Restore the persisted hard state.

        Raises InvariantError if its commit index is outside the log.
        """
        if not state:
            return
        low = self.log.committed
        high = self.log.last_index()
        if not low <= state.commit <= high:
            raise InvariantError(f"saved commit {state.commit} is out of range [{low}, {high}]")
        self.log.commit_to(state.commit)
        self.term = state.term
        self.vote = state.vote

    # State

    def soft_state(self) -> SoftState:
        """Return the current leader and this node's role."""
        return SoftState(self.lead, self.role)

    def hard_state(self) -> HardState:
        """Return the current term, vote and commit index."""
        return HardState(self.term, self.vote, self.log.committed)

    def promotable(self) -> bool:
        """Return whether this node may become leader: a voter with no pending snapshot."""
        progress = self.tracker.progress.get(self.id)
        return progress is not None and not progress.is_learner and not self.log.unstable.snapshot

    # Roles

    def reset(self, term: int) -> None:
        """Enter `term` and clear the leader, the received votes and all replication progress."""
        if self.term != term:
            self.term = term
            self.vote = NONE
        self.lead = self.lead_transferee = NONE
        self.election_elapsed = self.heartbeat_elapsed = 0
        base = self.config.election_tick
        self.randomized_election_tick = base + self.config.random_below(base)
        self.tracker.reset_votes()
        last = self.log.last_index()
        for node, progress in self.tracker.progress.items():
            progress.reset(last + 1, last if node == self.id else 0)
        self.pending_conf_index = 0
        self.uncommitted_size = 0
        self.reads = ReadTracker()

    def become_follower(self, term: int, lead: int) -> None:
        """Become a follower in `term`. `lead` is NONE if the leader is unknown."""
        self.reset(term)
        self.lead = lead
        self.role = Role.FOLLOWER
        self.logger.info("%x became follower at term %d", self.id, self.term)

    def become_candidate(self) -> None:
        """Increment the term and vote for this node. Raises InvariantError on a leader."""
        if self.role is Role.LEADER:
            raise InvariantError("invalid transition [leader -> candidate]")
        self.reset(self.term + 1)
        self.vote = self.id
        self.role = Role.CANDIDATE
        self.logger.info("%x became candidate at term %d", self.id, self.term)

    def become_pre_candidate(self) -> None:
        """Start PreVote without incrementing the term. Raises InvariantError on a leader."""
        if self.role is Role.LEADER:
            raise InvariantError("invalid transition [leader -> pre-candidate]")
        self.tracker.reset_votes()
        self.lead = NONE
        self.role = Role.PRE_CANDIDATE
        self.logger.info("%x became pre-candidate at term %d", self.id, self.term)

    def become_leader(self) -> None:
        """Become leader and append an empty entry. Raises InvariantError on a follower."""
        if self.role is Role.FOLLOWER:
            raise InvariantError("invalid transition [follower -> leader]")
        self.reset(self.term)
        self.lead = self.id
        self.role = Role.LEADER
        own_progress = self.tracker.progress[self.id]
        own_progress.become_replicate()
        own_progress.recent_active = True
        # Assume that the log has an unapplied configuration change. This is safe, and avoids
        # scanning the log.
        self.pending_conf_index = self.log.last_index()
        self.append([Entry(self.term, self.log.last_index() + 1)])
        self.logger.info("%x became leader at term %d", self.id, self.term)

    # Log

    def append(self, entries: Sequence[Entry]) -> bool:
        """Append `entries`, whose terms and indexes must already be set.

        Returns False if they would exceed the uncommitted size limit. Empty payloads are always
        accepted, because a leader's first entry and leaving a joint configuration must succeed
        under any load. While nothing is uncommitted, entries of any size are accepted.
        """
        size = payload_size(entries)
        current = self.uncommitted_size
        if current and size and current + size > self.config.uncommitted_limit:
            self.logger.warning("%x uncommitted size limit reached; dropping proposal", self.id)
            return False
        self.uncommitted_size = current + size
        self.log.append(entries)
        # The leader counts towards the quorum only when this response returns, after the write.
        self.send(MessageType.APP_RESP, self.id, index=entries[-1].index)
        return True

    # Messages

    def send(
        self,
        kind: MessageType,
        to: int,
        *,
        term: int = 0,
        index: int = 0,
        log_term: int = 0,
        reject: bool = False,
        reject_hint: int = 0,
        context: bytes = b"",
    ) -> None:
        """Queue a message that has no entries. `term` defaults to the current term."""
        message = Message(
            type=kind,
            to=to,
            sender=self.id,
            term=term or self.term,
            log_term=log_term,
            index=index,
            reject=reject,
            reject_hint=reject_hint,
            context=context,
        )
        if kind in _DEFERRED:
            self.messages_after_append.append(message)
        else:
            self.messages.append(message)

    def forward(self, message: Message) -> None:
        """Forward a request to the leader, which responds to the original sender."""
        self.messages.append(
            Message(
                type=message.type,
                to=self.lead,
                sender=message.sender or self.id,
                term=0 if message.type in _TERMLESS else self.term,
                entries=message.entries,
                context=message.context,
            )
        )
