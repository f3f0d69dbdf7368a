"""Keep `git clean -xdf` from deleting the private keys and the release repository.

Both are in ignored directories of the work tree. git leaves a directory alone if it is a repository
of its own, so each gets an empty one. Their paths, and the ways to back them up, stay as they are.
"""

from contextlib import suppress
from pathlib import Path

from release.source_tree.git import WorkTree


def protect(directory: Path) -> None:
    """Protect a directory if it exists, and the work tree that it is in ignores it."""
    directory = directory.resolve()
    marker = directory / ".git"
    if marker.exists() or not directory.is_dir():
        return
    root = next((parent for parent in directory.parents if (parent / ".git").exists()), None)
    if root is None or not WorkTree(root).ignores(directory):
        return
    with suppress(PermissionError):  # A user who cannot write there cannot clean there.
        for name in ("objects", "refs"):
            (marker / name).mkdir(parents=True, exist_ok=True)
        (marker / "HEAD").write_text("ref: refs/heads/main\n")
