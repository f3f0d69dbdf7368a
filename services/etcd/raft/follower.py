"""Message handling for followers and learners.

Candidates also use the `handle_*` functions, after stepping down on a message from a leader.
"""

from __future__ import annotations

from services.etcd.raft import election, membership
from services.etcd.raft.config import ReadMode
from services.etcd.raft.errors import ProposalDroppedError
from services.etcd.raft.model import NONE, Message, MessageType, ReadState
from services.etcd.raft.state import Raft


def step(r: Raft, m: Message) -> None:
    """Handle a message as a follower.

    Raises ProposalDroppedError if a proposal cannot be forwarded to the leader.
    """
    handler = _HANDLERS.get(m.type)
    if handler is not None:
        handler(r, m)


def _record_leader_contact(r: Raft, m: Message) -> None:
    r.election_elapsed = 0
    r.lead = m.sender


def _append(r: Raft, m: Message) -> None:
    _record_leader_contact(r, m)
    handle_append(r, m)


def _heartbeat(r: Raft, m: Message) -> None:
    _record_leader_contact(r, m)
    handle_heartbeat(r, m)


def _snapshot(r: Raft, m: Message) -> None:
    _record_leader_contact(r, m)
    handle_snapshot(r, m)


def handle_append(r: Raft, m: Message) -> None:
    """Append the leader's entries, or reject them with a hint of where the logs may match."""
    log = r.log
    if m.index < log.committed:  # Committed entries already match, so report that much.
        r.send(MessageType.APP_RESP, m.sender, index=log.committed)
        return
    last = log.accept_append(m.index, m.log_term, m.entries, m.commit)
    if last is not None:
        r.send(MessageType.APP_RESP, m.sender, index=last)
        return
    r.logger.debug("%x rejected append at %d from %x", r.id, m.index, m.sender)
    # The hint skips every local entry whose term is greater than `m.log_term`, because the leader
    # cannot have such an entry at that index.
    hint, term = log.find_conflict_by_term(min(m.index, log.last_index()), m.log_term)
    r.send(
        MessageType.APP_RESP,
        m.sender,
        index=m.index,
        reject=True,
        reject_hint=hint,
        log_term=term,
    )


def handle_heartbeat(r: Raft, m: Message) -> None:
    """Advance the commit index and respond.

    The leader sends no higher index than the one up to which this node's log is known to match.
    """
    r.log.commit_to(m.commit)
    r.send(MessageType.HEARTBEAT_RESP, m.sender, context=m.context)


def handle_snapshot(r: Raft, m: Message) -> None:
    """Restore the leader's snapshot. If it is ignored, respond with the commit index."""
    restored = m.snapshot is not None and membership.restore_snapshot(r, m.snapshot)
    r.logger.info("%x %s snapshot", r.id, "restored" if restored else "ignored")
    index = r.log.last_index() if restored else r.log.committed
    r.send(MessageType.APP_RESP, m.sender, index=index)


def _propose(r: Raft, m: Message) -> None:
    if r.lead == NONE or r.config.disable_proposal_forwarding:
        r.logger.info("%x cannot forward to a leader at term %d; dropping proposal", r.id, r.term)
        raise ProposalDroppedError
    r.forward(m)


def _forward_to_leader(r: Raft, m: Message) -> None:
    if r.lead == NONE:
        r.logger.info("%x no leader at term %d; dropping %s", r.id, r.term, m.type.text)
        return
    r.forward(m)


def _forget_leader(r: Raft, m: Message) -> None:
    # A node without a leader votes at once, which would break the leader's lease.
    if r.config.read_mode is ReadMode.LEASE:
        r.logger.warning("%x ignoring MsgForgetLeader because reads are lease-based", r.id)
    else:
        r.lead = NONE


def _timeout_now(r: Raft, m: Message) -> None:
    # Skip PreVote: the leader requested this election, so this node is not partitioned.
    r.logger.info("%x received MsgTimeoutNow from %x at term %d", r.id, m.sender, r.term)
    election.hup(r, election.Campaign.TRANSFER)


def _read_index_response(r: Raft, m: Message) -> None:
    if len(m.entries) == 1:  # The entry's data is the context of the read request.
        r.read_states.append(ReadState(m.index, m.entries[0].data))


_HANDLERS = {
    MessageType.PROP: _propose,
    MessageType.APP: _append,
    MessageType.HEARTBEAT: _heartbeat,
    MessageType.SNAP: _snapshot,
    MessageType.TRANSFER_LEADER: _forward_to_leader,
    MessageType.FORGET_LEADER: _forget_leader,
    MessageType.TIMEOUT_NOW: _timeout_now,
    MessageType.READ_INDEX: _forward_to_leader,
    MessageType.READ_INDEX_RESP: _read_index_response,
}
