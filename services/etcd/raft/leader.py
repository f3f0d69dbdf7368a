"""Message and tick handling for leaders."""

from __future__ import annotations

from collections.abc import Sequence

from services.etcd.raft import commit, membership, read_index, replication
from services.etcd.raft.errors import InvariantError, ProposalDroppedError
from services.etcd.raft.model import NONE, Entry, Message, MessageType, Role, normal_entries
from services.etcd.raft.sizes import all_normal
from services.etcd.raft.state import Raft
from services.etcd.raft.tracker import Progress, ProgressState


def tick(r: Raft) -> None:
    """Send heartbeats when they are due.

    Once per election timeout, also run CheckQuorum and abort any pending leadership transfer.
    """
    r.heartbeat_elapsed += 1
    if r.election_elapsed >= r.config.election_tick:
        r.election_elapsed = 0
        if r.config.check_quorum:
            _check_quorum(r)
        r.lead_transferee = NONE
    if r.role is Role.LEADER and r.heartbeat_elapsed >= r.config.heartbeat_tick:
        r.heartbeat_elapsed = 0
        replication.broadcast_heartbeat(r)


def step(r: Raft, m: Message) -> None:
    """Handle a message as the leader. Raises ProposalDroppedError if a proposal is dropped."""
    handler = _HANDLERS.get(m.type)
    if handler is not None:
        handler(r, m)
        return
    peer_handler = _PEER_HANDLERS.get(m.type)
    progress = r.tracker.progress.get(m.sender)
    if peer_handler is not None and progress is not None:
        peer_handler(r, m, progress)


def _beat(r: Raft, m: Message) -> None:
    replication.broadcast_heartbeat(r)


def _check_quorum(r: Raft) -> None:
    if not r.tracker.quorum_active():
        r.logger.warning("%x stepped down: no quorum is active", r.id)
        r.become_follower(r.term, NONE)
    for node, progress in r.tracker.progress.items():
        if node != r.id:
            progress.recent_active = False


def propose(r: Raft, data: Sequence[bytes]) -> None:
    """Append one or more normal entries. Raises ProposalDroppedError if they are dropped."""
    _check_accepts_proposals(r)
    _append(r, normal_entries(r.term, r.log.last_index() + 1, data))


def _propose(r: Raft, m: Message) -> None:
    if not m.entries:
        raise InvariantError("stepped empty MsgProp")
    if not all_normal(m.entries):
        _check_accepts_proposals(r)
        _append(r, _validated_entries(r, m, r.log.last_index() + 1))
    else:
        propose(r, [entry.data for entry in m.entries])


def _check_accepts_proposals(r: Raft) -> None:
    """Raise ProposalDroppedError if the leader cannot accept proposals now."""
    if r.id not in r.tracker.progress:
        # The leader has been removed from the configuration.
        raise ProposalDroppedError
    if r.lead_transferee != NONE:
        r.logger.debug("%x is transferring leadership; dropping proposal", r.id)
        raise ProposalDroppedError


def _append(r: Raft, entries: list[Entry]) -> None:
    if not r.append(entries):
        raise ProposalDroppedError
    replication.broadcast_append(r)


def _validated_entries(r: Raft, m: Message, first: int) -> list[Entry]:
    """Number the proposed entries from index `first`, and validate the configuration changes."""
    numbered = [Entry(r.term, at, e.type, e.data) for at, e in enumerate(m.entries, first)]
    return [membership.validate_change(r, entry) if entry.type else entry for entry in numbered]


def _check_quorum_message(r: Raft, m: Message) -> None:
    _check_quorum(r)


def _append_response(r: Raft, m: Message, progress: Progress) -> None:
    progress.recent_active = True
    if m.reject:
        _rejected(r, m, progress)
        return
    updated = progress.acknowledge(m.index)
    # A successful probe at the known match index does not advance `match`, but must still end the
    # probe state.
    if updated or (progress.match == m.index and progress.state is ProgressState.PROBE):
        _accepted(r, m, progress)


