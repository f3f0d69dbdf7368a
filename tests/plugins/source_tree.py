"""A working copy of the target `//:tree`, for tests that build in it."""

import shutil
import stat
from pathlib import Path


def copy_source_tree(source: Path, root: Path) -> None:
    """Copy a sandbox's `source-tree` to `root`, with the modes that a clone has.

    Pants links large files into a sandbox as read-only and executable. The mode is a part of a
    step's cache key, so with that mode the steps that read such a file would run again.
    """
    shutil.copytree(source, root)
    for path in root.rglob("*"):
        if path.is_file() and not path.stat().st_mode & stat.S_IWUSR:
            path.chmod(0o644)
