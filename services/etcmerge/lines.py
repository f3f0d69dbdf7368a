"""Three-way merges of configuration files.

A merge runs unattended, so it is stricter than diff3 about meaning: it gives up whenever both sides
changed the same setting, even in different parts of the file. Comments never cause a conflict.

`base` is the text that both sides started from, `image` is the release's, and `local` the owner's.
In the code, their lines are `old`, `new` and `own`. A *setting* is a line that is neither blank nor
a comment, and its *key* is its first word.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher

_KEY = re.compile(r"[^\s=]*")
_SECTION = re.compile(r"\[|(match|host)\s", re.IGNORECASE)
"""The start of a section, which changes the meaning of later lines: `[Name]`, or SSH's blocks."""
_DIRECTIVE = re.compile(r"#include(dir)?\s")  # sudoers


@dataclass(frozen=True, slots=True)
class _Hunk:
    """A change that replaces the base's lines `start:end`, which are `old`, with `new`."""

    start: int
    end: int
    old: Sequence[str]
    new: Sequence[str]

    @property
    def settings(self) -> list[str]:
        return _settings((*self.old, *self.new))

    @property
    def keeps_structure(self) -> bool:
        """Whether it only adds lines or changes values, so that its neighbours mean the same."""
        return _keys(self.old) in ([], _keys(self.new))


def same_settings(one: str, other: str) -> bool:
    """Return whether two files differ at most in comments and spacing."""
    return _settings(_split(one)) == _settings(_split(other))


def merge_table(base: str, image: str, local: str) -> str | None:
    """Merge files whose lines are independent, such as /etc/hosts. Return None on a conflict."""
    old, new, own = (_settings(_split(text)) for text in (base, image, local))
    removed = set(old) - set(new)
    only_in_image = set(new) - {*old, *own}
    only_local = set(own) - {*old, *new}
    added = [line for line in _split(image) if _normal(line) in only_in_image]
    if set(_keys(added)) & set(_keys(only_local)):
        return None
    kept = [line for line in _split(local) if _normal(line) not in removed]
    return "".join(kept + added)


def merge(base: str, image: str, local: str) -> str | None:
    """Apply the changes from `base` to `image` to `local`. Return None on a conflict."""
    old = _split(base)
    new = _split(image)
    own = _split(local)
    local_hunks = _hunks(old, own)
    local_keys = {key for hunk in local_hunks for key in _keys(hunk.settings)}
    base_settings = set(_settings(old))
    gone_locally = base_settings - set(_settings(own))
    mostly_rewritten = 2 * len(gone_locally) > len(base_settings)
    accepted = []
    for hunk in _hunks(old, new):
        if _is_applied(hunk, old, new, own):
            continue
        is_unsafe = (
            mostly_rewritten
            or any(_collide(hunk, other) for other in local_hunks)
            or local_keys.intersection(_keys(hunk.settings))
            or any(_SECTION.match(line) for line in hunk.settings)
        )
        if not is_unsafe:
            accepted.append(hunk)
        elif hunk.settings:  # An unsafe change of comments alone is simply left out.
            return None
    # At the same position the image's lines come first, because the local ones may open a section.
    return _patched(_local_spelling(old, own), [*accepted, *local_hunks])


def _patched(unchanged: Sequence[str], hunks: Iterable[_Hunk]) -> str:
    result: list[str] = []
    position = 0
    for hunk in sorted(hunks, key=lambda hunk: (hunk.start, hunk.end)):
        result += [*unchanged[position : hunk.start], *hunk.new]
        position = hunk.end
    return "".join([*result, *unchanged[position:]])


def _collide(hunk: _Hunk, local: _Hunk) -> bool:
    """Return whether two changes overlap, or adjoin while the local one removes or renames keys."""
    overlap = hunk.start < local.end and local.start < hunk.end
    touch = hunk.start <= local.end and local.start <= hunk.end
    return overlap or (touch and not local.keeps_structure)


def _is_applied(hunk: _Hunk, old: Sequence[str], new: Sequence[str], own: Sequence[str]) -> bool:
    """Return whether the local file has this change already, by hand or from an earlier merge."""
    before, after, local = (Counter(map(_normal, lines)) for lines in (old, new, own))
    changed = hunk.settings or [_normal(line) for line in (*hunk.old, *hunk.new)]
    local_matches_image = all(local[line] == after[line] for line in changed)
    only_moves_lines = all(before[line] == after[line] for line in changed)
    return local_matches_image and not only_moves_lines


def _matcher(old: Sequence[str], new: Sequence[str]) -> SequenceMatcher[str]:
    return SequenceMatcher(None, list(map(_normal, old)), list(map(_normal, new)), autojunk=False)


def _hunks(old: Sequence[str], new: Sequence[str]) -> list[_Hunk]:
    return [
        _Hunk(start, end, old[start:end], new[new_start:new_end])
        for tag, start, end, new_start, new_end in _matcher(old, new).get_opcodes()
        if tag != "equal"
    ]


def _local_spelling(old: Sequence[str], own: Sequence[str]) -> list[str]:
    """Return the base's lines, with the spacing that they have in the local file."""
    result = list(old)
    for old_start, own_start, count in _matcher(old, own).get_matching_blocks():
        result[old_start : old_start + count] = own[own_start : own_start + count]
    return result


def _split(text: str) -> list[str]:
    return [f"{line}\n" for line in text.removesuffix("\n").split("\n")] if text else []


def _normal(line: str) -> str:
    return " ".join(line.removeprefix("\ufeff").split())


def _settings(lines: Iterable[str]) -> list[str]:
    normal = filter(None, map(_normal, lines))
    return [line for line in normal if not line.startswith("#") or _DIRECTIVE.match(line)]


def _keys(lines: Iterable[str]) -> list[str]:
    """Return the first word of each setting."""
    return [match[0].lower() for line in _settings(lines) if (match := _KEY.match(line))]
