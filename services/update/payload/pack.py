"""Write a difference in the form that `wire` describes. Only who publishes needs it."""

from __future__ import annotations

import json
import lzma
import re
from collections.abc import Mapping
from typing import Any

from services.update.payload import wire
from services.update.payload.match import stretches
from services.update.payload.wire import LONG_GAP, PIECE

_UNLIKE = re.compile(rb"[^\0]")


class Part:
    """One part of a difference: its plan and its patches."""

    def __init__(self) -> None:
        self.plan: dict[str, Any] = {}
        self._control, self._fresh = bytearray(), bytearray()
        self._gaps, self._changes = bytearray(), bytearray()

    def patch(self, old: bytes, new: bytes, place: int = 0, growth: int = 0) -> None:
        """Append what makes `new` out of `old`; `place` and `growth` guide `stretches`."""
        alike = bytearray(new)
        done = there = seek = add = 0
        for one in stretches(old, new, place, growth):
            if done or one.start:
                self._step(seek, add, new[done : one.start])
            seek, add = one.start + one.shift - there, one.end - one.start
            done, there = one.end, one.end + one.shift
            alike[one.start : one.end] = old[one.start + one.shift : there]
        if new:
            self._step(seek, add, new[done:])
        for at in range(0, len(new), PIECE):
            self._correct(alike[at : at + PIECE], new[at : at + PIECE])

    def _step(self, seek: int, add: int, fresh: bytes) -> None:
        for value in (seek, add, len(fresh)):
            self._control += _number(value)
        self._fresh += fresh

    def _correct(self, alike: bytes, new: bytes) -> None:
        """Append the numbers that make a new piece of one that is alike."""
        size, end, carry = len(new), 0, 0
        both = int.from_bytes(alike, "little") ^ int.from_bytes(new, "little")
        unlike = both.to_bytes(size, "little")
        gaps = bytearray()
        while end < size:
            found = _UNLIKE.search(unlike, end)
            if carry:
                start = end
            elif found:
                start = found.start()
            else:
                break
            long, short = divmod(start - end, LONG_GAP[0])
            gaps += LONG_GAP * long + bytes([short])
            end = start + 4
            was = int.from_bytes(alike[start:end], "little") + carry
            less = (int.from_bytes(new[start:end], "little") - was) & 0xFFFFFFFF
            self._changes += less.to_bytes(4, "little")
            carry = (was + less - (less >> 31 << 32)) >> 32
        self._gaps += _number(len(gaps)) + gaps

    def streams(self) -> list[bytes]:
        """The packed streams."""
        plan = json.dumps(self.plan, separators=(",", ":")).encode()
        streams = (plan, self._control, self._gaps, self._changes, self._fresh)
        return [_packed(*one) for one in zip(wire.STREAMS, map(bytes, streams), strict=True)]


def pack(head: Mapping[str, Any], parts: Mapping[str, Part]) -> bytes:
    """The whole difference."""
    streams = [stream for name in wire.PARTS for stream in parts[name].streams()]
    about = {**head, "streams": [len(one) for one in streams]}
    text = json.dumps(about, separators=(",", ":")).encode()
    return wire.START.pack(wire.MAGIC, wire.VERSION, len(text)) + text + b"".join(streams)


def _number(value: int) -> bytes:
    """Seven bits a byte, the sign in the lowest bit."""
    value = value * 2 if value >= 0 else -value * 2 - 1
    found = bytearray()
    while value > 127:
        found.append(value & 127 | 128)
        value >>= 7
    found.append(value)
    return bytes(found)


def _packed(name: str, data: bytes) -> bytes:
    return lzma.compress(data, lzma.FORMAT_RAW, filters=wire.filters(name))
