"""Desugars `boot_device` into the `storage` entries that Butane generates for it.

The *origins* map the path of each generated entry to the setting in `boot_device` that it is from.
"""

from __future__ import annotations

from typing import Any

from services.config.ignition import merge, mirrored_disk
from services.config.ignition.report import Path, Report

Tree = dict[str, Any]
Entry = tuple[str, str, Tree]
"""A list in `storage`, the key that identifies its entries, and an entry."""

_PATH: Path = ("bootDevice",)
_FIXED = "the boot disk layout is fixed, and STATE grows automatically"


def desugar(tree: Tree, report: Report) -> dict[Path, Path]:
    """Move `bootDevice` of a tree into its `storage`. Return the origins of the new entries."""
    device = tree.pop("bootDevice", {})
    luks = device.get("luks", {})
    if device.get("layout", "x86_64") not in ("x86_64", "aarch64"):
        report.error(
            (*_PATH, "layout"), f"{_FIXED}: the layout of boot_device is x86_64 or aarch64"
        )
    origins: dict[Path, Path] = {}
    mirrors = device.get("mirror", {}).get("devices", [])
    if len(set(mirrors)) != len(mirrors):
        report.error((*_PATH, "mirror"), "the mirror names a device twice")
    elif mirrors:
        origins |= _add(tree, "mirror", _mirror_entries(mirrors))
    if luks.get("device") or luks.get("cex", {}).get("enabled"):
        report.error((*_PATH, "luks"), "device and cex in boot_device are only for s390x")
    if not (luks.get("tpm2") or luks.get("tang")):
        if luks and "tpm2" not in luks:
            report.error((*_PATH, "luks"), "boot_device encrypts nothing without `tpm2: true`")
        return origins
    root_device = mirrored_disk.ARRAY if mirrors else "/dev/disk/by-partlabel/root"
    return origins | _add(tree, "luks", _luks_entries(luks, root_device))


def _luks_entries(luks: Tree, device: str) -> list[Entry]:
    """Return the entries for an encrypted volume on `device`, and for its file system."""
    volume = {
        "clevis": {key: luks[key] for key in ("tang", "threshold", "tpm2") if key in luks},
        "device": device,
        **({"discard": luks["discard"]} if "discard" in luks else {}),
        "label": "luks-root",
        "name": "root",
        "wipeVolume": True,
    }
    filesystem = {
        "device": "/dev/mapper/root",
        "format": "xfs",
        "label": "root",
        "wipeFilesystem": True,
    }
    return [("luks", "name", volume), ("filesystems", "device", filesystem)]


def _mirror_entries(devices: list[str]) -> list[Entry]:
    """Return as much of Butane's entries as `ignition.mirrored_disk` needs."""
    labels = [f"root-{number}" for number in range(1, len(devices) + 1)]
    disks = [
        {"device": device, "partitions": [{"label": label}], "wipeTable": True}
        for device, label in zip(devices, labels, strict=True)
    ]
    members = [f"/dev/disk/by-partlabel/{label}" for label in labels]
    array = {"devices": members, "level": "raid1", "name": "md-root"}
    return [*(("disks", "device", disk) for disk in disks), ("raid", "name", array)]


def _add(tree: Tree, origin: str, generated: list[Entry]) -> dict[Path, Path]:
    origins: dict[Path, Path] = {}
    for kind, key, new in generated:
        entries = tree.setdefault("storage", {}).setdefault(kind, [])
        at = next((n for n, entry in enumerate(entries) if entry.get(key) == new[key]), None)
        if at is None:
            origins["storage", kind, len(entries)] = (*_PATH, origin)
            entries.append(new)
        else:  # the config's own entry adds to the generated one
            merged = merge.merge({"storage": {kind: [new]}}, {"storage": {kind: [entries[at]]}})
            entries[at] = merged["storage"][kind][0]
    return origins
