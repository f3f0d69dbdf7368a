"""Leadership transfer after the leader's disk has failed or stalled."""

from __future__ import annotations

from services.etcd.raft.errors import RaftError
from services.etcd.raft.model import Message, MessageType
from services.etcd.raft.node import Node


def successor(node: Node) -> int:
    """Return the other voter with the longest log, or 0 if there is none."""
    others = [
        (progress.match, member)
        for member, progress in node.status().progress.items()
        if member != node.id and not progress.is_learner
    ]
    return max(others)[1] if others else 0


def leadership_transfer_messages(node: Node) -> list[Message]:
    """Return the TIMEOUT_NOW message that makes the most up-to-date voter campaign.

    This requires no disk write. The list is empty if no voter can take over. The raft node must not
    be used afterwards.
    """
    target = successor(node)
    if not target:
        return []
    try:
        node.transfer_leader(target)
        ready = node.ready()
    except RaftError:
        return []
    return [m for m in ready.messages if m.type is MessageType.TIMEOUT_NOW]