def _rejected(r: Raft, m: Message, progress: Progress) -> None:
    hint = m.reject_hint
    if m.log_term:
        # The logs cannot match where the leader's term is greater than the term in the follower's
        # hint. Skip all such entries instead of probing them one by one.
        hint, _ = r.log.find_conflict_by_term(m.reject_hint, m.log_term)
    if progress.maybe_decrement(m.index, hint):
        r.logger.debug("%x decreased progress of %x to [%s]", r.id, m.sender, progress)
        if progress.state is ProgressState.REPLICATE:
            progress.become_probe()
        replication.send_append(r, m.sender, progress)


def _accepted(r: Raft, m: Message, progress: Progress) -> None:
    if progress.state is ProgressState.PROBE:
        progress.become_replicate()
    elif progress.state is ProgressState.REPLICATE:
        progress.inflights.free_to(m.index)
    elif progress.match + 1 >= r.log.first_index():
        # The state is SNAPSHOT. The follower has caught up far enough, with or without the pending
        # snapshot, to continue from the log.
        progress.become_probe()
        progress.become_replicate()
    from_peer = m.sender != r.id  # The leader acknowledges its own entries once they are stable.
    if commit.maybe_commit(r):
        replication.broadcast_append(r)
    elif from_peer and progress.can_bump_commit(r.log.committed):
        replication.send_append(r, m.sender, progress)
    if not from_peer:
        return
    # Send as many further entries as flow control allows.
    while replication.send_append(r, m.sender, progress, send_if_empty=False):
        pass
    if m.sender == r.lead_transferee and progress.match == r.log.last_index():
        _send_timeout_now(r, m.sender)


def _heartbeat_response(r: Raft, m: Message, progress: Progress) -> None:
    progress.recent_active = True
    progress.paused = False
    # An append may have been lost. A follower in the probe state also needs an append, even an
    # empty one, in order to leave that state.
    if progress.match < r.log.last_index() or progress.state is ProgressState.PROBE:
        replication.send_append(r, m.sender, progress)
    if m.context:
        read_index.handle_heartbeat_response(r, m)


def _snapshot_status(r: Raft, m: Message, progress: Progress) -> None:
    if progress.state is not ProgressState.SNAPSHOT:
        return
    if m.reject:
        progress.pending_snapshot = 0  # Otherwise probing would start after the lost snapshot.
    progress.become_probe()
    # Wait for the follower's MsgAppResp if the snapshot was delivered. If it failed, wait one
    # heartbeat interval before retrying.
    progress.paused = True


def _unreachable(r: Raft, m: Message, progress: Progress) -> None:
    # The in-flight appends have probably been lost.
    if progress.state is ProgressState.REPLICATE:
        progress.become_probe()
    r.logger.debug("%x cannot reach %x [%s]", r.id, m.sender, progress)


def _transfer(r: Raft, m: Message, progress: Progress) -> None:
    to = m.sender  # In this message, the sender field names the node that is to take over.
    if progress.is_learner:
        return
    if to == r.id:
        # A transfer to the leader itself aborts any pending transfer.
        r.lead_transferee = NONE
        return
    if to == r.lead_transferee:
        return
    r.logger.info("%x starts to transfer leadership to %x", r.id, to)
    r.election_elapsed = 0  # the transfer must finish within one election timeout
    r.lead_transferee = to
    if progress.match == r.log.last_index():
        _send_timeout_now(r, to)
    else:
        replication.send_append(r, to, progress)


def _send_timeout_now(r: Raft, to: int) -> None:
    r.reads.revoke_lease()
    r.send(MessageType.TIMEOUT_NOW, to)


_HANDLERS = {
    MessageType.BEAT: _beat,
    MessageType.CHECK_QUORUM: _check_quorum_message,
    MessageType.PROP: _propose,
    MessageType.READ_INDEX: read_index.request,
}

_PEER_HANDLERS = {
    MessageType.APP_RESP: _append_response,
    MessageType.HEARTBEAT_RESP: _heartbeat_response,
    MessageType.SNAP_STATUS: _snapshot_status,
    MessageType.UNREACHABLE: _unreachable,
    MessageType.TRANSFER_LEADER: _transfer,
}
