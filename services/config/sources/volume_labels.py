"""Which file system a device holds, and its label: ISO 9660, UDF and FAT.

These are what hypervisors make for their machines. FAT has its label twice: formatting programs
write it into the first sector, other systems only into the root directory, which therefore counts.
"""

from __future__ import annotations

import os
from io import FileIO

CONFIG_DRIVE = "config-2"
NO_CLOUD = "cidata"
OVF = ("ovf env", "ovfenv", "ovf-transport")
"""Labels of drives that are made for machines, in small letters."""

_SECTOR = 2048
_FIRST = 16 * _SECTOR
_DESCRIPTORS = 16
_UDF = (b"NSR02", b"NSR03")
_ENTRY = 32
_VOLUME, _LONG_NAME = 0x08, 0x0F
_DELETED = 0xE5


def read(device: FileIO) -> tuple[str, str] | None:
    """The kernel's name of the file system and the label; None for all others.

    Raises:
        OSError: nothing can be read.
    """
    start = os.pread(device.fileno(), 512, 0)
    if start[510:] == b"\x55\xaa" and (start[54:57] == b"FAT" or start[82:85] == b"FAT"):
        return "vfat", _fat(device, start)
    return _disc(os.pread(device.fileno(), _DESCRIPTORS * _SECTOR, _FIRST))


def _disc(descriptors: bytes) -> tuple[str, str] | None:
    """A disc may be both; then all files are in UDF, and ISO 9660 has at least the label."""
    label = kind = ""
    for start in range(0, len(descriptors), _SECTOR):
        name = descriptors[start + 1 : start + 6]
        if name == b"CD001" and descriptors[start] == 1:
            kind = kind or "iso9660"
            label = descriptors[start + 40 : start + 72].decode("latin-1").rstrip("\0 ")
        elif name in _UDF:
            kind = "udf"
    return (kind, label) if kind else None


def _fat(device: FileIO, start: bytes) -> str:
    def number(offset: int, size: int) -> int:
        return int.from_bytes(start[offset : offset + size], "little")

    sector, reserved, tables = number(11, 2), number(14, 2), number(16, 1)
    if size := number(22, 2):
        root, label = reserved + tables * size, start[43:54]
    else:  # FAT32: the root directory is a chain of clusters, mostly the first
        cluster = (number(44, 4) - 2) * number(13, 1)
        root, label = reserved + tables * number(36, 4) + cluster, start[71:82]
    entries = os.pread(device.fileno(), 8 * 512, root * sector)
    for place in range(0, len(entries), _ENTRY):
        entry = entries[place : place + _ENTRY]
        if entry[0] not in (0, _DELETED) and entry[11] & _LONG_NAME == _VOLUME:
            label = entry[:11]
            break
    return label.decode("latin-1").rstrip("\0 ")
