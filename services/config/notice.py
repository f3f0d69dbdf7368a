"""A finding that does not have a line number yet, and the search for its line."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from services.config import spelling
from services.config.desired import Finding, Level
from services.lib.text.controls import printable

_LONG_WORD = 12
"""From this length on, a misspelled word may have two typing errors, and not just one."""
_MAX_CLUE = 200
_MAX_OCCURRENCES = 200
_ENTRY = re.compile(r"""(?:name|path|device)["']?: *["']?\Z""")
"""What comes directly before the name of an entry, such as `path: ` or `"name": "`."""


@dataclass(frozen=True, slots=True)
class Notice:
    """A problem of a config.

    `clues` are texts that the config probably contains, in this order: first the entry, such as a
    unit's name, and then the detail within it.
    """

    text: str
    clues: tuple[str, ...] = ()
    level: Level = Level.WARNING

    def __str__(self) -> str:
        return f"{self.level}: {self.locate('').text}"

    def locate(self, source: str, lines: Mapping[str, int] | None = None) -> Finding:
        """Return the finding at the last clue that `source` contains, or else at line 1.

        Each clue is searched for from the position of the one before it. `lines` has the lines of
        clues that `source` does not spell out, and such a line takes precedence.
        """
        position = 0
        for clue in filter(None, self.clues):
            position = _find(clue[:_MAX_CLUE], source, position)
        known = (lines[clue] for clue in self.clues if lines and clue in lines)
        line = next(known, source.count("\n", 0, position) + 1)
        return Finding(self.level, line, printable(self.text))


def _find(clue: str, source: str, start: int) -> int:
    """Return where `clue` names an entry, or else where it is a whole word, or else `start`."""
    word_positions = []
    position = start
    for _ in range(_MAX_OCCURRENCES):
        position = source.find(clue, position)
        if position < 0:
            break
        before = source[max(position - 16, 0) : position]
        end = position + len(clue)
        ends_word = not re.match(r"[\w/.-]", source[end : end + 1])
        starts_word = not re.match(r"[\w.-]", before[-1:])
        if ends_word and _ENTRY.search(before):
            return position
        if starts_word and ends_word:
            word_positions.append(position)
        position = end
    return word_positions[0] if word_positions else start


def about_file(path: str, text: str, detail: str = "", level: Level = Level.WARNING) -> Notice:
    """Return a notice about a file.

    A config may give a unit or a drop-in by name, and not by path. So for
    /etc/systemd/system/a.service.d/b.conf, `a.service` and `b.conf` are clues too.
    """
    unit = re.fullmatch(r"/(?:etc|run)/systemd/(?:system|network)/([^/]+?)(?:\.d/([^/]+))?", path)
    entry = unit.groups("") if unit else ()
    return Notice(text, (*entry, path, detail), level)


def misspelling_of(word: str, known: Iterable[str]) -> str:
    """Return the known word that `word` is probably a typing error for, or ""."""
    candidates = [name for name in known if name != word and abs(len(name) - len(word)) <= 2]
    close = spelling.closest(word, candidates)
    slips = 2 if len(word) >= _LONG_WORD else 1
    return close if _differs_by(slips, word.lower(), close.lower()) else ""


def _differs_by(slips: int, one: str, other: str) -> bool:
    """Return whether so many added, omitted, wrong or swapped letters turn one into the other."""
    while one and one[0] == other[:1]:
        one = one[1:]
        other = other[1:]
    if one == other or not slips:
        return one == other
    # Spend one slip on the first letter: it is added, omitted, wrong, or swapped with the next.
    rests = [(one[1:], other), (one, other[1:]), (one[1:], other[1:])]
    if one[:2] == other[:2][::-1]:
        rests.append((one[2:], other[2:]))
    return any(_differs_by(slips - 1, *rest) for rest in rests)


def did_you_mean(suggestion: str) -> str:
    """Return the end of a message that suggests a correction, or "" if there is none."""
    return f': did you mean "{suggestion}"?' if suggestion else ""
