"""Collect the upgrade notes that a product must read when it moves to a newer base.

The notes are pages of the base's manual.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from release.source_tree.git import WorkTree

_PAGES = "docs/migrate/upgrade-*.md"


def between(bases: WorkTree, old: str, new: str) -> Iterator[str]:
    """Yield the notes that the commit `new` has and the commit `old` lacks, oldest page first.

    A new page is yielded whole. Of a page that both commits have, only the added or changed lines
    are yielded, below the page's title.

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
