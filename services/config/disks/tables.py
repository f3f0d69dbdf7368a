"""What uses a device at boot: lines of fstab(5) and crypttab(5), and mount and swap units."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from services.config.disks.devices import Device
from services.lib.systemd import unit_file

FSTAB = "/etc/fstab"
CRYPTTAB = "/etc/crypttab"

_OPTIONS = "nofail,x-systemd.before=local-fs.target,x-systemd.device-timeout="
"""Services start after the disk is mounted, but a missing disk only delays the boot."""
_LATER = r"[\s,](_netdev|noauto)\b"
"""The options of a volume that is not unlocked before the local file systems are mounted."""
_CHECKED = ("ext2", "ext3", "ext4", "vfat")


@dataclass(frozen=True, slots=True)
class Entry:
    """A line of a table, or an enabled unit."""

    origin: str
    """FSTAB, CRYPTTAB or the name of a unit."""
    source: str
    target: str
    """The mount point, or the name of the unlocked volume."""
    line: str = ""

    def names(self, device: Device, resolve: Callable[[str], str]) -> bool:
        """Return whether the entry refers to a device. `resolve` follows symlinks."""
        tag, _, value = self.source.partition("=")
        tags = {
            "UUID": device.uuid,
            "LABEL": device.label,
            "PARTUUID": device.partition_uuid,
            "PARTLABEL": device.partition_label,
        }
        if tag in tags:
            return bool(tags[tag]) and tags[tag].lower() == value.strip("\"'").lower()
        return self.source.startswith("/") and resolve(self.source) in (device.path, device.node)


def table_entries(origin: str, text: str) -> Iterator[Entry]:
    """Yield the entries of FSTAB or CRYPTTAB."""
    for line in text.split("\n"):
        words = [_unescaped(word) for word in line.split()]
        if len(words) > 1 and not words[0].startswith("#"):
            if origin == FSTAB:
                source, target = words[:2]
            else:
                target, source = words[:2]
            yield Entry(origin, source, target, line)


def _unescaped(word: str) -> str:
    r"""Decode octal escapes, such as \040 for a space."""
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), word)


def unit_entry(name: str, text: str) -> Entry:
    """Return the entry of a mount or swap unit."""
    values = {entry.key: entry.value for entry in unit_file.entries(text)}
    return Entry(name, values.get("What", ""), values.get("Where", "swap"))


def with_mount(text: str, device: Device, path: str, crypttab: str) -> str:
    """Return an fstab with a further line that mounts a file system.

    A volume that is unlocked at boot is named by its mapping. The mount can then wait for a slow
    unlock, and still fails as soon as the unlock does.
    """
    is_unlocked_at_boot = any(
        device.path == f"/dev/mapper/{entry.target}" and not re.search(_LATER, entry.line)
        for entry in table_entries(CRYPTTAB, crypttab)
    )
    source, wait = (device.path, "5min") if is_unlocked_at_boot else (f"UUID={device.uuid}", "30s")
    where = path.replace(" ", r"\040")
    fsck_pass = 2 if device.content in _CHECKED else 0
    line = f"{source} {where} {device.content} {_OPTIONS}{wait} 0 {fsck_pass}\n"
    if text and not text.endswith("\n"):
        text += "\n"
    return text + line


def without(text: str, entries: Iterable[Entry]) -> str:
    """Return a table without the lines of some entries. All other text stays as it is."""
    lines = {entry.line for entry in entries}
    return "\n".join(line for line in text.split("\n") if line not in lines)
