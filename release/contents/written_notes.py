"""The text that engineers write for the release notes, in a brand's `release-notes.md`.

The file has no markers for versions. A release's text is what the file has gained since the
previous release, in blocks: paragraphs, list items, and fenced code.

- A block that a commit edits is corrected: only its last form counts. An edit removes a block, and
  adds a similar one.
- A block that a commit reverts does not count.
- Any other block that was released and then removed still counts.

For example, the file gets "Open port 9200 first." for one alpha, has 9201 instead for the second,
and is emptied for the third. A channel that gets only the third is told to open port 9201.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from itertools import pairwise
from pathlib import Path

from release.errors import ReleaseError
from services.lib.text import textfile
from services.lib.text.controls import drop_unprintable

FILE = "release-notes.md"
MAX_BYTES = 1 << 18

_ITEM = re.compile(r"([-*+]|\d+[.)]) ")
_FENCE = re.compile(r" {0,3}(```|~~~)")
_CORRECTION = 0.8
"""How similar a block must be to one that it replaces, to count as its correction."""


@dataclass(frozen=True, slots=True)
class NotesEdit:
    """The file's text before and after one commit."""

    before: str
    after: str
    is_revert: bool = False


def require_readable(brand: Path) -> None:
    """Raise ReleaseError if the file in a brand's directory is not text, or too large."""
    path = brand / FILE
    if path.is_symlink() or (path.exists() and not path.is_file()):
        raise ReleaseError(f"{path} is not a regular file", "write the text into the file itself")
    if not path.exists():
        return
    if path.stat().st_size > MAX_BYTES:
        raise ReleaseError(
            f"{path} is larger than 256 KiB", "remove the text that has been released"
        )
    textfile.read(path, ReleaseError)


def blocks(text: str) -> list[str]:
    """Split Markdown into its blocks."""
    found: list[list[str]] = [[]]
    is_code = False
    for raw in textfile.normalize(text).split("\n"):
        line = drop_unprintable(raw.expandtabs(4).replace("\xa0", " ")).rstrip()
        if not is_code and (not line or _ITEM.match(line)):
            found.append([])
        if line or is_code:
            found[-1].append(line)
        if _FENCE.match(line):
            is_code = not is_code
    return ["\n".join(lines).rstrip() for lines in found if lines]


def new_text(known: str, versions: Sequence[str], edits: Iterable[NotesEdit] = ()) -> str:
    """Return what the released `versions` of the file have beyond the `known` one.

    `edits` are the commits since the known version. Both lists are oldest first.
    """
    old = blocks(known)
    *gained_earlier, gained_now = (_gained(text, old) for text in versions)
    # Follow each block of the earlier releases through the edits. An empty form drops it.
    last_forms = {block: block for gained in gained_earlier for block in gained}
    for edit in edits:
        changed = _changed_forms(edit, old)
        last_forms = {
            block: changed.get(block) or changed.get(form, form)
            for block, form in last_forms.items()
        }
    kept = dict.fromkeys(filter(None, last_forms.values()))
    return _joined([*_without(list(kept), gained_now), *gained_now])


def _gained(text: str, old: Sequence[str]) -> list[str]:
    return [_new_part(block, old) for block in _without(blocks(text), old)]


def _changed_forms(edit: NotesEdit, old: Sequence[str]) -> dict[str, str]:
    """Return the form in which a commit leaves each block that it adds, edits or reverts.

    It is empty if the block is reverted, or corrected to one of the `old` blocks.
    """
    before = [_new_part(block, old) for block in blocks(edit.before)]
    after = [_new_part(block, old) for block in blocks(edit.after)]
    removed, added = _without(before, after), _without(after, before)
    forms = {block: block for block in added}
    if edit.is_revert:
        forms |= dict.fromkeys(removed, "")
    for new in added:
        extended = [block for block in removed if block in new]
        edited = extended or get_close_matches(new, removed, n=1, cutoff=_CORRECTION)
        forms |= dict.fromkeys(edited, "" if new in old else new)
        removed = _without(removed, edited)
    return forms


def _without(listed: Sequence[str], others: Iterable[str]) -> list[str]:
    """Leave out each block as often as `others` has it."""
    left = Counter(others)
    kept = []
    for block in listed:
        if left[block] > 0:
            left[block] -= 1
        else:
            kept.append(block)
    return kept


def _new_part(block: str, old: Sequence[str]) -> str:
    """Return a block without the old paragraph that it continues or precedes."""
    for known in old:
        if not _FENCE.match(block):
            block = block.removeprefix(f"{known}\n").removesuffix(f"\n{known}")
    return block


def _joined(listed: Sequence[str]) -> str:
    text = ""
    for previous, block in pairwise(["", *listed]):
        is_same_list = _ITEM.match(previous) and _ITEM.match(block)
        text += f"\n{block}" if is_same_list else f"\n\n{block}"
    return text.lstrip("\n")
