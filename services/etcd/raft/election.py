"""Leader election: campaigning, voting, and handling messages from other terms."""

from __future__ import annotations

from enum import Enum

from services.etcd.raft import replication
from services.etcd.raft.model import NONE, EntryType, Message, MessageType, Role
from services.etcd.raft.quorum import VoteResult
from services.etcd.raft.state import Raft

TRANSFER_CONTEXT = b"CampaignTransfer"
"""The context of vote requests sent for a leadership transfer. Part of the wire protocol."""

_FROM_LEADER = frozenset({MessageType.APP, MessageType.HEARTBEAT, MessageType.SNAP})
_VOTES = frozenset({MessageType.VOTE, MessageType.PRE_VOTE})
_RESPONSE_TYPE = {
    MessageType.VOTE: MessageType.VOTE_RESP,
    MessageType.PRE_VOTE: MessageType.PRE_VOTE_RESP,
}


class Campaign(Enum):
    """The type of a campaign: PreVote, a regular election, or a leadership transfer."""

    PRE_ELECTION = "pre-election"
    ELECTION = "election"
    TRANSFER = "transfer"


def default_campaign(r: Raft) -> Campaign:
    """Return the type of campaign that a node starts on an election timeout."""
    return Campaign.PRE_ELECTION if r.config.pre_vote else Campaign.ELECTION


def hup(r: Raft, kind: Campaign) -> None:
    """Start a campaign, unless this node is already leader or is not eligible."""
    if r.role is Role.LEADER:
        r.logger.debug("%x ignoring MsgHup because already leader", r.id)
    elif not r.promotable():
        r.logger.warning("%x is unpromotable and can not campaign", r.id)
    elif _has_unapplied_change(r):
        r.logger.warning("%x cannot campaign: a configuration change is unapplied", r.id)
    else:
        r.logger.info("%x is starting a new election at term %d", r.id, r.term)
        campaign(r, kind)


def _has_unapplied_change(r: Raft) -> bool:
    log = r.log
    pages = log.scan(log.applied + 1, log.committed + 1, log.max_applying)
    return any(entry.type != EntryType.NORMAL for page in pages for entry in page)


def campaign(r: Raft, kind: Campaign) -> None:
    """Request a vote from every voter, including this node."""
    if kind is Campaign.PRE_ELECTION:
        r.become_pre_candidate()
        request = MessageType.PRE_VOTE
        term = r.term + 1
    else:
        r.become_candidate()
        request = MessageType.VOTE
        term = r.term
    last_term, last_index = r.log.last_id()
    context = TRANSFER_CONTEXT if kind is Campaign.TRANSFER else b""
    for node in sorted(r.tracker.config.voters.ids):
        if node == r.id:
            # The node's own vote counts only once it is persisted, so it is sent as a response that
            # is delivered after the write.
            r.send(_RESPONSE_TYPE[request], node, term=term)
            continue
        r.logger.info("%x sent %s to %x at term %d", r.id, request.text, node, r.term)
        r.send(
            request,
            node,
            term=term,
            index=last_index,
            log_term=last_term,
            context=context,
        )


def handle_vote_request(r: Raft, m: Message) -> None:
    """Grant or reject a vote or pre-vote request.

    A node grants its vote if it has not voted for another candidate in this term, knows no leader
    for this term, and the candidate's log is at least as up-to-date as its own. Learners vote too,
    because the candidate may have a newer configuration in which the learner is a voter.

    A pre-vote for a future term commits the node to nothing, so only the log is compared.
    """
    is_pre_vote = m.type is MessageType.PRE_VOTE
    can_vote = (
        r.vote == m.sender
        or (r.vote == NONE and r.lead == NONE)
        or (is_pre_vote and m.term > r.term)
    )
    granted = can_vote and (m.log_term, m.index) >= r.log.last_id()
    verb = "cast" if granted else "rejected"
    r.logger.info("%x %s %s for %x at term %d", r.id, verb, m.type.text, m.sender, r.term)
    if not granted:
        r.send(_RESPONSE_TYPE[m.type], m.sender, reject=True)
        return
    # A pre-vote response carries the term of the request, which is ahead of the local term.
    r.send(_RESPONSE_TYPE[m.type], m.sender, term=m.term)
    if not is_pre_vote:
        r.election_elapsed = 0
        r.vote = m.sender


def handle_vote_response(r: Raft, m: Message) -> None:
    """Record a vote response, and finish the campaign if it is now won or lost."""
    r.tracker.record_vote(m.sender, not m.reject)
    granted, rejected, result = r.tracker.tally()
    r.logger.info("%x has %d votes, %d rejections", r.id, granted, rejected)
    if result is VoteResult.LOST:
        r.become_follower(r.term, NONE)
    elif result is VoteResult.WON and r.role is Role.PRE_CANDIDATE:
        campaign(r, Campaign.ELECTION)
    elif result is VoteResult.WON:
        r.become_leader()
        replication.broadcast_append(r)


def accept_term(r: Raft, m: Message) -> bool:
    """Handle a message from a different term, and return whether to process it further."""
    if m.term < r.term:
        _handle_stale_term(r, m)
        return False
    if m.type in _VOTES and m.context != TRANSFER_CONTEXT and _in_lease(r):
        r.logger.info("%x ignored %s from %x: lease not expired", r.id, m.type.text, m.sender)
        return False
    is_pre_vote = m.type is MessageType.PRE_VOTE
    pre_vote_granted = m.type is MessageType.PRE_VOTE_RESP and not m.reject
    # These two carry the term that a pre-candidate would start, which no node has entered yet.
    if not is_pre_vote and not pre_vote_granted:
        r.logger.info("%x received %s with higher term %d", r.id, m.type.text, m.term)
        r.become_follower(m.term, m.sender if m.type in _FROM_LEADER else NONE)
    return True


def _in_lease(r: Raft) -> bool:
    """Return whether, with CheckQuorum, the leader was heard within the election timeout."""
    config = r.config
    return config.check_quorum and r.lead != NONE and r.election_elapsed < config.election_tick


def _handle_stale_term(r: Raft, m: Message) -> None:
    must_notify = r.config.check_quorum or r.config.pre_vote or not r.promotable()
    if must_notify and m.type in (MessageType.HEARTBEAT, MessageType.APP):
        # Inform the stale leader of the newer term. It would never learn of the term otherwise:
        # with CheckQuorum or PreVote, or as a learner, this node does not force an election.
        r.send(MessageType.APP_RESP, m.sender)
    elif m.type is MessageType.PRE_VOTE:
        # Inform the candidate of the newer term, or two pre-candidates could deadlock.
        r.send(MessageType.PRE_VOTE_RESP, m.sender, reject=True)
    else:
        r.logger.info("%x ignored %s with lower term %d", r.id, m.type.text, m.term)
