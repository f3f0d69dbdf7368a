"""The block devices that lsblk reports, and which of them belong to the system disk."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

Row = Mapping[str, Any]

COLUMNS = "PATH,KNAME,TYPE,SIZE,RO,MODEL,SERIAL,WWN,DISK-SEQ,FSUSED,FSAVAIL,MOUNTPOINTS"
CONTENT_COLUMNS = "PTUUID,PARTUUID,PARTLABEL,FSTYPE,LABEL,UUID"
"""The columns that describe what is stored on a device.

lsblk takes them from udev's record, which can be out of date. A caller that runs as root therefore
reads them again from the disks, and merges the result with `updated`.
"""
LUKS = "crypto_LUKS"

_SYSTEM_MOUNTS = frozenset(("/", "/usr", "/state", "/etc", "/var", "/boot", "/oem"))


@dataclass(frozen=True, slots=True)
class Device:
    """A disk, a partition or a mapping, with the devices that are built on it."""

    path: str
    node: str
    """The kernel's name for it, such as /dev/dm-2 for /dev/mapper/data."""
    type: str
    size: int
    read_only: bool = False
    model: str = ""
    serial: str = ""
    wwn: str = ""
    sequence: str = ""
    """The kernel's number for this attachment of the disk."""
    table_uuid: str = ""
    partition_uuid: str = ""
    partition_label: str = ""
    content: str = ""
    """The type of its file system or other signature, as blkid names it."""
    label: str = ""
    uuid: str = ""
    used: int | None = None
    available: int | None = None
    mounts: tuple[str, ...] = ()
    system: bool = False
    """Whether it is the system disk, or is on that disk."""
    children: tuple[Device, ...] = ()

    def walk(self) -> Iterator[Device]:
        """Yield this device and everything on it, parents first."""
        yield self
        for child in self.children:
            yield from child.walk()

    @property
    def is_locked(self) -> bool:
        """Whether it is an encrypted volume that is not open."""
        return self.content == LUKS and not self.children

    @property
    def is_merged_image(self) -> bool:
        """Whether it is a read-only loop device without a mount point.

        That is how the image of a merged system extension appears.
        """
        return self.type == "loop" and self.read_only and not any(d.mounts for d in self.walk())

    @property
    def fingerprint(self) -> str:
        """A digest that changes when another disk gets this name, or the contents are replaced."""
        facts = [
            (d.path, d.size, d.serial, d.wwn, d.sequence, d.table_uuid, d.content, d.label, d.uuid)
            for d in self.walk()
        ]
        return hashlib.sha256(repr(facts).encode()).hexdigest()[:16]


def parse(rows: Iterable[Row], system_nodes: Iterable[str] = ()) -> list[Device]:
    """Return the disks in the output of `lsblk --json --bytes --tree`, except for empty ones.

    A disk is the system disk if any device on it is mounted at one of `_SYSTEM_MOUNTS`, or is among
    `system_nodes`, which are kernel names such as /dev/vda4. With multipath, the same disk appears
    under several names. So a disk with the system disk's World Wide Name (WWN) is marked too.
    """
    disks = [_device(row) for row in rows]
    nodes = set(system_nodes)
    system_disks = [
        disk
        for disk in disks
        if any(d.node in nodes or _SYSTEM_MOUNTS.intersection(d.mounts) for d in disk.walk())
    ]
    system_wwns = {disk.wwn for disk in system_disks if disk.wwn}

    def is_system(disk: Device) -> bool:
        return disk in system_disks or disk.wwn in system_wwns

    return [_as_system(disk) if is_system(disk) else disk for disk in disks if disk.size]


def updated(rows: Iterable[Row], columns: Mapping[str, Row]) -> list[Row]:
    """Return a tree of lsblk's rows in which some columns have new values.

    `columns` has the new values by kernel name, as in {"sdb1": {"fstype": "ext4"}}.
    """
    return [
        {
            **row,
            **columns.get(row["kname"], {}),
            "children": updated(row.get("children") or (), columns),
        }
        for row in rows
    ]


def walk(disks: Iterable[Device]) -> Iterator[Device]:
    """Yield all devices."""
    for disk in disks:
        yield from disk.walk()


def _prominence(path: str) -> tuple[bool, bool, int]:
    """Return a sort key for the mount points of one device, since only the first may be shown.

    /state comes first, because /var is only a directory of it. Paths in /mnt and /media come last,
    because they only repeat directories of /var. Otherwise, shorter paths come first.
    """
    return path != "/state", f"{path}/".startswith(("/mnt/", "/media/")), len(path)


def _as_system(device: Device) -> Device:
    return replace(device, system=True, children=tuple(map(_as_system, device.children)))


def _device(row: Row) -> Device:
    def text(column: str) -> str:
        return str(row.get(column) or "").strip()

    def number(column: str) -> int | None:
        return None if row.get(column) is None else int(row[column])

    return Device(
        path=text("path"),
        node=f"/dev/{text('kname')}",
        type=text("type"),
        size=number("size") or 0,
        read_only=bool(row.get("ro")),
        model=text("model"),
        serial=text("serial"),
        wwn=text("wwn"),
        sequence=text("disk-seq"),
        table_uuid=text("ptuuid"),
        partition_uuid=text("partuuid"),
        partition_label=text("partlabel"),
        content=text("fstype"),
        label=text("label"),
        uuid=text("uuid"),
        used=number("fsused"),
        available=number("fsavail"),
        mounts=tuple(sorted(filter(None, row.get("mountpoints") or ()), key=_prominence)),
        children=tuple(map(_device, row.get("children") or ())),
    )
