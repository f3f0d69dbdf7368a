"""Provides the fake source tree from which the tests of this package cut releases."""

from pathlib import Path

import pytest

from release.workflows.cut.testkit import FakeTree, make_tree


@pytest.fixture
def tree(tmp_path: Path) -> FakeTree:
    return make_tree(tmp_path / "tree")
