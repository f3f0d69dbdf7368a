"""The locked programs of unit tests, which build-support/ordinary_user.py gives them as /usr."""

from __future__ import annotations

from pathlib import Path

from tools.debian import lock, toolstree
from tools.workspace import store_dir

LOCK = "3rdparty/debian/bookworm.lock"
LAUNCHER = "build-support/ordinary_user.py"


def tree(root: Path) -> Path:
    """Return the tools tree, which is unpacked on first use. Raises StrakeError."""
    return toolstree.materialise(lock.load(root / LOCK).subset("unit-tests"), store_dir())
