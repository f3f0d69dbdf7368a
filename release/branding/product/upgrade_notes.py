"""The upgrade notes between two bases, which are pages of the newer one's manual."""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from release.source_tree.git import WorkTree

_PAGES = "docs/migrate/upgrade-*.md"


def between(bases: WorkTree, old: str, new: str) -> Iterator[str]:
    """Yield each page that the new commit adds, and what it adds to the others, oldest first.

    Raises:
        GitError: a commit is not in the repository.
    """
    for name in sorted(bases.differing_paths(old, new)):
        path = Path(name)
        if not fnmatchcase(name, _PAGES) or not bases.has_path(new, path):
            continue
        text = bases.read(new, path).strip()
        if not bases.has_path(old, path):
            yield text
        elif added := _added_lines(bases.read(old, path), text):
            title = text.partition("\n")[0]
            yield "\n".join((f"{title}: new or changed since your base", "", *added))


def _added_lines(old: str, new: str) -> list[str]:
    lines = new.splitlines()
    changes = difflib.SequenceMatcher(None, old.splitlines(), lines, autojunk=False).get_opcodes()
    return [
        line for tag, _, _, start, end in changes if tag != "equal" for line in lines[start:end]
    ]
