"""The real image passes the check for unused modules, which would otherwise fail the next cut."""

from pathlib import Path

import services
from release.workflows.cut import modules
from tests.plugins.outputs import built


def test_the_image_has_no_unused_modules():
    tree = built("os/rootfs:tree", "root.tar", "STRAKE_TREE_DIR") / "root.tar"
    assert modules.unused(tree, Path(services.__file__).parents[1]) == ()
