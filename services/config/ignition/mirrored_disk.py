"""Recognizes and validates a mirrored system disk.

Ignition has no key for it. Butane turns `boot_device.mirror` into the partitions of Fedora CoreOS
on each disk, and the array `md-root` on those that are labelled `root-1`, `root-2` and so on. Those
entries stand for a mirror with this system's own partitions.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from services.config.desired import BOOT_DISK
from services.config.ignition.report import Path, Report

Object = Mapping[str, Any]

ARRAY = "/dev/md/md-root"
_PARTITION = re.compile(r"(bios|boot|esp|prep|reserved|root)-\d+")
_ROOT = re.compile(r"/dev/disk/by-partlabel/(root-\d+)")
_FILESYSTEM = re.compile(r"/dev/md/md-(boot|root)|/dev/disk/by-partlabel/esp-\d+")
_NO_PARTITIONS = "STATE fills a mirrored system disk: remove these partitions, and use /var"


def devices(tree: Object) -> tuple[str, ...]:
    """Return the disks of the mirror, if the config has one."""
    return tuple(disk["device"] for disk in _disks(tree))


def entries(tree: Object) -> list[Object]:
    """Return the entries of `storage` that stand for the mirror."""
    if not (disks := _disks(tree)):
        return []
    storage = tree["storage"]
    return [
        *disks,
        *(array for array in storage["raid"] if array.get("name") in ("md-boot", "md-root")),
        *(e for e in storage.get("filesystems", ()) if _FILESYSTEM.fullmatch(e.get("device", ""))),
    ]


def check(tree: Object, is_supported: bool, report: Report) -> None:
    """Report what keeps a machine from mirroring its system disk as the config says."""
    if not (disks := _disks(tree)):
        return
    storage = tree["storage"]
    array = _array(tree)
    place: Path = ("storage", "raid", storage["raid"].index(array))
    if not is_supported:
        report.error(place, "a mirrored system disk needs an image with Debian's kernel")
    if len(disks) < 2:
        report.error(place, "a mirror needs at least two different devices")
    if array.get("level") not in ("raid1", "1", "mirror") or array.get("spares"):
        report.error(place, "the system disk can only be a RAID 1 without spares")
    _check_partitions(storage, disks, report)
    _check_other_uses(tree, report)


def _check_partitions(storage: Object, disks: list[Object], report: Report) -> None:
    """Refuse extra partitions on a disk of the mirror, and any other entry for the system disk."""
    for index, disk in enumerate(storage["disks"]):
        if disk in disks:
            adds_partitions = not all(map(_is_generated, disk.get("partitions", ())))
        else:
            adds_partitions = disk.get("device") == BOOT_DISK
        if adds_partitions:
            report.error(("storage", "disks", index), _NO_PARTITIONS)


def _check_other_uses(tree: Object, report: Report) -> None:
    own = entries(tree)
    for kind in ("filesystems", "luks", "raid"):
        for index, entry in enumerate(tree["storage"].get(kind, ())):
            if entry in own:
                continue
            named = {entry.get("device"), *entry.get("devices", ())}.intersection(devices(tree))
            for device in named:
                report.error(("storage", kind, index), f"{device} is a disk of the mirror")


def _is_generated(partition: Object) -> bool:
    """Return whether Butane makes this partition for a mirror, and the root is not resized."""
    label = partition.get("label") or ""
    is_resized = label.startswith("root-") and (
        partition.get("sizeMiB") or partition.get("startMiB")
    )
    return bool(_PARTITION.fullmatch(label)) and not is_resized


def _array(tree: Object) -> Object:
    arrays = tree.get("storage", {}).get("raid", ())
    return next((array for array in arrays if array.get("name") == "md-root"), {})


def _disks(tree: Object) -> list[Object]:
    matches = [_ROOT.fullmatch(device) for device in _array(tree).get("devices", ())]
    labels = {match[1] for match in matches if match}
    return [
        disk
        for disk in tree.get("storage", {}).get("disks", ())
        if "device" in disk and any(p.get("label") in labels for p in disk.get("partitions", ()))
    ]
