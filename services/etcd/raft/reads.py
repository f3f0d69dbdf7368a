"""Bookkeeping for linearizable reads that bypass the log (ReadIndex and leader leases).

A read may be served at the commit index at the time of the request, once the leader has confirmed
that no newer leader existed at that time. ReadIndex confirms this with a round of heartbeats. Each
round carries a sequence number, which followers echo in their responses. When a quorum has
acknowledged a round, the sender was still the leader when it sent that round. One round confirms
all reads that were requested before it.

Lease-based reads use the same rounds. If a quorum has acknowledged a round sent at tick t, none of
its members votes before t + election timeout, so reads need no new round until then. A leadership
transfer deliberately bypasses this guarantee, so it revokes the lease for the rest of the term.
"""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from services.etcd.raft.model import Message
from services.etcd.raft.quorum import JointConfig

_MAX_TRACKED_ROUNDS = 1024
"""The maximum number of send times to keep. A round whose time is dropped grants no lease."""


class PendingRead(NamedTuple):
    """A read request that is waiting for a quorum to acknowledge its heartbeat round."""

    round: int
    index: int  # type: ignore[assignment]  # shadows the unused tuple.index
    request: Message


class ReadTracker:
    """The heartbeat rounds and pending read requests of a leader, for a single term."""

    __slots__ = (
        "_acks",
        "_confirmed",
        "_lease_revoked",
        "_postponed",
        "_round",
        "_sent",
        "pending",
    )

    def __init__(self) -> None:
        self._round = 0
        self._confirmed = 0
        self._acks: dict[int, int] = {}
        """The latest round that each node has acknowledged."""
        self._sent: deque[tuple[int, int]] = deque(maxlen=_MAX_TRACKED_ROUNDS)
        """Pairs of a round and the tick at which it was sent, oldest first."""
        self.pending: deque[PendingRead] = deque()
        self._postponed: list[Message] = []
        """Requests received before the first commit of the term."""
        self._lease_revoked = False

    def add(self, index: int, request: Message) -> None:
        """Queue `request` until the next round is confirmed."""
        self.pending.append(PendingRead(self._round + 1, index, request))

    def postpone(self, request: Message) -> None:
        """Queue `request` until the first commit of the term."""
        self._postponed.append(request)

    def take_postponed(self) -> list[Message]:
        """Remove and return the postponed requests."""
        postponed, self._postponed = self._postponed, []
        return postponed

    def revoke_lease(self) -> None:
        """Revoke the lease for the rest of the term."""
        self._lease_revoked = True

    def start_round(self, node: int, tick: int) -> bytes:
        """Start a round for leader `node` at `tick`, and return the heartbeat context."""
        self._round += 1
        self._acks[node] = self._round
        self._sent.append((self._round, tick))
        return self._round.to_bytes(8, "little")

    def acknowledge(self, node: int, context: bytes) -> None:
        """Record that `node` echoed `context`. A context that is not a round number is ignored."""
        if len(context) == 8:
            echoed = min(int.from_bytes(context, "little"), self._round)
            self._acks[node] = max(self._acks.get(node, 0), echoed)

    def confirm(self, voters: JointConfig) -> list[PendingRead]:
        """Remove and return the requests whose round a quorum has acknowledged, oldest first."""
        # The calculation of the commit index works for round numbers too.
        confirmed = voters.committed_index(self._acks)
        if confirmed <= self._confirmed:
            return []
        self._confirmed = confirmed
        # Keep the latest confirmed round, because the lease starts at its send time.
        while len(self._sent) > 1 and self._sent[1][0] <= confirmed:
            self._sent.popleft()
        ready = []
        while self.pending and self.pending[0].round <= confirmed:
            ready.append(self.pending.popleft())
        return ready

    def lease_start(self) -> int | None:
        """Return the tick at which the latest confirmed round was sent, or None if no lease."""
        if self._lease_revoked or not self._sent:
            return None
        oldest_round, tick = self._sent[0]
        return None if oldest_round > self._confirmed else tick
