"""Switching a node's configuration: at startup, on an applied change, and on a snapshot."""

from __future__ import annotations

from services.etcd.raft import commit, confchange, replication
from services.etcd.raft.confchange import Changer, ConfChangeV2, Membership
from services.etcd.raft.errors import InvariantError
from services.etcd.raft.model import (
    NONE,
    ConfState,
    Entry,
    EntryType,
    Message,
    MessageType,
    Role,
    Snapshot,
)
from services.etcd.raft.state import Raft
from services.etcd.raft.tracker import TrackerConfig


def validate_change(r: Raft, entry: Entry) -> Entry:
    """Validate a proposed configuration change, and return the entry to append.

    A rejected change is replaced with an empty normal entry. A change is rejected if an earlier
    change may still be unapplied, or if it is invalid for the current configuration. Raises
    ConfChangeError if the entry data is malformed.
    """
    change = confchange.change_of_entry(entry)
    if change is None:
        return entry
    joint = r.tracker.config.voters.joint
    leaves = not change.as_v2().changes
    rejection = ""
    if r.pending_conf_index > r.log.applied:
        rejection = f"the change at index {r.pending_conf_index} may be unapplied"
    elif joint and not leaves:
        rejection = "must transition out of joint config first"
    elif leaves and not joint:
        rejection = "not in joint state; refusing empty conf change"
    if rejection and not r.config.disable_conf_change_validation:
        r.logger.info("%x ignoring conf change %s: %s", r.id, change, rejection)
        return Entry(entry.term, entry.index)
    r.pending_conf_index = entry.index
    return entry


def leave_proposal(r: Raft) -> Message:
    """Return the proposal that leaves the joint configuration."""
    entry = Entry(0, 0, EntryType.CONF_CHANGE_V2)
    return Message(MessageType.PROP, sender=r.id, entries=(entry,))


def apply_change(r: Raft, change: ConfChangeV2) -> ConfState:
    """Apply a committed configuration change and return the resulting configuration.

    Raises ConfChangeError if the change is invalid for the current configuration.
    """
    changer = _changer(r, Membership(r.tracker.config, r.tracker.progress))
    if change.leaves_joint:
        target = changer.leave_joint()
    elif change.enters_joint:
        target = changer.enter_joint(change.auto_leave, change.changes)
    else:
        target = changer.simple(change.changes)
    return switch(r, target)


def _changer(r: Raft, membership: Membership) -> Changer:
    tracker = r.tracker
    return Changer(membership, r.log.last_index(), tracker.max_inflight, tracker.max_inflight_bytes)


def restore_config(r: Raft, state: ConfState) -> None:
    """Replace the current configuration with `state`.

    Raises InvariantError if `state` is not a valid configuration.
    """
    target = confchange.restore(_changer(r, Membership(TrackerConfig(), {})), state)
    restored = switch(r, target)
    if not restored.equivalent(state):
        raise InvariantError(f"restored configuration {restored} differs from {state}")


def switch(r: Raft, target: Membership) -> ConfState:
    """Switch to the `target` configuration and return its `ConfState`.

    A leader also re-evaluates the commit index under the new quorum and probes new nodes. If it is
    no longer a voter and `step_down_on_removal` is set, it steps down.
    """
    r.tracker.switch(target.config, target.progress)
    r.logger.info("%x switched to configuration %s", r.id, target.config)
    own_progress = target.progress.get(r.id)
    r.is_learner = own_progress is not None and own_progress.is_learner
    if r.role is Role.LEADER:
        if own_progress is None or own_progress.is_learner:
            if r.config.step_down_on_removal:
                r.become_follower(r.term, NONE)
        else:
            _replicate_after_switch(r)
    return target.config.conf_state()


def _replicate_after_switch(r: Raft) -> None:
    if commit.maybe_commit(r):
        replication.broadcast_append(r)
    else:
        # Probe new nodes now instead of waiting for the next proposal or heartbeat.
        for node, progress in r.tracker.progress.items():
            if node != r.id:
                replication.send_append(r, node, progress, send_if_empty=False)
    if r.lead_transferee not in r.tracker.config.voters.ids:
        r.lead_transferee = NONE


def restore_snapshot(r: Raft, snapshot: Snapshot) -> bool:
    """Replace the log and the configuration with the leader's snapshot.

    Returns False if the snapshot is ignored. This happens if it is not newer than the commit index,
    if its configuration does not include this node, or if the log already has its last entry. In
    the last case the commit index advances to that entry.
    """
    log = r.log
    state = snapshot.conf_state
    if snapshot.index <= log.committed:
        return False
    if r.role is not Role.FOLLOWER:
        # Defensive: a node always becomes a follower before it handles a snapshot. Starting a new
        # term is safe.
        r.become_follower(r.term + 1, NONE)
        return False
    if r.id not in {*state.voters, *state.learners, *state.voters_outgoing}:
        r.logger.warning("%x is not in the configuration of the received snapshot", r.id)
        return False
    if log.matches(snapshot.index, snapshot.term):
        log.commit_to(snapshot.index)
        return False
    log.restore(snapshot)
    r.restored_index = snapshot.index
    restore_config(r, state)
    return True
