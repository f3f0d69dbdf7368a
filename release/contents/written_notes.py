"""The text that engineers write for the release notes, in a brand's `release-notes.md`.

The file has no markers for versions. A release's text is what the file has gained since the
previous release, in blocks: paragraphs, list items, and fenced code.

A channel may skip releases, so its notes also collect the blocks of the releases that it skipped:

- If a commit removes a block and adds a similar one, that is a correction. The notes have only the
  last wording.
- If a revert removes a block, the notes leave the block out.
- If any other commit removes a block that was released, the notes still have the block.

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
    """Return the text that a channel's machines have not been told yet.

    The result has the blocks that only the skipped releases had, and then those of the new release.

    Args:
        known: the file's text in the release that the channel has.
        versions: the file's text in each later release, oldest first. The last is the new release.
        edits: the commits since `known`, oldest first.
    """
    old = blocks(known)
    *gained_earlier, gained_now = (_gained(text, old) for text in versions)
    skipped = [block for gained in gained_earlier for block in gained]
    return _joined([*_without(_last_wordings(skipped, edits, old), gained_now), *gained_now])


def _last_wordings(
    skipped: Sequence[str], edits: Iterable[NotesEdit], old: Sequence[str]
) -> list[str]:
    """Follow the blocks of the skipped releases through the commits, and return them as they end.

    A block that was corrected has its last wording, and one that was reverted is left out. If a
    later commit adds the reverted block again as it was released, the block is back.
    """
    # The latest wording of each block, by its released wording. "" means that it is dropped.
    wordings = {block: block for block in skipped}
    for edit in edits:
        changed = _changed_wordings(edit, old)
        wordings = {
            released: changed.get(released) or changed.get(latest, latest)
            for released, latest in wordings.items()
        }
    return list(dict.fromkeys(filter(None, wordings.values())))


def _gained(text: str, old: Sequence[str]) -> list[str]:
    """Return the blocks of `text` that are not among the `old` blocks."""
    return [_new_part(block, old) for block in _without(blocks(text), old)]


def _changed_wordings(edit: NotesEdit, old: Sequence[str]) -> dict[str, str]:
    """Map each block that a commit adds, corrects or reverts to its wording after the commit.

    `old` are the blocks that the channel's machines have already been told. A block maps to "" if
    the notes must drop it: the commit reverts it, or corrects it to one of the `old` blocks. A
    block that is simply removed is not in the result, and so stays in the notes.
    """
    before = [_new_part(block, old) for block in blocks(edit.before)]
    after = [_new_part(block, old) for block in blocks(edit.after)]
    removed, added = _without(before, after), _without(after, before)
    wordings = {block: block for block in added}
    if edit.is_revert:
        wordings |= dict.fromkeys(removed, "")
    for new in added:
        # A new block corrects the removed blocks that it contains, or else the most similar one.
        extended = [block for block in removed if block in new]
        edited = extended or get_close_matches(new, removed, n=1, cutoff=_CORRECTION)
        wordings |= dict.fromkeys(edited, "" if new in old else new)
        removed = _without(removed, edited)
    return wordings


def _without(listed: Sequence[str], others: Iterable[str]) -> list[str]:
    """Return `listed` minus `others`, counting repeats: [a, a, b] without [a] is [a, b]."""
    left = Counter(others)
    kept = []
    for block in listed:
        if left[block] > 0:
            left[block] -= 1
        else:
            kept.append(block)
    return kept


def _new_part(block: str, old: Sequence[str]) -> str:
    """Return a block without the lines of an `old` block at its start or its end.

    Someone may write "Reboot twice." directly below the old paragraph "Open port 9200.", without an
    empty line. The two lines are then one block, but only "Reboot twice." is new. Fenced code is
    never cut.
    """
    for known in old:
        if not _FENCE.match(block):
            block = block.removeprefix(f"{known}\n").removesuffix(f"\n{known}")
    return block


def _joined(listed: Sequence[str]) -> str:
    """Join blocks with an empty line between them, but keep consecutive list items together."""
    text = ""
    for previous, block in pairwise(["", *listed]):
        is_same_list = _ITEM.match(previous) and _ITEM.match(block)
        text += f"\n{block}" if is_same_list else f"\n\n{block}"
    return text.lstrip("\n")
