"""The delta file format: an uncompressed header followed by compressed streams.

    8 bytes   the magic, SLOTDIFF
    4 bytes   format version, little-endian
    4 bytes   header length, little-endian
    header    JSON
    streams   concatenated raw LZMA2 streams, whose lengths are in the header

A delta has four parts: the UKI, Python sources, changed files, and the rest of the root slot. Each
part has the same set of streams. The `plan` stream is JSON. The others hold the part's patches,
in the format that the modules `patches` and `x86` describe.
"""

from __future__ import annotations

import json
import lzma
import os
import struct
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from services.update.delta import x86
from services.update.errors import IntegrityError, UnsupportedError

MAGIC = b"SLOTDIFF"
VERSION = 3
PREAMBLE = struct.Struct("<8sII")
PARTS = ("uki", "sources", "files", "rest")
STREAMS = ("plan", "control", "counts", "gaps", "changes", "fresh", "code", *x86.KINDS)
DICTIONARY = 1 << 20
CHUNK_SIZE = 1 << 16
"""Number of bytes of a new file that are produced at a time."""
MAX_SLOT_SIZE = 1 << 32

_MAX_HEADER_SIZE = 1 << 16
_MAX_PLAN_SIZE = 8 << 20
_MAX_VARINT_SHIFT = 42


def filters(stream: str) -> list[dict[str, int]]:
    """Return a stream's LZMA2 filter chain. The dictionary size bounds the decoder's memory."""
    # Pairs of LZMA's literal context bits and position bits. 2 position bits suit 4-byte fields.
    tuning = {"changes": (1, 2), "gaps": (1, 0), **dict.fromkeys(x86.KINDS, (0, 2))}
    context_bits, position_bits = tuning.get(stream, (3, 0))
    preset = 9 | lzma.PRESET_EXTREME
    fields = {"lc": context_bits, "lp": position_bits, "pb": position_bits}
    return [{"id": lzma.FILTER_LZMA2, "preset": preset, "dict_size": DICTIONARY, **fields}]


def corrupt_delta(what: str) -> IntegrityError:
    """Return the error to raise for a malformed delta."""
    return IntegrityError(f"the delta is corrupt: {what}")


class Reader:
    """An open delta file. Raises IntegrityError, or UnsupportedError for another format version."""

    def __init__(self, path: Path) -> None:
        self._file = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            self.header, self._lengths, self._start = self._read_header()
        except BaseException:
            os.close(self._file)
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        os.close(self._file)

    def _read_header(self) -> tuple[dict[str, Any], list[int], int]:
        """Return the header, the length of each stream, and the offset of the first stream."""
        preamble = os.pread(self._file, PREAMBLE.size, 0)
        if len(preamble) < PREAMBLE.size or not preamble.startswith(MAGIC):
            raise corrupt_delta("bad magic number")
        _, version, header_length = PREAMBLE.unpack(preamble)
        if version != VERSION:
            raise UnsupportedError(
                f"the delta has format {version}, but this system supports format {VERSION}"
            )
        if header_length > _MAX_HEADER_SIZE:
            raise corrupt_delta("the header is too long")
        header = parse(os.pread(self._file, header_length, PREAMBLE.size), "the header")
        raw_lengths = header.get("streams")
        if not isinstance(raw_lengths, list) or len(raw_lengths) != len(PARTS) * len(STREAMS):
            raise corrupt_delta("the header has an invalid list of streams")
        stream_lengths = [checked_int(value, "a stream's length") for value in raw_lengths]
        if PREAMBLE.size + header_length + sum(stream_lengths) != os.fstat(self._file).st_size:
            raise corrupt_delta("the file size does not match the header")
        return header, stream_lengths, PREAMBLE.size + header_length

    def part(self, name: str) -> tuple[dict[str, Any], dict[str, Stream]]:
        """Return the plan and the patch streams of one part."""
        first = PARTS.index(name) * len(STREAMS)
        at = self._start + sum(self._lengths[:first])
        streams = {}
        for index, stream in enumerate(STREAMS, first):
            length = self._lengths[index]
            streams[stream] = Stream(stream, self._file, at, length)
            at += length
        return parse(streams.pop("plan").rest(_MAX_PLAN_SIZE), "a plan"), streams


class Stream:
    """A compressed stream that is decompressed incrementally."""

    def __init__(self, name: str, file: int, at: int, length: int) -> None:
        self._file = file
        self._at = at
        self._end = at + length
        self._decompressor = lzma.LZMADecompressor(lzma.FORMAT_RAW, filters=filters(name))
        self._data = b""
        self._next = 0

    def take(self, length: int) -> bytes:
        """Return exactly the next `length` bytes."""
        start = self._next
        end = self._next + length
        if end > len(self._data):
            self._data = self._data[start:] + self._decompress(end - len(self._data))
            start = 0
            end = length
            if end > len(self._data):
                raise corrupt_delta("a stream is truncated")
        self._next = end
        return self._data[start:end]

    def take_buffered(self, width: int) -> bytes:
        """Consume and return all complete `width`-byte fields that are already decompressed."""
        return self.take((len(self._data) - self._next) // width * width)

    def varints(self) -> Iterator[int]:
        """Decode the rest of the stream as zigzag-encoded varints.

        Each byte holds 7 bits, the lowest first, and its top bit is set if another byte follows.
        The resulting values 0, 1, 2, 3, ... stand for 0, -1, 1, -2, ...
        """
        value = shift = 0
        while True:
            for byte in self.take(1) + self.take_buffered(1):
                if byte < 128:
                    value |= byte << shift
                    yield (value >> 1) ^ -(value & 1)
                    value = shift = 0
                else:
                    value |= (byte & 127) << shift
                    shift += 7
                    if shift > _MAX_VARINT_SHIFT:
                        raise corrupt_delta("a varint is too long")

    def rest(self, limit: int) -> bytes:
        """Return the rest of the stream, which must not exceed `limit` bytes."""
        data = self._decompress(limit + 1)
        if len(data) > limit:
            raise corrupt_delta("a stream is too long")
        return data

    def _decompress(self, minimum: int) -> bytes:
        """Decompress at least `minimum` more bytes, or fewer at the end of the stream."""
        parts = []
        have = 0
        while have < minimum and not self._decompressor.eof:
            compressed = b""
            if self._decompressor.needs_input:
                compressed = os.pread(self._file, min(CHUNK_SIZE, self._end - self._at), self._at)
                self._at += len(compressed)
            try:
                data = self._decompressor.decompress(compressed, max(CHUNK_SIZE, minimum - have))
            except (lzma.LZMAError, EOFError) as error:
                raise corrupt_delta("a stream cannot be decompressed") from error
            if not data and not compressed and self._decompressor.needs_input:
                break
            parts.append(data)
            have += len(data)
        return b"".join(parts)


def parse(data: bytes, what: str) -> dict[str, Any]:
    """Parse a JSON object. `what` names it in errors."""
    try:
        document = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise corrupt_delta(f"{what} is not valid JSON") from error
    if not isinstance(document, dict):
        raise corrupt_delta(f"{what} is not a JSON object")
    return document


def checked_int(value: object, what: str, limit: int = 1 << 40) -> int:
    """Return `value` if it is an integer from 0 to `limit`. `what` names it in the error."""
    if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value <= limit:
        raise corrupt_delta(f"{what} is {value!r:.40}")
    return value
