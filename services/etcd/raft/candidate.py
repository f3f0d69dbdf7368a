"""Message handling for candidates and pre-candidates."""

from __future__ import annotations

from services.etcd.raft import election, follower
from services.etcd.raft.errors import ProposalDroppedError
from services.etcd.raft.model import Message, MessageType, Role
from services.etcd.raft.state import Raft

_FROM_LEADER = {
    MessageType.APP: follower.handle_append,
    MessageType.HEARTBEAT: follower.handle_heartbeat,
    MessageType.SNAP: follower.handle_snapshot,
}


def step(r: Raft, m: Message) -> None:
    """Handle a message as a candidate. Raises ProposalDroppedError for every proposal."""
    if m.type is MessageType.PROP:
        raise ProposalDroppedError
    if m.type in _FROM_LEADER:
        r.become_follower(m.term, m.sender)
        _FROM_LEADER[m.type](r, m)
        return
    expected = MessageType.PRE_VOTE_RESP if r.role is Role.PRE_CANDIDATE else MessageType.VOTE_RESP
    if m.type is expected:
        election.handle_vote_response(r, m)
