"""Unpack tools trees while Pants installs itself and reads the build graph, which take one CPU.

    python -m tools.buildsystem.head_start SET...

This only saves time. Whatever fails here is done again by the step that needs it, which reports it.
"""

import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from tools.debian import commands, lock, toolstree
from tools.workspace import repo_root, store_dir


@contextmanager
def unpacking(sets: Sequence[str]) -> Iterator[None]:
    """Unpack the tools trees of these package sets in the background, until the block ends."""
    missing = _missing(sets)
    if not missing:
        yield
        return
    # The snapshot archive is left to the steps, which announce it and keep to its rate limit.
    env = {**os.environ, "PYTHONPATH": str(repo_root()), "STRAKE_DEBIAN_SNAPSHOT": "off"}
    argv = [sys.executable, "-s", "-B", "-m", __name__, *missing]
    quiet = subprocess.DEVNULL
    with subprocess.Popen(argv, env=env, stdin=quiet, stdout=quiet, stderr=quiet) as process:
        try:
            yield
        finally:
            process.terminate()


def _missing(sets: Sequence[str]) -> list[str]:
    path = commands.lock_path(repo_root())
    if not sets or not path.is_file():
        return []
    locked = lock.load(path)
    trees = {name: toolstree.tree_path(locked.subset(name), store_dir()) for name in sets}
    return [name for name, tree in trees.items() if not tree.exists()]


def main(sets: Sequence[str]) -> None:
    """Unpack the trees, in order."""
    locked = lock.load(commands.lock_path(repo_root()))
    for name in sets:
        toolstree.materialise(locked.subset(name), store_dir())


if __name__ == "__main__":
    main(sys.argv[1:])
