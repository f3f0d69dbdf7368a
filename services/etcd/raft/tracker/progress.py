"""A follower's replication progress, as seen by the leader.

A follower is in one of three states:

- Probe: the last matching index is unknown. The leader sends at most one append per heartbeat
  interval.
- Replicate: the leader pipelines appends without waiting for responses, up to the `Inflights`
  limit.
- Snapshot: the entries that the follower needs are compacted. The leader sends no appends until the
  snapshot has been delivered.
"""

from __future__ import annotations

from enum import IntEnum

from services.etcd.raft.errors import InvariantError
from services.etcd.raft.tracker.inflights import Inflights


class ProgressState(IntEnum):
    """The mode in which the leader replicates to a follower."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2

    @property
    def text(self) -> str:
        return "State" + self.name.capitalize()


class Progress:
    """The replication progress of a follower. Invariant: 0 <= match < next.

    Attributes:
        match: the highest index at which the follower's log is known to match the leader's.
        next: the index of the next entry to send. Entries between `match` and `next` are in flight.
        sent_commit: the highest commit index that has been sent.
        paused: whether appends are suspended until the next heartbeat response.
        pending_snapshot: the index of the snapshot in flight, or 0.
        recent_active: set by any response, and cleared every election timeout.
    """

    __slots__ = (
        "inflights",
        "is_learner",
        "match",
        "next",
        "paused",
        "pending_snapshot",
        "recent_active",
        "sent_commit",
        "state",
    )

    def __init__(
        self,
        next: int,  # noqa: A002  # the field's usual name
        inflights: Inflights,
        match: int = 0,
        recent_active: bool = False,
        is_learner: bool = False,
    ) -> None:
        self.next = next
        self.match = match
        self.inflights = inflights
        self.state = ProgressState.PROBE
        self.sent_commit = self.pending_snapshot = 0
        self.recent_active = recent_active
        self.is_learner = is_learner
        self.paused = False

    def copy(self) -> Progress:
        """Return an independent copy."""
        clone = Progress(
            self.next, self.inflights.copy(), self.match, self.recent_active, self.is_learner
        )
        clone.state = self.state
        clone.paused = self.paused
        clone.sent_commit = self.sent_commit
        clone.pending_snapshot = self.pending_snapshot
        return clone

    def reset(self, next_index: int, match: int = 0) -> None:
        """Reset the progress for a new term. `is_learner` is preserved."""
        self._enter(ProgressState.PROBE)
        self.next = next_index
        self.match = match
        self.sent_commit = 0
        self.recent_active = False

    def become_probe(self) -> None:
        """Enter the probe state, starting after `match` or after the snapshot just sent."""
        pending = self.pending_snapshot if self.state is ProgressState.SNAPSHOT else 0
        self._enter(ProgressState.PROBE)
        self.next = max(self.match, pending) + 1
        self.sent_commit = min(self.sent_commit, self.next - 1)

    def become_replicate(self) -> None:
        """Enter the replicate state, starting after `match`."""
        self._enter(ProgressState.REPLICATE)
        self.next = self.match + 1

    def become_snapshot(self, index: int) -> None:
        """Enter the snapshot state, waiting for delivery of the snapshot at `index`."""
        self._enter(ProgressState.SNAPSHOT)
        self.pending_snapshot = self.sent_commit = index
        self.next = index + 1

    def _enter(self, state: ProgressState) -> None:
        self.state = state
        self.paused = False
        self.pending_snapshot = 0
        self.inflights.reset()

    def sent_entries(self, count: int, size: int) -> None:
        """Record that `count` entries with `size` payload bytes were sent, starting at `next`.

        Raises InvariantError in the snapshot state.
        """
        if self.state is ProgressState.REPLICATE:
            if count:
                self.next += count
                self.inflights.add(self.next - 1, size)
            self.paused = self.inflights.full()
        elif self.state is ProgressState.PROBE:
            self.paused = self.paused or count > 0
        else:
            raise InvariantError(f"sending append in unhandled state {self.state.text}")

    def can_bump_commit(self, commit: int) -> bool:
        """Return whether sending `commit` could advance the follower's commit index."""
        # A follower can commit no further than the last entry that it was sent, `next - 1`.
        return self.sent_commit < commit and self.sent_commit < self.next - 1

    def acknowledge(self, index: int) -> bool:
        """Record an acknowledgement up to `index`. Return False if it is stale."""
        if index <= self.match:
            return False
        self.match = index
        self.next = max(self.next, index + 1)
        self.paused = False
        return True

    def maybe_decrement(self, rejected: int, hint: int) -> bool:
        """Decrease `next` after the follower rejected the append at index `rejected`.

        `hint` is the highest index at which the logs may still match. Returns False if the
        rejection is stale.
        """
        if self.state is ProgressState.REPLICATE:
            if rejected <= self.match:
                return False
            self.next = self.match + 1
        else:
            # Only one append is in flight while probing, so any other rejection is stale.
            if self.next - 1 != rejected:
                return False
            self.next = max(min(rejected, hint + 1), self.match + 1)
            self.paused = False
        self.sent_commit = min(self.sent_commit, self.next - 1)
        return True

    @property
    def is_paused(self) -> bool:
        """Whether sending appends to this follower is suspended."""
        return self.paused or self.state is ProgressState.SNAPSHOT

    def __str__(self) -> str:
        words = [self.state.text, f"match={self.match}", f"next={self.next}"]
        if self.is_learner:
            words.append("learner")
        if self.is_paused:
            words.append("paused")
        if self.pending_snapshot:
            words.append(f"pendingSnap={self.pending_snapshot}")
        if not self.recent_active:
            words.append("inactive")
        if len(self.inflights):
            full = "[full]" if self.inflights.full() else ""
            words.append(f"inflight={len(self.inflights)}{full}")
        return " ".join(words)
