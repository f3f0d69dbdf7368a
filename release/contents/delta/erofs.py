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
    at = 0
    while at < len(data):
        input_end = min(
            len(data), at + options.lookahead, (at // options.segment + 1) * options.segment
        )
        view = data[at:input_end]
        capacity = options.cluster
        taken, compressed = lz4.compress_to_fit(view, capacity, options.level)
        last = at + taken == len(data)
        length = _in_blocks(len(compressed))
        if last and len(compressed) < min(taken, BLOCK):
            cluster = FileCluster(at, input_end, input_end, capacity, compressed, tail=True)
        elif input_end == len(data) and len(view) < BLOCK:
            cluster = FileCluster(at, input_end, input_end, 0, view, tail=True)
        elif length >= taken:  # incompressible: store whole blocks uncompressed
            taken = taken // BLOCK * BLOCK or taken
            cluster = FileCluster(at, at + taken, at + taken, 0, view[:taken])
        else:
            if last and len(compressed) % BLOCK:
                # Drop the partial block if storing the remainder inline takes less space.
                fewer, shorter = lz4.compress_to_fit(view, length - BLOCK, options.level)
                if shorter and len(shorter) + taken - fewer < length:
                    taken = fewer
                    compressed = shorter
                    capacity = length - BLOCK
            cluster = FileCluster(
                at,
                at + taken,
                input_end,
                capacity,
                compressed.rjust(_in_blocks(len(compressed)), b"\0"),
            )
        yield cluster
        at = cluster.end


def _in_blocks(length: int) -> int:
    return length + -length % BLOCK
