"""Detects the filesystem type and volume label of ISO 9660, UDF and FAT devices.

Hypervisors use these types for config drives. FAT stores its label twice: mkfs writes it to the
boot sector, but some systems update only the root directory, so the root directory takes
precedence.
"""

from __future__ import annotations

import os
from io import FileIO

CONFIG_DRIVE = "config-2"
NO_CLOUD = "cidata"
OVF = ("ovf env", "ovfenv", "ovf-transport")
"""The lowercase labels of drives that hold a config."""

_SECTOR = 2048
_FIRST = 16 * _SECTOR
_DESCRIPTORS = 16
_UDF = (b"NSR02", b"NSR03")
_ENTRY = 32
_VOLUME = 0x08
_LONG_NAME = 0x0F
_DELETED = 0xE5


def read(device: FileIO) -> tuple[str, str] | None:
    """Return the filesystem type and the label, or None for any other filesystem.

    Raises:
        OSError: the device cannot be read.
    """
    start = os.pread(device.fileno(), 512, 0)
    if start[510:] == b"\x55\xaa" and (start[54:57] == b"FAT" or start[82:85] == b"FAT"):
        return "vfat", _fat(device, start)
    return _disc(os.pread(device.fileno(), _DESCRIPTORS * _SECTOR, _FIRST))


def _disc(descriptors: bytes) -> tuple[str, str] | None:
    """Probe ISO 9660 and UDF. A hybrid disc is mounted as UDF, but has its label in ISO 9660."""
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
    def field(offset: int, size: int) -> int:
        return int.from_bytes(start[offset : offset + size], "little")

    sector = field(11, 2)
    reserved = field(14, 2)
    tables = field(16, 1)
    if size := field(22, 2):
        root = reserved + tables * size
        label = start[43:54]
    else:  # FAT32: the root directory is a cluster chain, usually at the first cluster
        cluster = (field(44, 4) - 2) * field(13, 1)
        root = reserved + tables * field(36, 4) + cluster
        label = start[71:82]
    entries = os.pread(device.fileno(), 8 * 512, root * sector)
    for position in range(0, len(entries), _ENTRY):
        entry = entries[position : position + _ENTRY]
        if entry[0] not in (0, _DELETED) and entry[11] & _LONG_NAME == _VOLUME:
            label = entry[:11]
            break
    return label.decode("latin-1").rstrip("\0 ")
