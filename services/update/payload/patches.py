"""New bytes out of old ones.

A patch is a list of steps (seek, add, take): go on `seek` bytes further in the old ones; take `add`
of them; then take `take` bytes from `fresh`. Below zero, `take` is so much machine code, and is
followed by the number of addresses in it.

What the steps make resembles the new bytes, and is corrected in pieces of `PIECE`. Where a piece is
wrong, a number of four bytes is added to it: it is mostly an address, and all that lead to the same
place change by the same number. `gaps` has for each piece how many bytes follow, then those from
the end of one such field to the next, 255 meaning that there are 255 and more. `changes` has the
numbers, signed.
"""

from __future__ import annotations

import io
import struct
from collections.abc import Callable, Iterator, Mapping

from services.update.payload import x86
from services.update.payload.wire import PIECE, Stream, damaged

LONG_GAP = b"\xff"
FIELD = 4
LONGEST_CODE = 1 << 20
"""Bytes of machine code in one step."""

Read = Callable[[int, int], bytes]
"""Old bytes: offset and length. It raises DamagedError where there are none."""

_FORMS = [*(b"%03dxI" % gap for gap in range(255)), b"255x "]
"""What a byte of `gaps` stands for, as `struct` writes it."""
_LETTERS = [bytes(column) for column in zip(*_FORMS, strict=True)]
_NEGATIVE = bytes(byte >> 7 for byte in range(256))


class Patches:
    """The patches of one part, one after the other."""

    def __init__(self, streams: Mapping[str, Stream]) -> None:
        self._control, self._fresh = streams["control"], streams["fresh"]
        self._gaps, self._changes = streams["gaps"], streams["changes"]
        self._code = streams["code"]
        self._addresses = {kind: _addresses(streams[kind]) for kind in x86.KINDS}

    def apply(self, old: Read, size: int, start: int = 0) -> Iterator[bytes]:
        """The new bytes, `size` of them, in pieces of `PIECE`. Raises DamagedError.

        `start` is their place in the new file; the old one is read from the same place on.
        """
        number = self._control.number
        fresh: Callable[[int], bytes] = self._fresh.take
        at, end, add, take = start, start + size, 0, 0
        for first in range(start, end, PIECE):
            here, last = first, min(first + PIECE, end)
            parts = []
            while here < last:
                if not add and not take:
                    at += number()
                    add, take, fresh = number(), number(), self._fresh.take
                    if take < 0:
                        take = -take
                        fresh = io.BytesIO(self._machine_code(here + add, take)).read
                    if add < 0 or not add + take:
                        raise damaged("a step makes nothing")
                if add:
                    some = min(add, last - here)
                    parts.append(old(at, some))
                    at += some
                    add -= some
                else:
                    some = min(take, last - here)
                    parts.append(fresh(some))
                    take -= some
                here += some
            yield self._corrected(b"".join(parts))
        if add or take:
            raise damaged("a patch makes more than it should")

    def _machine_code(self, at: int, size: int) -> bytes:
        count = self._control.number()
        if not 0 <= count * x86.WIDTH < size <= LONGEST_CODE:
            raise damaged("a step has more machine code than it can")
        code = x86.join(self._code.take(size - count * x86.WIDTH), at, count, self._addresses)
        if len(code) != size:
            raise damaged("machine code has fewer addresses than its step says")
        return code

    def _corrected(self, piece: bytes) -> bytes:
        """A piece with its changes, added up at once: it is one long number, least byte first.

        Read without its sign, a change below zero is too large by one in the byte behind it.
        """
        size, length = len(piece), self._gaps.number()
        if not length:
            return piece
        if not 0 < length <= size:
            raise damaged("a piece has more changes than bytes")
        gaps = self._gaps.take(length)
        fields, count = _fields(gaps), length - gaps.count(LONG_GAP)
        if fields.size >= size + FIELD:
            raise damaged("a piece has changes behind its end")
        changes = self._changes.take(count * FIELD)
        unsigned = fields.pack(*struct.unpack(f"<{count}I", changes))
        excess = bytes(FIELD) + fields.pack(*changes[FIELD - 1 :: FIELD].translate(_NEGATIVE))
        total = int.from_bytes(piece, "little") + int.from_bytes(unsigned, "little")
        total -= int.from_bytes(excess, "little")
        return total.to_bytes(size + 2 * FIELD, "little", signed=True)[:size]


def _fields(gaps: bytes) -> struct.Struct:
    form = bytearray(len(gaps) * len(_LETTERS))
    for column, letters in enumerate(_LETTERS):
        form[column :: len(_LETTERS)] = gaps.translate(letters)
    return struct.Struct(b"<" + form)


def _addresses(stream: Stream) -> Iterator[int]:
    while True:
        data = stream.take(x86.WIDTH) + stream.at_hand(x86.WIDTH)
        yield from struct.unpack(f">{len(data) // x86.WIDTH}I", data)
