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

_DISC_SECTOR_BYTES = 2048
_FIRST_DESCRIPTOR = 16 * _DISC_SECTOR_BYTES
_MAX_DESCRIPTORS = 16
_PRIMARY_DESCRIPTOR = 1
_UDF = (b"NSR02", b"NSR03")

_BOOT_SECTOR_BYTES = 512
_FIRST_CLUSTER = 2
_SEARCHED_DIRECTORY_BYTES = 4096
_ENTRY_BYTES = 32
_UNUSED = 0
_DELETED = 0xE5
"""The first byte of a directory entry that names nothing."""
_VOLUME = 0x08
_LONG_NAME = 0x0F
"""Attributes of a directory entry. A part of a long name has the volume bit and three others."""


def read(device: FileIO) -> tuple[str, str] | None:
    """Return the filesystem type and the label, or None for any other filesystem.

    Raises:
        OSError: the device cannot be read.
    """
    boot_sector = os.pread(device.fileno(), _BOOT_SECTOR_BYTES, 0)
    has_boot_signature = boot_sector[510:] == b"\x55\xaa"
    is_fat12_or_16 = boot_sector[54:57] == b"FAT"
    is_fat32 = boot_sector[82:85] == b"FAT"
    if has_boot_signature and (is_fat12_or_16 or is_fat32):
        return "vfat", _fat(device, boot_sector)
    descriptor_bytes = _MAX_DESCRIPTORS * _DISC_SECTOR_BYTES
    return _disc(os.pread(device.fileno(), descriptor_bytes, _FIRST_DESCRIPTOR))


def _disc(descriptors: bytes) -> tuple[str, str] | None:
    """Probe ISO 9660 and UDF. A hybrid disc is mounted as UDF, but has its label in ISO 9660."""
    kind = ""
    label = ""
    for start in range(0, len(descriptors), _DISC_SECTOR_BYTES):
        descriptor = descriptors[start : start + _DISC_SECTOR_BYTES]
        descriptor_type = descriptor[0]
        standard = descriptor[1:6]
        if standard == b"CD001" and descriptor_type == _PRIMARY_DESCRIPTOR:
            kind = kind or "iso9660"
            label = descriptor[40:72].decode("latin-1").rstrip("\0 ")
        elif standard in _UDF:
            kind = "udf"
    return (kind, label) if kind else None


def _fat(device: FileIO, boot_sector: bytes) -> str:
    """Return the label in the root directory, or else the one in the boot sector."""

    def field(offset: int, size: int) -> int:
        return int.from_bytes(boot_sector[offset : offset + size], "little")

    bytes_per_sector = field(11, 2)
    reserved_sectors = field(14, 2)
    table_count = field(16, 1)
    sectors_per_table = field(22, 2)
    if sectors_per_table:  # FAT12 or FAT16: the root directory follows the tables
        root_sector = reserved_sectors + table_count * sectors_per_table
        label = boot_sector[43:54]
    else:  # FAT32: the root directory is a cluster chain, usually at the first cluster
        sectors_per_cluster = field(13, 1)
        sectors_per_table = field(36, 4)
        root_cluster = field(44, 4)
        data_sector = reserved_sectors + table_count * sectors_per_table
        root_sector = data_sector + (root_cluster - _FIRST_CLUSTER) * sectors_per_cluster
        label = boot_sector[71:82]
    entries = os.pread(device.fileno(), _SEARCHED_DIRECTORY_BYTES, root_sector * bytes_per_sector)
    for position in range(0, len(entries), _ENTRY_BYTES):
        entry = entries[position : position + _ENTRY_BYTES]
        if entry[0] in (_UNUSED, _DELETED):
            continue
        attributes = entry[11]
        if (attributes & _LONG_NAME) == _VOLUME:
            label = entry[:11]
            break
    return label.decode("latin-1").rstrip("\0 ")
