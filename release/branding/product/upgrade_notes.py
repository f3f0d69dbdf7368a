"""Collect the part of the changelog that a product must read when it moves to a newer base."""

import difflib
import re
from collections.abc import Iterator
from pathlib import Path

from release.source_tree.git import WorkTree

_CHANGELOG = Path("CHANGELOG.md")


def between(bases: WorkTree, old: str, new: str) -> Iterator[str]:
    """Yield the changelog's sections that the commit `new` has and `old` lacks, oldest first.

    Of a section that both commits have, only the added or changed lines are yielded.

    Raises:
        GitError: a commit is not in the repository.
    """
    known = _sections(bases, old)
    # Bases up to 2027-01-04 have a page for each date instead, such as upgrade-2027-01-04.md, and
    # no changelog. If `old` is such a base, its pages are among the differing paths, because `new`
    # lacks them. The product knows the sections up to the newest page's date, so they are left out.
    changed_paths = " ".join(bases.differing_paths(old, new))
    last_page_date = max(
        re.findall(r"docs/migrate/upgrade-([\d-]+)\.md", changed_paths), default=""
    )
    for title, text in sorted(_sections(bases, new).items()):
        if title not in known:
            date = title.split()[-1]  # A title looks like "## Base 2027-01-10".
            if date > last_page_date:
                yield text
        elif added := _added_lines(known[title], text):
            yield "\n".join((f"{title}: new or changed since your base", "", *added))


def _sections(bases: WorkTree, commit: str) -> dict[str, str]:
    text = bases.read(commit, _CHANGELOG) if bases.has_path(commit, _CHANGELOG) else ""
    sections = re.split(r"(?m)^(?=## )", text)[1:]
    return {section.partition("\n")[0]: section.strip() for section in sections}


def _added_lines(old: str, new: str) -> list[str]:
    lines = new.splitlines()
    changes = difflib.SequenceMatcher(None, old.splitlines(), lines, autojunk=False).get_opcodes()
    return [
        line for tag, _, _, start, end in changes if tag != "equal" for line in lines[start:end]
    ]
