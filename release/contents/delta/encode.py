"""Encoder for the delta format, which `wire` and `patches` in `services.update.delta` define."""

from __future__ import annotations

import json
import lzma
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from release.contents.delta.match import Match, find_matches
from services.update.delta import wire, x86
from services.update.delta.patches import BIAS, FIELD, MAX_CODE_SIZE, MAX_GAP
from services.update.delta.wire import CHUNK_SIZE

_NONZERO = re.compile(rb"[^\0]")
_MIN_CODE_SIZE = 32
"""Shorter machine code is not filtered, because its address count would cost more than it saves."""


class Part:
    """The encoder for one part of a delta: its plan and its patch streams."""

    def __init__(self) -> None:
        self.plan: dict[str, Any] = {}
        self._streams = {name: bytearray() for name in wire.STREAMS}

    def patch(self, old: bytes, new: bytes, offset: int = 0, growth: int = 0) -> None:
        """Append a patch from `old` to `new`.

        `offset` and `growth` are hints for `find_matches`.
        """
        self.patch_of(range(len(new)), old, new, find_matches(old, new, offset, growth))

    def patch_of(
        self,
        span: range,
        old: bytes,
        new: bytes,
        matches: Iterable[Match],
        code: Sequence[range] = (),
    ) -> None:
        """Append a patch for the range `span` of `new`, given its matches and code ranges.

        A step seeks in `old`, copies `add` bytes from there, and then has the literal bytes up to
        the next match. So a match's step is written only once the next match is known. The steps
        give an approximation of `new`, which the corrections then make exact.
        """
        first = span.start
        stop = span.stop
        approximate = bytearray(new[first:stop])
        done = first
        old_at = first
        seek = 0
        add = 0
        for match in matches:
            start = max(match.start, first)
            end = min(match.end, stop)
            if start < end:
                self._steps(seek, add, new, range(done, start), code)
                seek = start + match.shift - old_at
                add = end - start
                done = end
                old_at = end + match.shift
                approximate[start - first : end - first] = old[start + match.shift : old_at]
        self._steps(seek, add, new, range(done, stop), code)
        for chunk_start in range(first, stop, CHUNK_SIZE):
            self._correct(
                approximate[chunk_start - first : chunk_start - first + CHUNK_SIZE],
                new[chunk_start : min(chunk_start + CHUNK_SIZE, stop)],
            )

    def _steps(
        self, seek: int, add: int, new: bytes, literals: range, code: Sequence[range]
    ) -> None:
        """Emit the steps for a copy followed by literals, one step per range of code or data.

        Only the first step has the copy. Machine code is split into its addresses and the other
        bytes, which go into separate streams.
        """
        if add and not literals:
            self._control(seek, add, 0)
        for start, end, is_code in _split_code_and_data(literals, code):
            if is_code:
                stripped, addresses = x86.split(new[start:end], start)
                # A negative length marks machine code.
                self._control(seek, add, start - end, len(addresses))
                self._streams["code"] += stripped
                for kind, address in addresses:
                    self._streams[kind] += address
            else:
                self._control(seek, add, end - start)
                self._streams["fresh"] += new[start:end]
            seek = add = 0

    def _control(self, *values: int) -> None:
        self._streams["control"] += b"".join(map(_varint, values))

    def _correct(self, approximate: bytearray, new: bytes) -> None:
        """Emit the corrections that turn an approximate chunk into the new chunk.

        A correction is a number that is added to a field of four bytes. If that sum overflows, the
        carry goes into the next four bytes, so those need a correction too.

        The stream `changes` gets each correction plus `BIAS`, and `gaps` gets its distance from the
        previous field. A distance over `MAX_GAP` is bridged with corrections of zero.
        """
        size = len(new)
        end = 0
        carry = 0
        different_bits = int.from_bytes(approximate, "little") ^ int.from_bytes(new, "little")
        xor = different_bits.to_bytes(size, "little")
        gaps = bytearray()
        while end < size:
            difference = _NONZERO.search(xor, end)
            if carry:
                start = end
            elif difference:
                start = difference.start()
            else:
                break
            start = min(start, end + MAX_GAP)
            gaps.append(start - end)
            end = start + FIELD
            old_value = int.from_bytes(approximate[start:end], "little") + carry
            change = (int.from_bytes(new[start:end], "little") - old_value + BIAS) & 0xFFFFFFFF
            self._streams["changes"] += change.to_bytes(FIELD, "little")
            carry = (old_value + change - BIAS) >> 32
        self._streams["counts"] += _varint(len(gaps))
        self._streams["gaps"] += gaps

    def streams(self) -> list[bytes]:
        """Return the compressed streams, in file order."""
        streams = {**self._streams, "plan": json.dumps(self.plan, separators=(",", ":")).encode()}
        return [_compress_stream(name, bytes(streams[name])) for name in wire.STREAMS]


def encode_delta(header: Mapping[str, Any], parts: Mapping[str, Part]) -> bytes:
    """Serialize a complete delta file."""
    streams = [stream for name in wire.PARTS for stream in parts[name].streams()]
    full_header = {**header, "streams": [len(stream) for stream in streams]}
    text = json.dumps(full_header, separators=(",", ":")).encode()
    return wire.PREAMBLE.pack(wire.MAGIC, wire.VERSION, len(text)) + text + b"".join(streams)


def _split_code_and_data(literals: range, code: Sequence[range]) -> Iterator[tuple[int, int, bool]]:
    """Split a range of literals into (start, end, is machine code) ranges."""
    at = literals.start
    for span in code:
        start = max(span.start, at)
        end = min(span.stop, literals.stop)
        if end - start >= _MIN_CODE_SIZE:
            if at < start:
                yield at, start, False
            for at in range(start, end, MAX_CODE_SIZE):
                yield at, min(at + MAX_CODE_SIZE, end), True
            at = end
    if at < literals.stop:
        yield at, literals.stop, False


def _varint(value: int) -> bytes:
    """Encode a signed integer as a zigzag varint."""
    value = value * 2 if value >= 0 else -value * 2 - 1
    encoded = bytearray()
    while value > 127:
        encoded.append(value & 127 | 128)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _compress_stream(name: str, data: bytes) -> bytes:
    return lzma.compress(data, lzma.FORMAT_RAW, filters=wire.filters(name)) if data else b""
