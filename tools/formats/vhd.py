"""Writer for fixed VHDs (Microsoft's "Virtual Hard Disk Image Format Specification").

A fixed VHD is the raw disk followed by a footer. Azure requires the disk, without the footer, to be
a multiple of 1 MiB. It reads the size from the "current size" field, not from the geometry.
"""

from __future__ import annotations

import os
import struct
from pathlib import Path
from uuid import UUID

from tools.formats.errors import FormatError

MIB = 1 << 20
_EPOCH_2000 = 946684800
_FOOTER = struct.Struct(">8sIIQI4sI4sQQHBBII16sB427x")


def append_footer(path: Path, identifier: UUID, epoch: int) -> None:
    """Turn a raw disk into a fixed VHD. `epoch` is the creation time in Unix seconds.

    Raises:
        FormatError: the disk is empty, or its size is not a multiple of 1 MiB.
    """
    size = path.stat().st_size
    if size % MIB or not size:
        raise FormatError(
            f"the size of a VHD must be a positive multiple of 1 MiB, not {size} bytes"
        )
    with path.open("r+b") as out:
        out.seek(0, os.SEEK_END)
        out.write(footer(size, identifier, epoch))


def footer(size: int, identifier: UUID, epoch: int) -> bytes:
    """Return the 512-byte footer for a disk of `size` bytes."""
    cylinders, heads, sectors = geometry(size // 512)

    def pack(checksum: int) -> bytes:
        return _FOOTER.pack(
            b"conectix",
            2,  # features: the reserved bit is always set
            0x00010000,  # format version 1.0
            0xFFFFFFFFFFFFFFFF,  # no dynamic header
            epoch - _EPOCH_2000,
            b"win ",  # creator application; Azure and Hyper-V check neither it nor the host OS
            0x000A0000,  # creator version 10.0
            b"Wi2k",  # creator host OS
            size,  # original size
            size,  # current size
            cylinders,
            heads,
            sectors,
            2,  # disk type: fixed
            checksum,
            identifier.bytes,
            0,  # no saved state
        )

    byte_sum = sum(pack(checksum=0))
    return pack(checksum=~byte_sum & 0xFFFFFFFF)


def geometry(total: int) -> tuple[int, int, int]:
    """Return the CHS geometry of `total` sectors, as in the appendix of the specification."""
    total = min(total, 65535 * 16 * 255)
    if total >= 65535 * 16 * 63:
        return total // 255 // 16, 16, 255
    sectors = 17
    tracks = total // sectors
    heads = max((tracks + 1023) // 1024, 4)
    if tracks >= heads * 1024 or heads > 16:
        sectors = 31
        heads = 16
        tracks = total // sectors
    if tracks >= heads * 1024:
        sectors = 63
        heads = 16
        tracks = total // sectors
    return tracks // heads, heads, sectors
