"""Validates the entries of `storage.raid`, and converts them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from services.config.desired import Raid
from services.config.ignition.report import Report

Object = Mapping[str, Any]

_LEVELS = {
    "linear": "linear", "stripe": "raid0", "mirror": "raid1",
    **{name: f"raid{n}" for n in (0, 1, 4, 5, 6, 10) for name in (str(n), f"raid{n}")},
}  # fmt: skip
"""Maps Ignition's names of the RAID levels to those that mdadm reports."""
_NAME = re.compile(r"(?:/dev/md/)?([A-Za-z0-9_][\w.-]{0,27})", re.ASCII)
"""The superblock has 32 bytes for the name, with the prefix `any:`."""


def check(tree: Object, report: Report) -> None:
    """Report the errors in the arrays of a config."""
    for index, entry in enumerate(tree.get("storage", {}).get("raid", ())):
        path = ("storage", "raid", index)
        level = _LEVELS.get(entry.get("level", ""))
        devices = entry.get("devices", ())
        spares = entry.get("spares", 0)
        if not _NAME.fullmatch(entry.get("name", "")):
            report.error((*path, "name"), "an array's name has up to 28 letters, digits and _.-")
        if level is None:
            known = ", ".join(dict.fromkeys(_LEVELS.values()))
            report.error((*path, "level"), f"the RAID level must be one of {known}")
        elif spares and level in ("linear", "raid0"):
            report.error((*path, "spares"), f"{level} has no redundancy, so it cannot have spares")
        if not 0 <= spares < len(devices):
            report.error((*path, "devices"), "a raid array needs a device that is not a spare")
        for number, device in enumerate(devices):
            if not device.startswith("/"):
                report.error((*path, "devices", number), f"{device} is not an absolute path")


def convert(entry: Object) -> Raid:
    """Convert a valid entry."""
    return Raid(
        entry["name"].removeprefix("/dev/md/"),
        _LEVELS[entry["level"]],
        tuple(entry["devices"]),
        entry.get("spares", 0),
        tuple(entry.get("options", ())),
    )
