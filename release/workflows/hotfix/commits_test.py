"""Tests of the comparison of two branches, against a model of which fixes each one has."""

import random

import pytest

from release.source_tree.git import WorkTree
from release.workflows.hotfix.commits import missing

WAYS = ("absent", "picked", "retyped", "conflict", "named", "squashed", "reverted", "dropped")


class History:
    """Writes commits with git-fast-import, which is much faster than one command for each."""

    def __init__(self, root):
        self.tree, self.time = WorkTree(root), 0
        self.tree.init()

    def commit(self, branch, message, files, time=None, parent=""):
        self.time += 1
        who = f"T <t@example.org> {time or self.time} +0000"
        parent = parent or self.tree.resolve(f"refs/heads/{branch}")
        lines = [f"commit refs/heads/{branch}", "mark :1", f"committer {who}", "data <<E", message]
        lines += ["E", *([f"from {parent}"] if parent else [])]
        for path, text in files.items():
            lines += [f"M 644 inline {path}", "data <<E", text, "E"]
        return self.tree.fast_import("\n".join([*lines, "", "get-mark :1", ""]).encode())


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(3))
def test_exactly_the_absent_fixes_are_missing(tmp_path, seed):
    rng, history = random.Random(seed), History(tmp_path)
    ways = rng.sample(WAYS, len(WAYS))
    base = history.commit("main", "Begin", dict.fromkeys(ways, "old"))
    books = {"release/version.toml": "1", "os/packages/packages.lock": "2", "os/brands/b/x": "3"}
    history.commit("fix", "Cut", books, parent=base)
    for way in ways:
        fix, time = history.commit("fix", f"Fix {way}", {way: "new"}), history.time
        if way in ("picked", "reverted"):
            copy = history.commit("main", f"Fix {way}", {way: "new"}, time)
        if way == "reverted":
            history.commit("main", f"Revert\n\nThis reverts commit {copy}.", {way: "old"})
        elif way == "dropped":
            history.commit("fix", f"Revert\n\nThis reverts commit {fix}.", {way: "old"})
        elif way == "retyped":
            history.commit("main", "Other words", {way: "new"})
        elif way == "conflict":
            history.commit("main", f"Fix {way}", {way: "resolved"}, time)
        elif way == "named":
            history.commit("main", f"Redo\n\n(cherry picked from commit {fix[:9]})", {way: "other"})
        elif way == "squashed":
            history.commit("main", "Many things", {way: "new", "more": "x"})
        if way != "squashed":
            history.commit("main", "Go on", {way: f"later {rng.random()}"})
    found = [each.subject for each in missing(history.tree, "fix", "main", "a")]
    assert found == [f"Fix {way}" for way in ways if way in ("absent", "reverted")]
    assert missing(history.tree, base, "main", "a") == []
