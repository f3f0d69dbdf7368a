"""Delays commit index updates so that they can piggyback on the next entries.

When the commit index advances, raft immediately sends each follower an append message without
entries. On a busy leader, new entries follow right away and carry the commit index as well. An
empty append is therefore held for one to two delay intervals, and dropped if a later append to the
same member supersedes it. It is not held for a member whose own clients are waiting for the commit.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol

from services.etcd.member.replication.interfaces import Network
from services.etcd.raft.model import Message, MessageType

_DELAY_SECONDS: Final = 0.001
_CLIENT_REQUESTS: Final = frozenset({MessageType.PROP, MessageType.READ_INDEX})


class Loop(Protocol):
    """The part of an asyncio event loop that `CommitDelay` uses."""

    def call_later(self, delay: float, callback: Callable[[], None]) -> object:
        """Run `callback` after `delay` seconds."""


class CommitDelay:
    """A filter for outgoing raft messages. Use it only from the event loop."""

    def __init__(self, loop: Loop, network: Network) -> None:
        self._loop = loop
        self._network = network
        self._held: dict[int, Message] = {}
        self._due: set[int] = set()
        """Members whose message was already held when the timer last fired."""
        self._requesting: set[int] = set()
        self._requested_last_tick: set[int] = set()
        """Members that forwarded client requests in the current and in the previous tick."""
        self._armed = False

    def send(self, messages: Sequence[Message]) -> bool:
        """Send messages, holding back empty appends. Return whether any message was sent."""
        held = self._held
        immediate: list[Message] = []
        for message in messages:
            if message.type is MessageType.APP:
                if not message.entries and not self._has_waiting_clients(message.to):
                    held[message.to] = message
                    continue
                self._take(message.to)
            immediate.append(message)
        if held and not self._armed:
            self._arm()
        if immediate:
            self._network.send(immediate)
        return bool(immediate)

    def received(self, message: Message) -> None:
        """Note an incoming message. A forwarded client request releases its sender's update."""
        if message.type in _CLIENT_REQUESTS:
            self._requesting.add(message.sender)
            delayed = self._take(message.sender)
            if delayed is not None:
                self._network.send([delayed])

    def tick(self) -> None:
        """Forget the requests from before the previous tick, which are complete by now."""
        self._requested_last_tick = self._requesting
        self._requesting = set()

    def _has_waiting_clients(self, member: int) -> bool:
        return member in self._requesting or member in self._requested_last_tick

    def _take(self, member: int) -> Message | None:
        self._due.discard(member)
        return self._held.pop(member, None)

    def _arm(self) -> None:
        self._armed = True
        self._loop.call_later(_DELAY_SECONDS, self._on_timer)

    def _on_timer(self) -> None:
        self._armed = False
        delayed = [self._held.pop(member) for member in self._due]
        self._due = set(self._held)
        if delayed:
            self._network.send(delayed)
        if self._held:
            self._arm()
