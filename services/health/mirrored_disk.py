"""A mirrored system disk that lacks a disk."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from services.lib.disk import mirrored_disk
from services.lib.machine.problems import Problem

KIND = "mirror-degraded"


def problems(root: Path, array: str, width: int, progress: str) -> Iterator[Problem]:
    """Yield a problem for each of the `width` disks that does not have all the data.

    `array` is the name of the md array, in which each disk has a numbered slot, its *role*.
    `progress` is a text such as ", 25% done", or "".
    """
    members = [member for member in mirrored_disk.member_states(array, root) if member.is_working]
    by_role = {member.role: member for member in members}
    names = mirrored_disk.disk_names(root)
    intact_disks = " and ".join(f"/dev/{member.disk}" for member in members if member.is_in_sync)
    for role in range(width):
        subject = f"disk {role + 1}"
        if (member := by_role.get(role)) is None:
            former_name = f", which was {names[role]}" if role in names else ""
            message = f"the mirrored system disk has lost {subject} of {width}{former_name}"
            hint = (
                f"keep {intact_disks}, attach a new disk, and run:"
                " sudo strakectl disk mirror DEVICE"
            )
            yield Problem(KIND, message, hint, "critical", subject)
        elif not member.is_in_sync:
            message = f"/dev/{member.disk} of the mirrored system disk is being rebuilt{progress}"
            hint = "leave the other disks attached, and watch it: cat /proc/mdstat"
            yield Problem(KIND, message, hint, "warning", subject)
