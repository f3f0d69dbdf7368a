"""The text that engineers write for the release notes, in a brand's `release-notes.md`.

The file has no markers for versions. A release's text is what the file has gained since the
previous release, in blocks: paragraphs, list items, and fenced code.

For example, the file gets "Open port 9100 first." for one alpha, and is emptied for the next one.
A channel that skips the first alpha still gets that sentence with the second.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from difflib import SequenceMatcher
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


def new_text(known: str, versions: Sequence[str], retracted: Iterable[str] = ()) -> str:
    """Return what the `versions` of the file, oldest first, have beyond the `known` one.

    `retracted` are blocks that count only if the last version has them.
    """
    old, void = blocks(known), set(retracted)
    current: list[str] = []
    removed: list[str] = []
    for text in versions:
        previous, current = current, [_new_part(b, old) for b in _without(blocks(text), old)]
        added = _without(current, previous)
        removed += (
            block
            for block in _without(previous, current)
            if block not in void and not any(_replaces(new, block) for new in added)
        )
    return _joined([*_without(list(dict.fromkeys(removed)), current), *current])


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


def _replaces(new: str, old: str) -> bool:
    """Return whether a block extends or corrects another. Other numbers make another message."""
    if old in new:
        return True
    has_same_numbers = re.findall(r"\d+", new) == re.findall(r"\d+", old)
    return has_same_numbers and SequenceMatcher(None, old, new).ratio() >= _CORRECTION


def _joined(listed: Sequence[str]) -> str:
    text = ""
    for previous, block in pairwise(["", *listed]):
        is_same_list = _ITEM.match(previous) and _ITEM.match(block)
        text += f"\n{block}" if is_same_list else f"\n\n{block}"
    return text.lstrip("\n")
