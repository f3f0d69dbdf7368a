"""What is mounted, and what the owner has set up to be mounted or unlocked at every boot.

Each function reads the machine whose files are below `root`, and works without root's rights.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from services.lib.systemd import unit_file

FSTAB = "/etc/fstab"
CRYPTTAB = "/etc/crypttab"

_UNITS = "/etc/systemd/system"
_GENERATED = "/run/systemd/generator"
_ON_DEMAND = frozenset({"noauto", "x-systemd.automount", "comment=systemd.automount"})
_TAGS = ("UUID", "LABEL", "PARTUUID", "PARTLABEL")


class Mounted:
    """A line of proc_pid_mountinfo(5). `top` is the directory of the file system that it shows."""

    __slots__ = ("device", "is_read_only", "path", "source", "top", "type")

    def __init__(self, line: str) -> None:
        # Such as: 36 25 8:1 / /boot rw,relatime shared:1 - vfat /dev/sda1 rw
        fields, _, rest = line.partition(" - ")
        _, _, self.device, self.top, self.path, options, *_ = map(_decoded, fields.split(" "))
        self.type, self.source, *_ = map(_decoded, rest.split(" "))
        self.is_read_only = options.startswith("ro")

    def kernel_name(self, root: Path) -> str:
        """Return a name such as dm-1. The source may be a device node with another name."""
        return os.path.basename(os.path.realpath(f"{root}/sys/dev/block/{self.device}"))


class Configured(NamedTuple):
    """A mount point or the name of an encrypted volume, its device, and where that is set."""

    target: str
    source: str
    origin: str


def mounted(root: Path) -> list[Mounted]:
    """Return the mounts of this process's namespace."""
    return [Mounted(line) for line in _text(root, "/proc/self/mountinfo").split("\n") if line]


def configured(root: Path) -> list[Configured]:
    """Return the mounts of fstab and of the owner's enabled mount units."""
    entries = [*_fstab_mounts(root), *_unit_mounts(root)]
    paths = {mount.path for mount in mounted(root)} if entries else set()
    return [entry._replace(target=_canonical(root, entry.target, paths)) for entry in entries]


def _fstab_mounts(root: Path) -> Iterator[Configured]:
    for words in table(_text(root, FSTAB)):  # SOURCE TARGET [TYPE [OPTIONS ...]]
        source, target = words[:2]
        options = words[3].split(",") if len(words) > 3 else []
        if target.startswith("/") and _ON_DEMAND.isdisjoint(options):
            yield Configured(target, device_path(source), FSTAB)


def _unit_mounts(root: Path) -> Iterator[Configured]:
    for name in _enabled(root, _UNITS, ".mount"):
        values = {e.key: e.value for e in unit_file.entries(_text(root, f"{_UNITS}/{name}"))}
        if "Where" in values and not any(key.startswith("Condition") for key in values):
            yield Configured(values["Where"], device_path(values.get("What", "")), name)


def absent(root: Path) -> list[Configured]:
    """Return the configured mounts that are not mounted."""
    wanted = configured(root)
    paths = {mount.path for mount in mounted(root)} if wanted else set()
    return [entry for entry in wanted if entry.target not in paths]


def volumes(root: Path) -> list[Configured]:
    """Return the volumes that systemd unlocks at boot.

    Only root can read crypttab, so they are taken from the units that are generated from it.
    """
    units = (_text(root, f"{_GENERATED}/{name}") for name in _enabled(root, _GENERATED, ".service"))
    matches = (re.search(r"cryptsetup attach '(.*?)' '(.*?)'", text) for text in units if text)
    return [Configured(match[1], match[2], CRYPTTAB) for match in matches if match]


def table(text: str) -> Iterator[list[str]]:
    """Yield the fields of each line of an fstab(5) or a crypttab(5). There are at least two."""
    for line in text.removeprefix("\ufeff").split("\n"):
        words = line.split()
        if len(words) > 1 and not words[0].startswith("#"):
            yield list(map(_decoded, words))


def device_path(source: str) -> str:
    """Return the link that udev makes for a tag such as UUID=…, or any other source as it is."""
    tag, _, value = source.partition("=")
    if tag not in _TAGS:
        return source
    name = "".join(
        char if char.isalnum() or char in "#+-.:=@_" else f"\\x{ord(char):02x}"
        for char in value.strip("\"'")
    )
    return f"/dev/disk/by-{tag.lower()}/{name}"


def _enabled(root: Path, directory: str, suffix: str) -> list[str]:
    """Return the units that a target wants or requires."""
    names: set[str] = set()
    for entry in _names(f"{root}{directory}"):
        if entry.endswith((".target.wants", ".target.requires")):
            names.update(_names(f"{root}{directory}/{entry}"))
    return sorted(name for name in names if name.endswith(suffix))


def _canonical(root: Path, path: str, mount_points: set[str]) -> str:
    """Resolve symlinks, but do not look at a mount point: its server may not respond."""
    path = os.path.normpath(path)
    if path in mount_points:
        return path
    return os.path.realpath(f"{root}{path}").removeprefix(str(root).rstrip("/")) or "/"


def _names(directory: str) -> list[str]:
    try:
        return os.listdir(directory)
    except OSError:
        return []


def _text(root: Path, path: str) -> str:
    try:
        with open(f"{root}{path}", encoding="utf-8", errors="surrogateescape") as file:
            return file.read()
    except OSError:
        return ""


def _decoded(field: str) -> str:
    r"""Undo the octal escapes in a field, such as `\040` for a space."""
    if "\\" not in field:
        return field
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), field)
