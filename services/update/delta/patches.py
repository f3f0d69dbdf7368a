"""Decoder for the bsdiff-style binary patches in a delta.

A patch is a list of steps (seek, add, take) in the `control` stream. Each step moves `seek` bytes
in the old data, copies `add` old bytes, and then copies `take` literal bytes from the `fresh`
stream. A negative `take` stands for that many bytes of x86-64 code, and is followed by the number
of addresses in the code.

The steps produce an approximation of the new data, which is then corrected in chunks of
`CHUNK_SIZE` bytes. A correction is a 32-bit value that is added to a 4-byte field. Most such fields
are addresses, and all references to one target change by the same value. `counts` holds the number
of corrections in each chunk. `gaps` holds the distance before each correction, and a distance over
255 is bridged with corrections of zero. `changes` holds the values, each with `BIAS` added.
"""

from __future__ import annotations

import io
import struct
from collections.abc import Callable, Iterator, Mapping
from operator import itemgetter

from services.update.delta import bigint, x86
from services.update.delta.source import Read
from services.update.delta.wire import CHUNK_SIZE, Stream, corrupt_delta

MAX_GAP = 255
FIELD = 4
BIAS = 0x80808080
MAX_CODE_SIZE = 1 << 20
"""Maximum number of bytes of machine code in one step."""

_NO_CHANGE = b"\x80" * CHUNK_SIZE
_GAPS = [_NO_CHANGE[:gap] for gap in range(MAX_GAP + 1)]
"""The filler for a gap of each length."""
_FIELDS = struct.Struct(f"{FIELD}s" * 128)
"""Splits off 128 fields in one call."""


class Patches:
    """A sequential decoder for the patches in one part of a delta."""

    def __init__(self, streams: Mapping[str, Stream]) -> None:
        self._control = streams["control"].varints().__next__
        self._fresh = streams["fresh"]
        self._counts = streams["counts"].varints()
        self._gaps = streams["gaps"]
        self._changes = streams["changes"]
        self._code = streams["code"]
        self._addresses = {kind: _addresses(streams[kind]) for kind in x86.KINDS}

    def apply(self, old: Read, size: int, start: int = 0) -> Iterator[bytes]:
        """Apply the next patch, and yield `size` new bytes in chunks. Raises IntegrityError.

        `start` is the offset of these bytes in the new file. Reading of the old file starts at the
        same offset.
        """
        next_control = self._control
        read_literal: Callable[[int], bytes] = self._fresh.take
        old_at = start
        end = start + size
        add = 0
        take = 0
        for chunk_start in range(start, end, CHUNK_SIZE):
            new_at = chunk_start
            chunk_end = min(chunk_start + CHUNK_SIZE, end)
            parts = []
            while new_at < chunk_end:
                if not add and not take:  # the current step is finished
                    old_at += next_control()
                    add = next_control()
                    take = next_control()
                    read_literal = self._fresh.take
                    if take < 0:
                        take = -take
                        read_literal = io.BytesIO(self._machine_code(new_at + add, take)).read
                    if add < 0 or not add + take:
                        raise corrupt_delta("a patch step produces no output")
                if add:
                    length = min(add, chunk_end - new_at)
                    parts.append(old(old_at, length))
                    old_at += length
                    add -= length
                else:
                    length = min(take, chunk_end - new_at)
                    parts.append(read_literal(length))
                    take -= length
                new_at += length
            yield self._corrected(b"".join(parts))
        if add or take:
            raise corrupt_delta("a patch produces too much output")

    def _machine_code(self, at: int, size: int) -> bytes:
        count = self._control()
        if not 0 <= count * x86.WIDTH < size <= MAX_CODE_SIZE:
            raise corrupt_delta("a patch step has an invalid machine code size")
        code = x86.join(self._code.take(size - count * x86.WIDTH), at, count, self._addresses)
        if len(code) != size:
            raise corrupt_delta("machine code has fewer addresses than its patch step declares")
        return code

    def _corrected(self, chunk: bytes) -> bytes:
        """Apply all corrections to a chunk in a single little-endian big-integer addition.

        Every byte of `BIAS` is 0x80. With the gaps also filled with 0x80, the corrections form one
        unsigned integer, whatever their offsets and signs. That integer is added to the chunk, and
        an integer consisting only of 0x80 bytes is subtracted.
        """
        count = next(self._counts)
        if not count:
            return chunk
        if not 0 < count * FIELD < len(chunk) + FIELD:
            raise corrupt_delta("a chunk has more corrections than bytes")
        # Gaps and corrections alternate. The last gap is empty, and is there because `itemgetter`
        # returns a tuple only for two or more indexes.
        parts = [b""] * (2 * count + 1)
        parts[::2] = itemgetter(*self._gaps.take(count), 0)(_GAPS)
        parts[1::2] = _fields(self._changes.take(count * FIELD))
        changes = b"".join(parts)
        if len(changes) >= len(chunk) + FIELD:
            raise corrupt_delta("a chunk has corrections past its end")
        return bigint.add_subtract(chunk, changes.ljust(len(chunk), _NO_CHANGE[:1]), _NO_CHANGE)


def _fields(data: bytes) -> list[bytes]:
    """Split `data` into fields. It is padded to whole groups, and the padding is dropped again."""
    fields: list[bytes] = []
    for group in _FIELDS.iter_unpack(data + bytes(-len(data) % _FIELDS.size)):
        fields += group
    del fields[len(data) // FIELD :]
    return fields


def _addresses(stream: Stream) -> Iterator[int]:
    """Yield the stream's big-endian addresses, decoding all that are buffered at once."""
    while True:
        data = stream.take(x86.WIDTH) + stream.take_buffered(x86.WIDTH)
        yield from map(itemgetter(0), struct.iter_unpack(">I", data))
