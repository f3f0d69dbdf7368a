"""A minimal ISO 9660 image for tests."""

from __future__ import annotations

import struct

_SECTOR = 2048


def iso(contents: bytes = b"", name: bytes = b"INSTALL.TAR;1") -> bytes:
    """Return an image whose one file has 32 KiB, and is listed in the directory's second sector.

    Sector 16 is the primary volume descriptor, 17 and 18 are the root directory, and the file
    begins at 19. The bytes "signed" follow it, and stand for the parts that must not be
    overwritten.
    """
    descriptor = b"\x01CD001".ljust(156, b"\0") + _record(b"\0", 17, 2 * _SECTOR)
    sectors = (descriptor, _record(b"\0", 17, 2 * _SECTOR), _record(name, 19, 16 * _SECTOR))
    metadata = b"".join(sector.ljust(_SECTOR, b"\0") for sector in sectors)
    return bytes(16 * _SECTOR) + metadata + contents.ljust(16 * _SECTOR, b"\0") + b"signed"


def _record(name: bytes, sector: int, size: int) -> bytes:
    """Return the directory record of a file or directory that begins at `sector`."""
    return struct.pack("<BxI4xI18xB", 33 + len(name), sector, size, len(name)) + name
