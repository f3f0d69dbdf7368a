from pathlib import Path

import pytest

from tools.debian import manifest
from tools.debian.errors import TreeError
from tools.vm.errors import ToolFailed, VmError
from tools.vm.tree import diagnose_corruption


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    tree = tmp_path / "abc"
    (tree / "usr").mkdir(parents=True)
    (tree / "usr/tool").write_text("whole")
    tree.with_suffix(".manifest").write_text(manifest.dump(manifest.scan(tree)))
    return tree


def test_corrupt_tree_is_reported(tree: Path) -> None:
    (tree / "usr/tool").write_text("torn")
    with pytest.raises(TreeError) as failed, diagnose_corruption(tree):
        raise ToolFailed("tool: it said nothing")
    assert failed.value.message.startswith("tools tree abc: usr/tool changed")
    assert failed.value.hint == f"rm {tree}.ok; the next build recreates the tree"


@pytest.mark.parametrize(
    ("damaged", "error"),
    [
        pytest.param(False, ToolFailed("the disk is full"), id="whole-tree"),
        pytest.param(True, VmError("a machine of that name runs"), id="no-tool-failed"),
    ],
)
def test_other_errors_propagate(tree: Path, damaged: bool, error: VmError) -> None:
    if damaged:
        (tree / "usr/tool").unlink()
    with pytest.raises(VmError) as failed, diagnose_corruption(tree):
        raise error
    assert failed.value is error
