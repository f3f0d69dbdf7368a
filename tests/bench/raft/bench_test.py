"""Tests that the Raft benchmark performs the work that it measures."""

import pytest

from tests.bench.raft.group import Group


@pytest.mark.parametrize("async_writes", [False, True])
@pytest.mark.parametrize("size", [1, 3])
def test_all_members_apply_every_proposal(size: int, async_writes: bool) -> None:
    group = Group(size, async_writes=async_writes)
    for _ in range(5):
        group.propose(b"x", b"y")
    # Ten proposals, plus the empty entry that the new leader appends.
    assert [member.applied for member in group.members] == [11] * size
    assert group.leader.cpu_seconds > 0
