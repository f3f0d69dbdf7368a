"""Routing of ticks and messages to their handlers.

`tick` and `step` drive the node, and their only effect is to modify its `state.Raft`. The
role-specific handlers are in `leader`, `candidate` and `follower`.
"""

from __future__ import annotations

from collections.abc import Sequence

from services.etcd.raft import candidate, election, follower, leader, membership
from services.etcd.raft.config import Config
from services.etcd.raft.errors import InvariantError, RaftError
from services.etcd.raft.model import NONE, Entry, Message, MessageType, Role, Snapshot
from services.etcd.raft.sizes import payload_size
from services.etcd.raft.state import Raft

_ROLE_HANDLERS = {
    Role.FOLLOWER: follower.step,
    Role.CANDIDATE: candidate.step,
    Role.PRE_CANDIDATE: candidate.step,
    Role.LEADER: leader.step,
}


def start(config: Config) -> Raft:
    """Load a node from its storage, as a follower with no known leader.

    Raises InvariantError if the stored state is inconsistent.
    """
    r = Raft(config)
    hard_state, conf_state = config.storage.initial_state()
    membership.restore_config(r, conf_state)
    r.load(hard_state)
    if config.applied:
        r.log.applied_to(config.applied)
    r.become_follower(r.term, NONE)
    return r


def tick(r: Raft) -> None:
    """Advance the node's logical clock by one tick."""
    r.ticks += 1
    r.election_elapsed += 1
    if r.role is Role.LEADER:
        leader.tick(r)
    elif r.election_elapsed >= r.randomized_election_tick and r.promotable():
        r.election_elapsed = 0
        election.hup(r, election.default_campaign(r))


def step(r: Raft, message: Message) -> None:
    """Handle a message. Raises ProposalDroppedError if it is a proposal that is dropped."""
    # Local messages and forwarded requests may have no term, which is 0.
    from_other_term = message.term != r.term and message.term != 0
    if from_other_term and not _accept_term(r, message):
        return
    handler = _COMMON_HANDLERS.get(message.type)
    if handler is not None:
        handler(r, message)
    else:
        _ROLE_HANDLERS[r.role](r, message)


def try_step(r: Raft, message: Message) -> RaftError | None:
    """Call `step`, and return any RaftError instead of raising it, except InvariantError."""
    try:
        step(r, message)
    except InvariantError:
        raise
    except RaftError as error:
        return error
    return None


def _accept_term(r: Raft, m: Message) -> bool:
    if m.term < r.term and m.type is MessageType.STORAGE_APPEND_RESP and m.snapshot:
        # The entries may have been overwritten since that term, so they stay unstable until a later
        # response. A snapshot is committed state, so its response is valid in any term.
        _snapshot_stable(r, m.snapshot)
        return False
    return election.accept_term(r, m)


def _hup(r: Raft, message: Message) -> None:
    election.hup(r, election.default_campaign(r))


def _storage_append_response(r: Raft, message: Message) -> None:
    if message.index and not r.log.unstable.stable_to(message.index, message.log_term):
        r.logger.debug("%x entry %d was overwritten before it became stable", r.id, message.index)
    if message.snapshot:
        _snapshot_stable(r, message.snapshot)


def _snapshot_stable(r: Raft, snapshot: Snapshot) -> None:
    """Record that the host has persisted and applied `snapshot`."""
    r.log.unstable.stable_snapshot_to(snapshot.index)
    _applied(r, snapshot.index)


def _storage_apply_response(r: Raft, message: Message) -> None:
    if message.entries:
        _applied(r, message.entries[-1].index, message.entries)
        r.uncommitted_size = max(0, r.uncommitted_size - payload_size(message.entries))


def _applied(r: Raft, index: int, entries: Sequence[Entry] = ()) -> None:
    """Record that the host has applied the log up to `index`."""
    r.log.applied_to(max(index, r.log.applied), entries)
    # Propose to leave a joint configuration once the change that entered it has been applied.
    auto_leave = r.tracker.config.auto_leave and r.role is Role.LEADER
    if auto_leave and r.log.applied >= r.pending_conf_index:
        # The proposal is dropped during a leadership transfer. It is retried when the next entry is
        # applied.
        error = try_step(r, membership.leave_proposal(r))
        r.logger.info("%x leaving joint configuration: %s", r.id, error or "proposed")


_COMMON_HANDLERS = {
    MessageType.HUP: _hup,
    MessageType.VOTE: election.handle_vote_request,
    MessageType.PRE_VOTE: election.handle_vote_request,
    MessageType.STORAGE_APPEND_RESP: _storage_append_response,
    MessageType.STORAGE_APPLY_RESP: _storage_apply_response,
}
