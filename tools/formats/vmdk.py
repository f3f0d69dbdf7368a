"""Writer for stream-optimized VMDK (VMware's "Virtual Disk Format 5.0"), as used in OVF.

The file is a stream of 512-byte sectors:

    header        sparse extent header, descriptor
    grains        64 KiB each, zlib-compressed, in disk order, each preceded by a marker
    tables        one grain table per 32 MiB, after the last grain that it covers
    directory     grain directory, footer (the header with the directory's offset), end marker

A *grain* is a block of the disk, and its marker gives its sector on the disk and its compressed
size. A grain table gives the sector of each grain in the file, or 0 for a grain of zeros. The
directory does the same for the tables. The constants that end in `_AT` are sector numbers.

The caller supplies the content ID, which is the only identifier in the file.
"""

from __future__ import annotations

import struct
import zlib
from pathlib import Path
from typing import IO

from tools.formats.blocks import Disk, parallel_map
from tools.formats.errors import FormatError

SECTOR = 512
GRAIN = 1 << 16
_SECTORS_PER_GRAIN = GRAIN // SECTOR
_GRAINS_PER_TABLE = 512
_DESCRIPTOR_AT = 1
_DESCRIPTOR_SECTORS = 20
_FIRST_GRAIN_AT = 128
_LEVEL = 6
_FLAGS = 1 | 1 << 16 | 1 << 17
"""Header flags: valid newline detection test, compressed grains, markers."""
_DIRECTORY_AT_END = 0xFFFFFFFFFFFFFFFF
_TABLE_MARKER = 1
_DIRECTORY_MARKER = 2
_FOOTER_MARKER = 3
_HEADER = struct.Struct("<4sIIQQQQIQQQB4sH433x")

_DESCRIPTOR_TEMPLATE = """\
# Disk DescriptorFile
version=1
CID={cid:08x}
parentCID=ffffffff
createType="streamOptimized"

# Extent description
RW {sectors} SPARSE "{name}"

# The Disk Data Base
#DDB

ddb.adapterType = "lsilogic"
ddb.geometry.cylinders = "{cylinders}"
ddb.geometry.heads = "255"
ddb.geometry.sectors = "63"
ddb.longContentID = "{long_id}"
ddb.virtualHWVersion = "13"
"""


def write(disk: Disk, target: Path, content_id: bytes, jobs: int = 1) -> None:
    """Write `disk` to `target`. `content_id` must be 16 bytes long.

    Raises:
        FormatError: the disk size is not a multiple of the sector size.
    """
    if disk.size % SECTOR:
        raise FormatError(
            f"the disk size of {disk.size} bytes is not a multiple of the sector size"
        )
    sectors = disk.size // SECTOR
    with target.open("wb") as out:
        out.write(_header(sectors, _DIRECTORY_AT_END))
        out.write(
            _descriptor(sectors, target.name, content_id).ljust(_DESCRIPTOR_SECTORS * SECTOR, b"\0")
        )
        out.write(bytes((_FIRST_GRAIN_AT - _DESCRIPTOR_SECTORS - _DESCRIPTOR_AT) * SECTOR))
        directory = _write_grains(disk, out, jobs)
        table_count = -(-sectors // (_SECTORS_PER_GRAIN * _GRAINS_PER_TABLE))  # rounded up
        table_sectors = (directory.get(index, 0) for index in range(table_count))
        packed_directory = struct.pack(f"<{table_count}I", *table_sectors)
        directory_at = _write_metadata(out, _DIRECTORY_MARKER, _padded(packed_directory))
        _write_metadata(out, _FOOTER_MARKER, _header(sectors, directory_at))
        out.write(bytes(SECTOR))  # the end marker


def _write_grains(disk: Disk, out: IO[bytes], jobs: int) -> dict[int, int]:
    """Write the grains and grain tables. Return the sector of each table, by table index."""
    directory: dict[int, int] = {}
    table: dict[int, int] = {}
    table_index = 0
    for index, compressed in parallel_map(_deflate, disk.nonzero_blocks(GRAIN), jobs):
        if index // _GRAINS_PER_TABLE != table_index and table:
            directory[table_index] = _write_grain_table(out, table)
            table = {}
        table_index = index // _GRAINS_PER_TABLE
        table[index % _GRAINS_PER_TABLE] = out.tell() // SECTOR
        marker = struct.pack("<QI", index * _SECTORS_PER_GRAIN, len(compressed))
        out.write(_padded(marker + compressed))
    if table:
        directory[table_index] = _write_grain_table(out, table)
    return directory


def _deflate(item: tuple[int, bytes]) -> tuple[int, bytes]:
    index, block = item
    return index, zlib.compress(block, _LEVEL)


def _write_grain_table(out: IO[bytes], table: dict[int, int]) -> int:
    entries = (table.get(index, 0) for index in range(_GRAINS_PER_TABLE))
    return _write_metadata(out, _TABLE_MARKER, struct.pack(f"<{_GRAINS_PER_TABLE}I", *entries))


def _write_metadata(out: IO[bytes], kind: int, data: bytes) -> int:
    """Write a metadata marker followed by `data`. Return the sector at which `data` starts."""
    out.write(struct.pack("<QII", len(data) // SECTOR, 0, kind).ljust(SECTOR, b"\0"))
    at = out.tell() // SECTOR
    out.write(data)
    return at


def _header(sectors: int, directory_at: int) -> bytes:
    return _HEADER.pack(
        b"KDMV",
        3,  # version
        _FLAGS,
        -(-sectors // _SECTORS_PER_GRAIN) * _SECTORS_PER_GRAIN,  # capacity, in whole grains
        _SECTORS_PER_GRAIN,
        _DESCRIPTOR_AT,
        _DESCRIPTOR_SECTORS,
        _GRAINS_PER_TABLE,
        0,  # no redundant grain directory
        directory_at,
        _FIRST_GRAIN_AT,
        0,  # shut down cleanly
        b"\n \r\n",  # for the newline detection test
        1,  # deflate
    )


def _descriptor(sectors: int, name: str, content_id: bytes) -> bytes:
    # Clear the top bit, because the CIDs fffffffe and ffffffff are reserved.
    cid = int.from_bytes(content_id[:4], "big") & 0x7FFFFFFF
    return _DESCRIPTOR_TEMPLATE.format(
        cid=cid,
        sectors=sectors,
        name=name,
        cylinders=min(sectors // (255 * 63), 65535),
        long_id=content_id[:12].hex() + f"{cid:08x}",
    ).encode()


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % SECTOR)
