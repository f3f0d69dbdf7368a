"""Majority quorums over a single set of voters."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from enum import IntEnum

INFINITY = (1 << 64) - 1
"""The commit index of an empty set of voters."""


class VoteResult(IntEnum):
    """The outcome of an election, given the votes received so far."""

    PENDING = 1
    LOST = 2
    WON = 3


def majority_rank(acked: Iterable[int]) -> int:
    """Return the highest value that a majority of `acked` has reached, or INFINITY if empty."""
    ranked = sorted(acked)
    return ranked[(len(ranked) - 1) // 2] if ranked else INFINITY


def committed_index(voters: Collection[int], acked: Mapping[int, int]) -> int:
    """Return the highest index acknowledged by a majority. Voters not in `acked` count as 0."""
    return majority_rank([acked.get(voter, 0) for voter in voters])


def vote_result(voters: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
    """Return the election result. In `votes`, True is granted and a missing voter is pending."""
    if not voters:
        return VoteResult.WON
    cast = [votes[voter] for voter in voters if voter in votes]
    granted = sum(cast)
    quorum = len(voters) // 2 + 1
    if granted >= quorum:
        return VoteResult.WON
    missing = len(voters) - len(cast)
    return VoteResult.PENDING if granted + missing >= quorum else VoteResult.LOST


def format_ids(ids: Iterable[int]) -> str:
    """Format node IDs in hexadecimal, for example `(1 2 3)`."""
    return f"({' '.join(f'{node:x}' for node in sorted(ids))})"
