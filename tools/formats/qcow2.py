"""Writer for qcow2 version 3 with compressed clusters (QEMU's docs/interop/qcow2).

    cluster 0     header
    data          clusters in guest order. Compressed clusters follow each other without
                  padding. Incompressible clusters are stored raw and cluster-aligned.
    tables        L2 tables, L1 table, refcount blocks, refcount table

The L1 table points to the L2 tables, whose entries locate the disk's clusters in the file. The
refcount table points to the refcount blocks, which count the uses of each cluster of the file.

Clusters are 64 KiB. They are compressed with deflate, which every QEMU version can read.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import IO

from tools.formats.blocks import Disk, parallel_map

CLUSTER_BITS = 16
CLUSTER = 1 << CLUSTER_BITS
_SECTOR = 512
_ENTRIES = CLUSTER // 8
"""The number of 64-bit table entries in a cluster."""
_REFCOUNTS_PER_BLOCK = CLUSTER // 2
_COPIED = 1 << 63
"""The flag of a table entry whose cluster has a refcount of exactly 1."""
_COMPRESSED = 1 << 62
_SECTOR_SHIFT = 62 - (CLUSTER_BITS - 8)
"""The bit at which the sector count begins in the L2 entry of a compressed cluster."""
_LEVEL = 6
_RAW_DEFLATE_4K_WINDOW = -12
_HEADER = struct.Struct(">4sIQIIQIIQQIIQQQQII")
_HEADER_BYTES = 104


def write(disk: Disk, target: Path, jobs: int = 1) -> None:
    """Write `disk` to `target` as qcow2."""
    with target.open("wb") as out:
        out.write(bytes(CLUSTER))
        entries, refcounts = _write_clusters(disk, out, jobs)
        l1, l1_at = _write_tables(entries, disk.size, out, refcounts)
        table_at, table_clusters = _write_refcounts(out, refcounts)
        out.seek(0)
        out.write(_header(disk.size, len(l1), l1_at, table_at, table_clusters))


def _write_clusters(disk: Disk, out: IO[bytes], jobs: int) -> tuple[dict[int, int], dict[int, int]]:
    """Write the data clusters. Return L2 entries by guest cluster and refcounts by host cluster.

    A guest cluster is a cluster of the disk, and a host cluster is one of the qcow2 file.
    """
    entries: dict[int, int] = {}
    refcounts = {0: 1}  # the header
    at = CLUSTER
    for cluster, block, compressed in parallel_map(_deflate, disk.nonzero_blocks(CLUSTER), jobs):
        if len(compressed) < CLUSTER:
            entry = _compressed_entry(at, len(compressed))
            start = at
            end = at + len(compressed)
            out.write(compressed)
        else:
            start = _aligned(at)
            out.write(bytes(start - at))
            out.write(block)
            entry = start | _COPIED
            end = start + CLUSTER
        entries[cluster] = entry
        last_byte = _covered_end(entry, end) - 1
        for host in range(start // CLUSTER, last_byte // CLUSTER + 1):
            refcounts[host] = refcounts.get(host, 0) + 1
        at = end
    out.write(bytes(_aligned(at) - at))
    return entries, refcounts


def _deflate(item: tuple[int, bytes]) -> tuple[int, bytes, bytes]:
    cluster, block = item
    compressor = zlib.compressobj(_LEVEL, zlib.DEFLATED, wbits=_RAW_DEFLATE_4K_WINDOW)
    return cluster, block, compressor.compress(block) + compressor.flush()


def _compressed_entry(offset: int, size: int) -> int:
    """Return the L2 entry of a compressed cluster.

    The low bits hold the offset, followed by the number of additional 512-byte sectors.
    """
    sectors = (offset + size - 1) // _SECTOR - offset // _SECTOR
    return _COMPRESSED | sectors << _SECTOR_SHIFT | offset


def _covered_end(entry: int, end: int) -> int:
    """Return the end of the range that an entry covers. Compressed clusters cover whole sectors."""
    return _divide_up(end, _SECTOR) * _SECTOR if entry & _COMPRESSED else end


def _write_tables(
    entries: Mapping[int, int], size: int, out: IO[bytes], refcounts: dict[int, int]
) -> tuple[list[int], int]:
    """Write the L2 tables and the L1 table. Return the L1 table and its offset."""
    l1 = [0] * max(1, _divide_up(size, CLUSTER * _ENTRIES))
    for index in sorted({cluster // _ENTRIES for cluster in entries}):
        first = index * _ENTRIES
        l2 = (entries.get(cluster, 0) for cluster in range(first, first + _ENTRIES))
        l2_at = _append(struct.pack(f">{_ENTRIES}Q", *l2), out, refcounts)
        l1[index] = l2_at | _COPIED
    return l1, _append(struct.pack(f">{len(l1)}Q", *l1), out, refcounts)


def _write_refcounts(out: IO[bytes], refcounts: dict[int, int]) -> tuple[int, int]:
    """Write the refcount blocks and table, which also count their own clusters.

    Return the offset of the table and its size in clusters.
    """
    used = out.tell() // CLUSTER
    blocks = 0
    table_clusters = 0
    # Grow the blocks and the table until they have room for their own clusters too.
    while True:
        total = used + blocks + table_clusters
        needed_blocks = _divide_up(total, _REFCOUNTS_PER_BLOCK)
        needed_table_clusters = _divide_up(needed_blocks, _ENTRIES)
        if (needed_blocks, needed_table_clusters) == (blocks, table_clusters):
            break
        blocks = needed_blocks
        table_clusters = needed_table_clusters
    for host in range(used, total):
        refcounts[host] = 1
    offsets = []
    for index in range(blocks):
        first = index * _REFCOUNTS_PER_BLOCK
        counts = (refcounts.get(host, 0) for host in range(first, first + _REFCOUNTS_PER_BLOCK))
        offsets.append(out.tell())
        out.write(struct.pack(f">{_REFCOUNTS_PER_BLOCK}H", *counts))
    table_at = out.tell()
    out.write(struct.pack(f">{len(offsets)}Q", *offsets).ljust(table_clusters * CLUSTER, b"\0"))
    return table_at, table_clusters


def _append(data: bytes, out: IO[bytes], refcounts: dict[int, int]) -> int:
    """Write `data` as whole clusters, mark them as used, and return their offset."""
    offset = out.tell()
    out.write(data.ljust(_aligned(len(data)), b"\0"))
    for host in range(offset // CLUSTER, out.tell() // CLUSTER):
        refcounts[host] = 1
    return offset


def _header(size: int, l1_entries: int, l1_at: int, table_at: int, table_clusters: int) -> bytes:
    return _HEADER.pack(
        b"QFI\xfb",
        3,  # version
        *(0, 0),  # no backing file
        CLUSTER_BITS,
        size,
        0,  # no encryption
        l1_entries,
        l1_at,
        table_at,
        table_clusters,
        *(0, 0),  # no snapshots
        *(0, 0, 0),  # features: incompatible, compatible, autoclear
        4,  # refcounts of 2^4 bits
        _HEADER_BYTES,
    )


def _aligned(at: int) -> int:
    return _divide_up(at, CLUSTER) * CLUSTER


def _divide_up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)
