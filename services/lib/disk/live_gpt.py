"""Change a partition's UUID on a disk that is in use, safely across power cuts.

A disk has two copies of its GUID partition table. The backup copy is written and synced first, and
then the primary copy. One copy is therefore valid at every moment, and the firmware and the kernel
use that copy. A copy that an earlier power cut damaged is repaired before the other is changed.
"""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path
from uuid import UUID

from services.lib.disk.gpt import SECTOR, GptError, Partition, TableCopy


class PartitionTable:
    """The partition table of a disk. Opening it repairs a damaged copy.

    The disk is opened for writing only when there is something to write, because udev probes all
    partitions again whenever a writable handle is closed.

    Raises:
        GptError: neither copy is valid.
    """

    def __init__(self, disk: Path) -> None:
        self._disk = disk
        with disk.open("rb", buffering=0) as file:
            size = sector_size(disk)
            self._last_sector = file.seek(0, os.SEEK_END) // size - 1
            primary, backup = (_read(file.fileno(), at, size) for at in (1, self._last_sector))
        table = primary or backup
        if table is None:
            raise GptError("the disk has no valid GUID partition table")
        self._table = table
        if primary is None or backup is None:
            with disk.open("r+b", buffering=0) as file:
                self._write(file.fileno(), backup=backup is None)

    @property
    def partitions(self) -> dict[int, Partition]:
        """The partitions by number."""
        return self._table.partitions

    def set_uuid(self, number: int, uuid: UUID) -> None:
        """Change the UUID of a partition, and return when both copies are on disk."""
        self._table = self._table.with_uuid(number, uuid)
        with self._disk.open("r+b", buffering=0) as file:
            self._write(file.fileno(), backup=True)
            self._write(file.fileno(), backup=False)

    def _write(self, disk: int, *, backup: bool) -> None:
        size = self._table.sector_size
        if backup:
            data = self._table.as_backup(self._last_sector)
            os.pwrite(disk, data, (self._last_sector + 1) * size - len(data))
        else:
            os.pwrite(disk, self._table.as_primary(self._last_sector), size)
        os.fsync(disk)


def sector_size(disk: Path) -> int:
    """Return the size of a block device's logical sectors, or that of an image's."""
    if not disk.is_block_device():
        return SECTOR
    number = disk.stat().st_rdev
    queue = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/queue")
    return int((queue / "logical_block_size").read_text())


def _read(disk: int, sector: int, size: int) -> TableCopy | None:
    try:
        return TableCopy.read(partial(os.pread, disk), sector, size)
    except GptError:
        return None
