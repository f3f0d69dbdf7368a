"""Tests of the choice of the old blocks against which inodes and directories are patched."""

from __future__ import annotations

from release.contents.delta.slot_parts import select_patch_base

MIB = 256
"""The number of blocks in a MiB."""


def test_the_patch_base_grows_with_the_rest_but_leaves_out_deleted_files() -> None:
    inodes = [range(at * MIB, (at + 1) * MIB) for at in range(0, 28, 2)]
    deleted = range(100 * MIB, 110 * MIB)
    assert select_patch_base([*inodes, deleted], 12 << 20) == inodes


def test_the_patch_base_stays_within_the_limit_of_released_agents() -> None:
    inodes = [range(at * MIB, (at + 1) * MIB) for at in range(0, 100, 2)]
    assert len(select_patch_base(inodes, 50 << 20)) == 32
