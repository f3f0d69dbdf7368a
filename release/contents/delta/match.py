"""Find approximate matches between old and new data, as bsdiff does.

A match has a *shift*, which is the position of its bytes in the old data minus their position in
the new data. If 100 bytes are inserted into a file, everything after them has the shift -100.

A recompiled program contains the same code at other positions and with other addresses. A match
therefore continues as long as most of its bytes are equal, and ends only where another shift fits
better. The search is deterministic. Its results are as good as those of bsdiff, whose suffix
sorting takes minutes on long runs of zeros.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import accumulate

WINDOW = 2 << 20
"""Number of bytes of the new file that are matched at a time. This bounds memory use."""
REACH = 1 << 20
"""Number of bytes of the old file that are searched on either side of the window."""

_KEY = 8
"""Number of bytes by which the index finds a position in the old data."""
_STEP = 2
"""The index has only every second position, which halves its size."""
_LONG = 512
"""Number of bytes that are compared at once, to pass quickly over identical data."""
_SHORT = 32
"""Number of bytes that are compared at once where the data is not identical."""
_MIN_EQUAL = 30
"""Number of equal bytes, out of `_SHORT`, that continue a match without a search for a better one.

It is high because the relocation records of a kernel module resemble one another. With a lower
number, a match that is off by one record would look good enough, and would never be corrected.
"""
_SCORE_LENGTH = 128
"""Number of bytes over which a candidate is compared with the current match."""
_MIN_GAIN = 12
"""Number of additional equal bytes that another shift needs to replace the current match."""


@dataclass(frozen=True, slots=True)
class Match:
    """A range of the new data that approximately equals a range of the old data.

    `new[start:end]` resembles `old[start + shift : end + shift]`.
    """

    start: int
    end: int
    shift: int


def find_matches(old: bytes, new: bytes, offset: int = 0, growth: int = 0) -> Iterator[Match]:
    """Yield the matches in the order of the new data. Bytes between them have no match.

    `offset` is the approximate position of `new` within `old`. `growth` is the change in total
    size. If the data has grown by 1 MiB, a byte's old position may be 1 MiB earlier, so the search
    reaches that much further back. If the data has shrunk, it reaches further ahead. In either
    direction, it reaches at most `WINDOW` further.
    """
    back = REACH + max(0, min(growth, WINDOW))
    ahead = REACH + max(0, min(-growth, WINDOW))
    last: Match | None = None
    for at in range(0, len(new), WINDOW):
        # Each window of `new` is searched in `near`, the part of `old` that starts at `begin`. The
        # search starts with the previous match's shift. It counts positions from the start of the
        # window and of `near`, so that shift is converted first, and each result is converted back.
        begin = max(0, min(offset + at, len(old) - WINDOW) - back)
        near = old[begin : max(0, offset + at) + WINDOW + ahead]
        shift = (last.shift if last else offset) + at - begin
        for match in _Search(near, new[at : at + WINDOW], shift).run():
            found = Match(match.start + at, match.end + at, match.shift + begin - at)
            # Join a match that continues across the border between two windows.
            if last and (last.end, last.shift) == (found.start, found.shift):
                last = Match(last.start, found.end, found.shift)
            else:
                if last:
                    yield last
                last = found
    if last:
        yield last


class _Search:
    """The search for matches within one window.

    The current match begins at `_start` in the new data, has the shift `_shift`, and is known to
    be good up to `_matched_to`. `_index` finds old data by `_KEY` bytes of it.
    """

    def __init__(self, old: bytes, new: bytes, shift: int) -> None:
        self._old = old
        self._new = new
        places = range(0, len(old) - _KEY + 1, _STEP)
        self._index = dict(zip([old[at : at + _KEY] for at in places], places, strict=True))
        self._start = self._matched_to = 0
        self._shift = shift
        self._found: list[Match] = []

    def run(self) -> list[Match]:
        """Return all matches in the window."""
        old = self._old
        new = self._new
        at = 0
        while at < len(new):
            old_at = at + self._shift
            if old_at >= 0:
                if new[at : at + _LONG] == old[old_at : old_at + _LONG]:
                    at = self._matched_to = min(at + _LONG, len(new))
                    continue
                if self._count_equal(at, old_at, _SHORT) >= _MIN_EQUAL:
                    at = self._matched_to = min(at + _SHORT, len(new), len(old) - self._shift)
                    continue
            at = self._find_better_match(at)
        self._end_match(len(new), None)
        return self._found

    def _find_better_match(self, at: int) -> int:
        """Look for a better shift in the next `_SHORT` bytes. Return the position to continue at.

        A candidate is a place where the index finds the same `_KEY` bytes in the old data. It
        replaces the current match if it has clearly more equal bytes in the next `_SCORE_LENGTH`.
        """
        new = self._new
        get = self._index.get
        end = min(at + _SHORT, len(new))
        for here in range(at, end):
            old_at = get(new[here : here + _KEY])
            if old_at is None or old_at - here == self._shift:
                continue
            score = self._count_equal(here, old_at, _SCORE_LENGTH)
            if score < 2 * _MIN_GAIN:  # Little more than the key itself is equal.
                continue
            if score > self._count_equal(here, here + self._shift, _SCORE_LENGTH) + _MIN_GAIN:
                self._end_match(here, old_at - here)
                self._matched_to = here + _KEY
                return self._matched_to
        return end

    def _count_equal(self, at: int, old_at: int, length: int) -> int:
        """Count the bytes that are equal in the new data at `at` and the old data at `old_at`."""
        return 0 if old_at < 0 else self._xor(at, old_at, length).count(0)

    def _xor(self, at: int, old_at: int, length: int) -> bytes:
        """XOR the new and old ranges, up to the end of the shorter. Equal bytes become 0."""
        one = self._new[at : at + length]
        other = self._old[old_at : old_at + length]
        size = min(len(one), len(other))
        if len(one) != len(other):
            one = one[:size]
            other = other[:size]
        both = int.from_bytes(one, "little") ^ int.from_bytes(other, "little")
        return both.to_bytes(size, "little")

    def _end_match(self, stop: int, next_shift: int | None) -> None:
        """End the current match, and begin the next one, which has `next_shift`.

        The current match is known to be good up to `_matched_to`, and the next one from `stop` on.
        The bytes in between are divided: the current match grows forwards and the next one
        backwards, each to the length at which its equal bytes most outnumber its unequal ones. If
        the two then overlap, they meet at the point that gives the most equal bytes in total.

        At the end of the window there is no next match, and `next_shift` is None.
        """
        matched_to = self._matched_to
        shift = self._shift
        end = matched_to
        if matched_to + shift >= 0:
            end += _best_prefix(self._xor(matched_to, matched_to + shift, stop - matched_to))
        start = stop
        if next_shift is not None:
            first = max(matched_to, -next_shift)  # It cannot grow past the start of the old data.
            start -= _best_prefix(self._xor(first, first + next_shift, stop - first)[::-1])
            if start < end:
                current_xor = self._xor(start, start + shift, end - start)
                next_xor = self._xor(start, start + next_shift, end - start)
                # +1 for a byte that only the current match has right, -1 if only the next has.
                gains = (
                    bool(next_byte) - bool(current_byte)
                    for current_byte, next_byte in zip(current_xor, next_xor, strict=True)
                )
                score = list(accumulate(gains, initial=0))
                start = end = start + score.index(max(score))
            self._shift = next_shift
        if end > self._start:
            self._found.append(Match(self._start, end, shift))
        self._start = start


def _best_prefix(xor: bytes) -> int:
    """Return the length of the prefix that maximizes equal bytes minus unequal bytes."""
    score = list(accumulate((-1 if byte else 1 for byte in xor), initial=0))
    return score.index(max(score))
