"""Reconstruction of a snapshot's membership by applying changes to an empty configuration."""

from __future__ import annotations

from collections.abc import Iterable

from services.etcd.raft.confchange.change import ChangeSingle, ChangeType
from services.etcd.raft.confchange.changer import Changer, Membership, with_membership
from services.etcd.raft.model import ConfState


def restore(changer: Changer, state: ConfState) -> Membership:
    """Return the membership that `state` describes. `changer` must have an empty membership.

    Raises ConfChangeError if no sequence of changes can produce `state`.
    """
    # `outgoing` builds the old set of voters, and `incoming` turns that into the new configuration.
    outgoing = _each(ChangeType.ADD_NODE, state.voters_outgoing)
    incoming = [
        *_each(ChangeType.REMOVE_NODE, state.voters_outgoing),
        *_each(ChangeType.ADD_NODE, state.voters),
        *_each(ChangeType.ADD_LEARNER_NODE, (*state.learners, *state.learners_next)),
    ]
    # A joint configuration starts as its outgoing voters. Any other one is built directly.
    initial_changes = outgoing or incoming
    for change in initial_changes:
        changer = with_membership(changer, changer.simple([change]))
    if outgoing:
        return changer.enter_joint(state.auto_leave, incoming)
    return changer.membership


def _each(kind: ChangeType, nodes: Iterable[int]) -> list[ChangeSingle]:
    return [ChangeSingle(kind, node) for node in nodes]
