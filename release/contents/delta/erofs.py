"""Predict how mkfs.erofs splits a file into compressed clusters.

The prediction is not trusted: the delta generator uses only the clusters that it finds in the real
slot.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from services.lib.disk.verity import BLOCK
from services.update.delta.lz4 import Lz4


@dataclass(frozen=True, slots=True)
class ClusterOptions:
    """The compression options of mkfs.erofs: `-zlz4hc,LEVEL -CCLUSTER`.

    Attributes:
        segment: the size of the segments that its threads compress independently.
        lookahead: the maximum number of bytes passed to the compressor at a time.
    """

    level: int = 6
    cluster: int = 16384
    segment: int = 16 << 20
    lookahead: int = 1 << 20


@dataclass(frozen=True, slots=True)
class FileCluster:
    """The range of a file from `start` to `end`, and the bytes stored for it in the image.

    Attributes:
        input_end: the end offset of the input that was passed to the compressor.
        capacity: the size of the compressor's output buffer, or 0 if stored uncompressed.
        tail: whether this is the file's last partial block, stored inline with the inode.
    """

    start: int
    end: int
    input_end: int
    capacity: int
    stored: bytes
    tail: bool = False


def split_clusters(data: bytes, lz4: Lz4, options: ClusterOptions) -> Iterator[FileCluster]:
    """Yield the clusters of a file, in order."""
    start = 0
    while start < len(data):
        cluster = _cluster_at(start, data, lz4, options)
        yield cluster
        start = cluster.end


def _cluster_at(start: int, data: bytes, lz4: Lz4, options: ClusterOptions) -> FileCluster:
    segment_end = (start // options.segment + 1) * options.segment
    input_end = min(len(data), start + options.lookahead, segment_end)
    window = data[start:input_end]
    capacity = options.cluster
    consumed, compressed = lz4.compress_to_fit(window, capacity, options.level)
    is_last = start + consumed == len(data)
    stored_length = _in_blocks(len(compressed))
    if is_last and len(compressed) < min(consumed, BLOCK):  # a compressed tail
        return FileCluster(start, input_end, input_end, capacity, compressed, tail=True)
    if input_end == len(data) and len(window) < BLOCK:  # an uncompressed tail
        return FileCluster(start, input_end, input_end, 0, window, tail=True)
    if stored_length >= consumed:  # incompressible: store whole blocks uncompressed
        if consumed >= BLOCK:
            consumed -= consumed % BLOCK
        return FileCluster(start, start + consumed, start + consumed, 0, window[:consumed])
    if is_last and len(compressed) % BLOCK:
        # Drop the partial block if storing the remainder inline takes less space.
        less_consumed, shorter = lz4.compress_to_fit(window, stored_length - BLOCK, options.level)
        if shorter and len(shorter) + consumed - less_consumed < stored_length:
            consumed = less_consumed
            compressed = shorter
            capacity = stored_length - BLOCK
    # EROFS aligns compressed data with the end of its blocks, so the zeros go in front.
    padded = compressed.rjust(_in_blocks(len(compressed)), b"\0")
    return FileCluster(start, start + consumed, input_end, capacity, padded)


def _in_blocks(length: int) -> int:
    """Round a number of bytes up to a multiple of the block size."""
    return length + -length % BLOCK
