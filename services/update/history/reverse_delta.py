"""Encode a file against a similar one, the *base*, and rebuild it. Neither is held in memory.

Blocks that the base has are referred to. The others are compressed in segments, each against its
*prefix*: the blocks of the base that resemble it.

    segments   zstd frames
    index      JSON, compressed with zlib
    4 bytes    the length of the index, little-endian

The index has `size`, `copies` (triples of first block, first block of the base, and count), and
`segments` (each with its length in bytes, its blocks, and the blocks of its prefix). Those blocks
are listed as *ranges*: pairs of first block and count.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import zlib
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import IO, Any

from services.lib.disk.verity import BLOCK
from services.update.history import zstd
from services.update.history.similar import SimilarBlocks

_BATCH_BLOCKS = 256
_SEGMENT_BLOCKS = 128
_MAX_PREFIX_BLOCKS = 896
"""A segment and its prefix together fit into the 4 MiB window that `zstd` sets."""
_SEGMENTS_PER_SYNC = 16
"""Dirty pages count as the agent's memory, so the scratch file is synced at this interval."""
_LENGTH = 4
_NOWHERE = -1
_SCRATCH = 1 << 30
"""Block numbers from this value up refer to the scratch file."""


@dataclass(frozen=True, slots=True)
class View:
    """The content of a file, as a list of blocks in an open file and in a scratch file.

    `sources` has the location of each block: 7 is block 7 of `file`, and `_SCRATCH + 7` is block 7
    of `scratch`. Those two are file descriptors.
    """

    size: int
    sources: Sequence[int]
    file: int = -1
    scratch: int = -1

    @classmethod
    def of(cls, file: IO[bytes], size: int | None = None) -> View:
        """Return a view of an open file, or of the first `size` bytes of a partition."""
        size = os.fstat(file.fileno()).st_size if size is None else size
        return cls(size, range(_block_count(size)), file.fileno())

    def blocks(self, numbers: Iterable[int]) -> bytes:
        """Read blocks. The last block of the file is padded with zeros."""
        parts = []
        for first, count in _ranges(self.sources[number] for number in numbers):
            file = self.file if first < _SCRATCH else self.scratch
            data = os.pread(file, count * BLOCK, first % _SCRATCH * BLOCK)
            parts.append(data.ljust(count * BLOCK, b"\0"))
        return b"".join(parts)

    def chunks(self) -> Iterator[bytes]:
        """Yield the content. All chunks but the last consist of whole blocks."""
        for first in range(0, len(self.sources), _BATCH_BLOCKS):
            numbers = range(first, min(first + _BATCH_BLOCKS, len(self.sources)))
            yield self.blocks(numbers)[: self.size - first * BLOCK]

    def sha256(self) -> str:
        """Return the digest of the content in hexadecimal."""
        digest = hashlib.sha256()
        for chunk in self.chunks():
            digest.update(chunk)
        return digest.hexdigest()


EMPTY = View(0, ())
"""The base of a file that has no counterpart in the other release."""


def encode(target: View, base: View, chunks: Iterable[bytes] | None = None) -> Iterator[bytes]:
    """Yield the delta that rebuilds `target` from `base`.

    Args:
        chunks: the target's content, for a caller that checks it on the way. It is read before
            anything is yielded.
    """
    sources = _equal_blocks(target.chunks() if chunks is None else chunks, base)
    missing = array("i", (at for at, source in enumerate(sources) if source == _NOWHERE))
    similar = _index_unused(base, sources)
    segments = []
    for start in range(0, len(missing), _SEGMENT_BLOCKS):
        numbers = missing[start : start + _SEGMENT_BLOCKS]
        data = target.blocks(numbers)
        prefix = _prefix(similar, data, len(base.sources))
        frame = zstd.compress(data, base.blocks(prefix))
        segments.append((len(frame), list(_ranges(numbers)), list(_ranges(prefix))))
        yield frame
    document = {"size": target.size, "copies": list(_copies(sources)), "segments": segments}
    index = zlib.compress(json.dumps(document, separators=(",", ":")).encode())
    yield index + len(index).to_bytes(_LENGTH, "little")


