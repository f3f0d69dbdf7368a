"""Tracking of the configuration, each node's progress, and the votes of an election."""

from __future__ import annotations

from collections.abc import Mapping

from services.etcd.raft.quorum import INFINITY, VoteResult
from services.etcd.raft.quorum.majority import majority_rank
from services.etcd.raft.tracker.config import TrackerConfig
from services.etcd.raft.tracker.progress import Progress


class ProgressTracker:
    """A node's view of its group. Every node tracks progress, but only the leader uses it."""

    __slots__ = (
        "_halves",
        "config",
        "max_inflight",
        "max_inflight_bytes",
        "progress",
        "votes",
    )

    def __init__(self, max_inflight: int, max_inflight_bytes: int = 0) -> None:
        self.max_inflight = max_inflight
        self.max_inflight_bytes = max_inflight_bytes
        self.votes: dict[int, bool] = {}
        self.config = TrackerConfig()
        self.progress: dict[int, Progress] = {}
        self._halves: tuple[tuple[Progress, ...], ...] = ()
        """The progress of the incoming voters and, in a joint configuration, of the outgoing."""

    def switch(self, config: TrackerConfig, progress: Mapping[int, Progress]) -> None:
        """Switch to a new configuration."""
        self.config = config
        self.progress = {node: progress[node] for node in sorted(progress)}
        halves = (config.voters.incoming, config.voters.outgoing)
        # Cache the voters' progress, because every acknowledgement recomputes the commit index.
        self._halves = tuple(tuple(self.progress[node] for node in half) for half in halves if half)

    def committed(self) -> int:
        """Return the highest index that a quorum of voters has acknowledged."""
        ranks = [majority_rank([pr.match for pr in half]) for half in self._halves]
        return min(ranks, default=INFINITY)

    def quorum_active(self) -> bool:
        """Return whether a quorum has responded since `recent_active` was last cleared."""
        votes = {n: pr.recent_active for n, pr in self.progress.items() if not pr.is_learner}
        return self.config.voters.vote_result(votes) is VoteResult.WON

    def reset_votes(self) -> None:
        """Clear the recorded votes."""
        self.votes = {}

    def record_vote(self, node: int, granted: bool) -> None:
        """Record a node's vote. Only its first vote counts."""
        self.votes.setdefault(node, granted)

    def tally(self) -> tuple[int, int, VoteResult]:
        """Return the granted count, the rejected count and the result, ignoring learners."""
        cast = [
            self.votes[node]
            for node, pr in self.progress.items()
            if node in self.votes and not pr.is_learner
        ]
        granted = sum(cast)
        return granted, len(cast) - granted, self.config.voters.vote_result(self.votes)
