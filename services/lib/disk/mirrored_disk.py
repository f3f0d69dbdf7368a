"""What a machine with a mirrored system disk shows of it. See `services.update.mirrored_disk`.

The name of the md array is recorded as the name of an empty file, such as `DIRECTORY`/array/md127,
and that of the primary disk likewise. udev's rules can test for such a file, and a shell can list
it without starting a program.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import NamedTuple

DIRECTORY = Path("/run/strake/mirror")
REQUEST = Path("/state/mirror.request")
"""Asks preinit to turn STATE into an array. It holds the size of STATE in bytes."""
DISK_NAMES = Path("/var/lib/strake/mirror.json")
PROGRAM = "/usr/lib/strake/mirror"
LABEL = "MIRROR"
"""The label of a member's partition, in place of STATE."""
ROOT_COPIES = "root-copies"
"""The mapped device beneath dm-verity that reads the running slot from any disk."""

_ROOT = Path("/")


class MemberState(NamedTuple):
    """A member of a running array, with the kernel's names for it and for its disk.

    `disk` is empty if the disk is gone. `role` is the number of its slot in the array. It is None
    for a spare, or a member that has failed.
    """

    partition: str
    disk: str
    role: int | None
    flags: frozenset[str]

    @property
    def is_gone(self) -> bool:
        """Whether its disk has been removed."""
        return not self.disk

    @property
    def is_working(self) -> bool:
        """Whether it is in use or being rebuilt."""
        return not self.is_gone and "faulty" not in self.flags

    @property
    def is_in_sync(self) -> bool:
        """Whether it has all the data."""
        return self.is_working and "in_sync" in self.flags


def is_supported_by(command_line: str) -> bool:
    """Return whether the release with this kernel command line can boot from a mirror."""
    return "strake.mirror=1" in command_line.split()


def array(root: Path = _ROOT) -> str | None:
    """Return the kernel's name for the array, or None if the system disk is not mirrored."""
    return _name(root, "array")


def primary(root: Path = _ROOT) -> str | None:
    """Return the kernel's name for the disk that /boot and updates use."""
    return _name(root, "primary")


def set_array(name: str) -> None:
    """Name the array."""
    _set_name("array", name)


def set_primary(name: str) -> None:
    """Name the primary disk."""
    _set_name("primary", name)


def member_states(name: str, root: Path = _ROOT) -> list[MemberState]:
    """Return the members of an array."""
    states = []
    for member in sorted((root / "sys/block" / name / "md").glob("dev-*")):
        partition = member / "block"
        role = (member / "slot").read_text().strip()
        states.append(
            MemberState(
                member.name.removeprefix("dev-"),
                partition.resolve().parent.name if partition.exists() else "",
                int(role) if role.isdigit() else None,
                frozenset((member / "state").read_text().strip().split(",")),
            )
        )
    return states


def disk_names(root: Path = _ROOT) -> dict[int, str]:
    """Return the model and serial number of the disk that last had each role."""
    try:
        names = json.loads((root / DISK_NAMES.relative_to("/")).read_bytes())["disks"]
        return {int(role): str(name) for role, name in names.items()}
    except (OSError, ValueError, LookupError):
        return {}


def _name(root: Path, kind: str) -> str | None:
    try:
        return next(iter(os.listdir(root / DIRECTORY.relative_to("/") / kind)), None)
    except FileNotFoundError:
        return None


def _set_name(kind: str, name: str) -> None:
    directory = DIRECTORY / kind
    directory.mkdir(parents=True, exist_ok=True)
    if old := _name(_ROOT, kind):
        (directory / old).rename(directory / name)
    else:
        (directory / name).touch()
