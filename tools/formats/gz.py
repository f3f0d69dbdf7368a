"""Parallel gzip (RFC 1952) encoder for files that are mostly zeros. It writes a single member.

Each 4 MiB chunk is deflated independently and ends with a full flush, on a byte boundary. Chunks
can therefore be compressed in parallel, and the all-zero chunk is compressed only once.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from pathlib import Path

from tools.formats.blocks import Disk, parallel_map

CHUNK = 4 << 20
_LEVEL = 6
_HEADER = b"\x1f\x8b\x08\0\0\0\0\0\0\xff"
"""A gzip header without file name or mtime, and with the OS field set to "unknown"."""
_EMPTY_FINAL_BLOCK = b"\x03\0"


def write(disk: Disk, target: Path, jobs: int = 1) -> None:
    """Write `disk` to `target`, compressed."""
    compressed_zeros = _deflate(bytes(CHUNK))

    def compress(chunk: bytes | None) -> tuple[bytes | None, bytes]:
        return chunk, compressed_zeros if chunk is None else _deflate(chunk)

    crc = 0
    with target.open("wb") as out:
        out.write(_HEADER)
        for plain, compressed in parallel_map(compress, _chunks(disk), jobs):
            crc = zlib.crc32(bytes(CHUNK) if plain is None else plain, crc)
            out.write(compressed)
        out.write(_EMPTY_FINAL_BLOCK)
        out.write(struct.pack("<II", crc, disk.size & 0xFFFFFFFF))


def _deflate(data: bytes) -> bytes:
    compressor = zlib.compressobj(_LEVEL, zlib.DEFLATED, wbits=-zlib.MAX_WBITS)  # no zlib header
    return compressor.compress(data) + compressor.flush(zlib.Z_FULL_FLUSH)


def _chunks(disk: Disk) -> Iterator[bytes | None]:
    """Yield every chunk of the disk, with None for a full chunk of zeros.

    The last chunk may be shorter.
    """
    next_index = 0
    full_chunks, tail_bytes = divmod(disk.size, CHUNK)
    for index, block in disk.nonzero_blocks(CHUNK):
        yield from (None for _ in range(next_index, min(index, full_chunks)))
        bytes_left = disk.size - index * CHUNK
        yield block[:bytes_left]
        next_index = index + 1
    yield from (None for _ in range(next_index, full_chunks))
    tail_was_yielded = next_index > full_chunks
    if tail_bytes and not tail_was_yielded:
        yield bytes(tail_bytes)
