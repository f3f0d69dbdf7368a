"""The locked programs of unit tests."""

from pathlib import Path

from tools.debian import lock, toolstree
from tools.workspace import store_dir

LOCK = "3rdparty/debian/bookworm.lock"
LAUNCHER = "build-support/ordinary_user.py"
SHARED_SETS = ("peers", "resolve", "mkimage", "vm")
"""The sets of os/packages/packages.lock that tests of the change tier may use."""


def tree(root: Path) -> Path:
    """Return the tools tree that `LAUNCHER` gives unit tests as /usr. Raises StrakeError."""
    return toolstree.materialise(lock.load(root / LOCK).subset("unit-tests"), store_dir())
