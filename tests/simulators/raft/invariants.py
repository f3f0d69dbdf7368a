"""Raft's safety properties, checked continuously during a simulation.

- Election safety: there is at most one leader per term.
- Single vote: a node casts at most one vote per term, even across crashes.
- Log matching: an index and a term identify the same entry and predecessor on every node.
- Commitment: a committed entry is durable on a majority of each half of the leader's configuration.
- Leader completeness: a leader has every entry that was committed in earlier terms.
- State machine safety: all nodes apply the same entry at a given index.
- Linearizable reads: a read index covers every entry that any node had applied before the read was
  requested.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from itertools import pairwise

from services.etcd.raft.model import Entry
from services.etcd.raft.node import Node


class SafetyError(AssertionError):
    """A safety property was violated."""


class Oracle:
    """A global observer that checks the safety properties. Its records survive host crashes."""

    def __init__(self) -> None:
        self._leaders: dict[int, int] = {}
        self._entries: dict[tuple[int, int], tuple[int, Entry]] = {}
        self._applied: dict[int, Entry] = {}
        self._commits: dict[int, tuple[int, int]] = {}
        self._votes: dict[tuple[int, int], int] = {}
        self.highest_applied = 0
        self.checks = 0

    def check_write(self, prev_term: int, entries: Sequence[Entry]) -> None:
        """Check log matching for written `entries`, which follow an entry of `prev_term`."""
        previous = prev_term
        for entry in entries:
            key = (entry.index, entry.term)
            known = self._entries.setdefault(key, (previous, entry))
            if known != (previous, entry):
                raise SafetyError(f"log matching: {known} and {(previous, entry)}")
            previous = entry.term
        for left, right in pairwise(entries):
            if right.index != left.index + 1 or right.term < left.term:
                raise SafetyError(f"log order: {left} before {right}")

    def check_leader(self, node: Node) -> None:
        """Check election safety and leader completeness for `node`, which is currently leader."""
        term = node.hard_state.term
        commit = node.hard_state.commit
        if self._leaders.setdefault(term, node.id) != node.id:
            raise SafetyError(f"election safety: {node.id} and {self._leaders[term]} lead {term}")
        if term not in self._commits:
            self._check_leader_completeness(node, term)
            self._commits[term] = (0, 0)
        if commit > self._commits[term][0]:
            self._commits[term] = (commit, node.term_at(commit) or 0)
        self.checks += 1

    def check_vote(self, node: int, term: int, candidate: int) -> None:
        """Check that `node` votes only once in `term`.

        Called when the node sends a vote, or becomes leader by its own vote.
        """
        if self._votes.setdefault((node, term), candidate) != candidate:
            other = self._votes[node, term]
            raise SafetyError(f"votes: {node} votes for {other} and {candidate} in {term}")

    def check_commit(self, node: Node, holders: Set[int]) -> None:
        """Check that `holders`, the nodes that have persisted the leader's commit, are a quorum."""
        state = node.conf_state
        for half in (state.voters, state.voters_outgoing):
            if half and 2 * len(holders & set(half)) <= len(half):
                index = node.hard_state.commit
                raise SafetyError(
                    f"commitment: {node.id} commits {index} on {set(holders)} of {half}"
                )
        self.checks += 1

    def _check_leader_completeness(self, node: Node, term: int) -> None:
        for earlier, (index, entry_term) in self._commits.items():
            if earlier >= term or index <= node.hard_state.commit:
                continue
            if node.term_at(index) != entry_term:
                raise SafetyError(f"leader completeness: {node.id} in {term} lacks {index}")

    def check_apply(self, node: int, entry: Entry) -> None:
        """Check that all nodes apply the same entry at this index."""
        known = self._applied.setdefault(entry.index, entry)
        if known != entry:
            raise SafetyError(f"state machine safety: {node} applies {entry}, not {known}")
        if entry.index > self.highest_applied:
            self.highest_applied = entry.index
        self.checks += 1

    def check_read(self, node: int, min_index: int, index: int) -> None:
        """Check that a read at `index` is not stale.

        `min_index` is the highest index that any node had applied when the read was requested.
        """
        if index < min_index:
            raise SafetyError(
                f"stale read: {node} reads at {index}, but {min_index} was already applied"
            )
        self.checks += 1