def decode(
    delta: IO[bytes], base: View, scratch: IO[bytes], reserve: Callable[[int], None]
) -> View:
    """Return a view of the file that a delta describes. The caller must compare its digest.

    The blocks that `base` lacks are appended to `scratch`, which all deltas of a chain share.
    `reserve` is called with their size first.

    Raises:
        IntegrityError, IndexError: the delta was made against another base.
    """
    index = _read_index(delta)
    sources = array("i", [_NOWHERE]) * _block_count(index["size"])
    for at, first, count in index["copies"]:
        for step in range(count):
            sources[at + step] = base.sources[first + step]
    reserve(sources.count(_NOWHERE) * BLOCK)
    next_scratch_block = _SCRATCH + scratch.seek(0, io.SEEK_END) // BLOCK
    delta.seek(0)
    for done, (length, ranges, prefix) in enumerate(index["segments"], 1):
        numbers = list(_numbers(ranges))
        prefix_data = base.blocks(_numbers(prefix))
        scratch.write(zstd.decompress(delta.read(length), prefix_data, len(numbers) * BLOCK))
        for number in numbers:
            sources[number] = next_scratch_block
            next_scratch_block += 1
        if done % _SEGMENTS_PER_SYNC == 0:
            os.fdatasync(scratch.fileno())
    scratch.flush()
    return View(index["size"], sources, base.file, scratch.fileno())


def _read_index(delta: IO[bytes]) -> Any:
    delta.seek(-_LENGTH, io.SEEK_END)
    length = int.from_bytes(delta.read(_LENGTH), "little")
    delta.seek(-_LENGTH - length, io.SEEK_END)
    return json.loads(zlib.decompress(delta.read(length)))


def _equal_blocks(chunks: Iterable[bytes], base: View) -> array[int]:
    """Return the number of an equal block of the base for each block, or `_NOWHERE`.

    Blocks are compared by Python's keyed 64-bit hash, which is several times faster than SHA-256.
    """
    places = {hash(block): at for at, block in enumerate(_split(base.chunks()))}
    return array("i", (places.get(hash(block), _NOWHERE) for block in _split(chunks)))


def _index_unused(base: View, sources: Iterable[int]) -> SimilarBlocks:
    """Index the blocks that only the base has. They hold the other version of what changed."""
    used = set(sources)
    similar = SimilarBlocks()
    unused = [number for number in range(len(base.sources)) if number not in used]
    for start in range(0, len(unused), _BATCH_BLOCKS):
        numbers = unused[start : start + _BATCH_BLOCKS]
        for number, block in zip(numbers, _split([base.blocks(numbers)]), strict=True):
            similar.add(number, block)
    return similar


def _prefix(similar: SimilarBlocks, data: bytes, base_blocks: int) -> list[int]:
    """Choose the blocks of the base to compress a segment against: matches, then neighbours."""
    matches = [number for block in _split([data]) for number in similar.find(block)]
    with_neighbours = (number + step for step in (0, 1, -1, 2, -2) for number in matches)
    chosen = list(dict.fromkeys(number for number in with_neighbours if 0 <= number < base_blocks))
    return sorted(chosen[:_MAX_PREFIX_BLOCKS])


def _copies(sources: Iterable[int]) -> Iterator[tuple[int, int, int]]:
    """Yield (position, first source, count) for each run of consecutive sources.

    The sources 7, 8, `_NOWHERE`, 3 give (0, 7, 2) and (3, 3, 1).
    """
    start = first = count = 0
    for at, source in enumerate(sources):
        if count and source == first + count:
            count += 1
            continue
        if count:
            yield start, first, count
        start = at
        first = source
        count = 0 if source == _NOWHERE else 1
    if count:
        yield start, first, count


def _split(chunks: Iterable[bytes]) -> Iterator[bytes]:
    return (chunk[at : at + BLOCK] for chunk in chunks for at in range(0, len(chunk), BLOCK))


def _ranges(numbers: Iterable[int]) -> Iterator[tuple[int, int]]:
    """Yield (first, count) for each run of consecutive numbers."""
    return ((first, count) for _, first, count in _copies(numbers))


def _numbers(ranges: Iterable[Sequence[int]]) -> Iterator[int]:
    return (number for first, count in ranges for number in range(first, first + count))


def _block_count(size: int) -> int:
    """Return the number of blocks that `size` bytes take, rounded up."""
    return -(-size // BLOCK)
