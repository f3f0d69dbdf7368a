"""Validates further partitions on the system disk, and a separate /var.

A `tree` is an Ignition config as parsed JSON. STATE is the system disk's writable partition.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from services.config.apply.system_disk import STATE_LABELS, problems
from services.config.desired import BOOT_DISK, Disk, Luks, Raid
from services.config.ignition.report import Path, Report
from services.config.machine import STATE_NUMBER
from services.lib.systemd import unit_file

Object = Mapping[str, Any]

_VAR_FORMATS = ("ext4", "xfs", "btrfs")


def created_labels(tree: Object) -> set[str | None]:
    """Return the labels of the partitions that a config creates. STATE is not among them."""
    disks = tree.get("storage", {}).get("disks", ())
    partitions = (part for disk in disks for part in disk.get("partitions", ()))
    return {part.get("label") for part in partitions if part not in state_partitions(tree)}


def state_partitions(tree: Object) -> list[Object]:
    """Return the entries of `partitions` that stand for STATE on every machine."""
    disks = [d for d in tree.get("storage", {}).get("disks", ()) if d.get("device") == BOOT_DISK]
    return [p for d in disks for p in d.get("partitions", ()) if p.get("label") in STATE_LABELS]


def var_filesystems(tree: Object) -> list[Object]:
    """Return the entries of `storage.filesystems` for /var."""
    return [e for e in tree.get("storage", {}).get("filesystems", ()) if e.get("path") == "/var"]


def var_units(tree: Object) -> list[Object]:
    """Return the mount unit of a separate /var, which preinit mounts without it."""
    units = tree.get("systemd", {}).get("units", ()) if var_filesystems(tree) else ()
    return [unit for unit in units if unit.get("name") == "var.mount"]


def check_disk(disk: Disk, path: Path, report: Report) -> None:
    """Report what a config cannot do with the system disk."""
    for problem in problems(disk):
        report.error(path, f"{disk.device} is the system disk: {problem}")
    for index, part in enumerate(disk.partitions):
        if 0 < part.number <= STATE_NUMBER and part.label not in (None, *STATE_LABELS):
            text = f"the partitions get the next free numbers: 1 to {STATE_NUMBER} are the system's"
            report.warn((*path, "partitions", index, "number"), text)


def check_var(tree: Object, has_encrypted_state: bool, report: Report) -> None:
    """Report what keeps /var from being mounted before systemd starts."""
    entries = var_filesystems(tree)
    for entry in entries:
        path: Path = ("storage", "filesystems", tree["storage"]["filesystems"].index(entry))
        reasons = [*_var_problems(entry, tree)]
        if len(entries) > 1:
            reasons.append("the config has two file systems for it")
        if has_encrypted_state:
            reasons.append("it would stay unencrypted, unlike STATE")
        for problem in reasons:
            report.error((*path, "path"), f"/var cannot be separate: {problem}")
    for unit in var_units(tree):
        options = unit_file.settings(unit.get("contents", "")).get("Mount", {}).get("Options", "")
        if options != ",".join(entries[0].get("mountOptions", ())) or unit.get("dropins"):
            text = "var.mount is left out: /var is mounted with its file system's mount options"
            report.warn(("systemd", "units", tree["systemd"]["units"].index(unit)), text)


def _var_problems(entry: Object, tree: Object) -> Iterator[str]:
    storage = tree["storage"]
    mapped: list[str] = []
    for volume in storage.get("luks", ()):
        mapped += Luks.paths(volume.get("name", ""))
    for array in storage.get("raid", ()):
        mapped += Raid(array.get("name", ""), "", ()).paths
    device = entry.get("device", "")
    if device in mapped or device.startswith(("/dev/md", "/dev/mapper/")):
        yield "it is mounted before RAID, LVM and LUKS are set up; mount those below /var"
    if entry.get("format") not in _VAR_FORMATS:
        yield f"its format must be one of {', '.join(_VAR_FORMATS)}"
    options = ",".join(entry.get("mountOptions", ()))
    if "ro" in options.split(",") or len(options.split()) > 1:
        yield "its mount options cannot contain `ro` or spaces"
