"""Raft heartbeats during long operations that block the event loop.

Deleting a million keys is a single entry that blocks the loop for seconds. Without heartbeats,
followers would elect a new leader, and a leader would step down after losing contact with its
quorum. The store therefore calls `Keepalive.beat` regularly during long operations.
"""

from __future__ import annotations

import math
import time
from typing import Protocol

from services.etcd.member.replication.interfaces import Network
from services.etcd.raft.model import Message, MessageType, Role
from services.etcd.raft.node import Node
from services.etcd.raft.status import Status


class Member(Protocol):
    """The part of `Replica` that `Keepalive` uses."""

    node: Node

    @property
    def frozen(self) -> bool:
        """Whether the member has stopped participating in raft."""


class Keepalive:
    """A heartbeat sender that is rate-limited to one round per `interval` seconds."""

    def __init__(self, member: Member, network: Network, interval: float) -> None:
        self._member = member
        self._network = network
        self._interval = interval
        self._last = -math.inf

    def beat(self) -> None:
        """Send heartbeats if due. This changes no raft state, so it is safe to call anywhere."""
        now = time.monotonic()
        if now - self._last >= self._interval and not self._member.frozen:
            self._last = now
            self._network.send(heartbeat_messages(self._member.node.status()))


def heartbeat_messages(status: Status) -> list[Message]:
    """Return a leader's heartbeats, or a follower's unsolicited heartbeat response."""
    own = status.id
    soft = status.soft_state
    hard = status.hard_state
    if soft.role is Role.LEADER:
        return [
            Message(
                MessageType.HEARTBEAT,
                to=member,
                sender=own,
                term=hard.term,
                commit=min(progress.match, hard.commit),
            )
            for member, progress in status.progress.items()
            if member != own
        ]
    if soft.role is Role.FOLLOWER and soft.lead:
        return [Message(MessageType.HEARTBEAT_RESP, to=soft.lead, sender=own, term=hard.term)]
    return []
