"""Pushes to a branch that a colleague moves during the cut."""

from pathlib import Path

import pytest

from release.errors import RefusedError
from release.source_tree.git import WorkTree
from release.workflows.cut.push import push_commit, require_pushable
from release.workflows.cut.testkit import FakeTree


def change(tree, name, text):
    (tree.root / name).write_text(text)
    tree.commit(f"Change {name}", Path(name))
    return tree.head()


def test_a_moved_branch_is_merged_and_a_conflict_leaves_the_tree_alone(tree, tmp_path):
    origin = tmp_path / "origin.git"
    tree.git("clone", "-q", "--bare", ".", str(origin))
    ours, theirs = WorkTree(tmp_path / "ours"), WorkTree(tmp_path / "theirs")
    for clone in (ours, theirs):
        tree.git("clone", "-q", str(origin), str(clone.root))
    require_pushable(ours)
    push_commit(theirs, change(theirs, "a", "theirs"))
    with pytest.raises(RefusedError, match="cannot push main"):
        require_pushable(ours)
    released = change(ours, "b", "ours")
    push_commit(ours, released)
    assert {released, theirs.head()} <= set(FakeTree(origin).git("rev-list", "main").split())
    conflicting = change(ours, "a", "ours")
    with pytest.raises(RefusedError, match="cannot be merged"):
        push_commit(ours, conflicting)
    assert (ours.head(), ours.uncommitted()) == (conflicting, ())
    assert len(FakeTree(ours.root).git("worktree", "list").splitlines()) == 1
