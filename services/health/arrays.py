"""Storage that has lost its redundancy: md arrays, Btrfs, LVM's RAID volumes and multipath.

sysfs tells every user about the first two. Only root can ask the device mapper about the others.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from services.health import mirrored_disk
from services.health.service_manager import TIMEOUT_S
from services.lib import proc
from services.lib.disk.mirrored_disk import ROOT_COPIES
from services.lib.disk.mirrored_disk import array as system_array
from services.lib.machine.problems import Problem, Severity

KIND = "array-degraded"


def collect_unprivileged(root: Path) -> Iterator[Problem]:
    """Yield the md arrays and Btrfs file systems that lack a disk."""
    system = system_array(root)
    # The array of the system disk comes first.
    for name in sorted(_names(root / "sys/block"), key=lambda name: name != system):
        md = root / "sys/block" / name / "md"
        if name == system:
            disk_count = int(_text(md / "raid_disks").split()[0])
            progress = _percentage(_text(md / "sync_completed"))
            yield from mirrored_disk.problems(root, name, disk_count, progress)
        elif name.startswith("md"):
            yield from _md_array(md, _device_path(root, name))
    for uuid in _names(root / "sys/fs/btrfs"):
        devices = root / "sys/fs/btrfs" / uuid / "devinfo"
        if any(_text(devices / number / "missing") == "1" for number in _names(devices)):
            label = _text(devices.parent / "label") or uuid
            hint = "replace it with `sudo btrfs replace start`; see: sudo btrfs filesystem show"
            message = f"the Btrfs file system {label} has lost a disk"
            yield Problem(KIND, message, hint, "critical", uuid)


def _md_array(md: Path, path: str) -> Iterator[Problem]:
    """Yield an array's problem, if any. The files in `md` are those of the kernel's md.rst."""
    states = {
        name.removeprefix("dev-"): _text(md / name / "state").split(",")
        for name in _names(md)
        if name.startswith("dev-")
    }
    failed = [f"/dev/{name}" for name, state in states.items() if "faulty" in state]
    details = f"sudo mdadm --detail {path}"
    members = ", ".join(f"/dev/{name}" for name in states)
    if_left_over = f"if you need none of the data on {members}, erase it; otherwise "
    array_state = _text(md / "array_state")
    missing = int(_text(md / "degraded") or 0)
    # A firmware RAID has a *container*, an md device that only groups the disks and is always
    # inactive. Its metadata_version is like `external:imsm`. The arrays in a container have one
    # like `external:/md127/0` or `external:-md127/0`.
    is_container = re.match(r"external:[^/-]", _text(md / "metadata_version"))
    has_not_started = array_state == "inactive" and states and not is_container
    if array_state == "broken" or has_not_started:
        message = f"the RAID array {path} is not running: it lacks disks"
        hint = f"{if_left_over if has_not_started else ''}attach its disks, and see: {details}"
        yield Problem(KIND, message, hint, "critical", path)
    elif missing:
        # An array is `read-auto` until its first write, so it may be left over on a reused disk.
        yield _degraded(
            md, path, missing, failed, if_left_over if array_state == "read-auto" else ""
        )
    elif failed:
        message = f"the RAID array {path} is complete, but {', '.join(failed)} failed"
        hint = f"remove it, and add a new spare: sudo mdadm {path} --remove failed"
        yield Problem(KIND, message, hint, "warning", path)


def _degraded(md: Path, path: str, missing: int, failed: list[str], if_unused: str) -> Problem:
    """Describe a degraded array. `if_unused` is advice if it has not been written to, or ""."""
    total = int(_text(md / "raid_disks").split()[0])
    message = f"the RAID array {path} is degraded: it has {total - missing} of {total} disks"
    if failed:
        message += f", and {', '.join(failed)} failed"
    hint = f"replace the disk: sudo mdadm {path} --remove failed --add NEW_DISK"
    if _text(md / "sync_action") == "recover":
        message += f"; it is being rebuilt{_percentage(_text(md / 'sync_completed'))}"
        return Problem(KIND, message, "wait, and watch it: cat /proc/mdstat", "warning", path)
    if if_unused and not failed:
        message += "; nothing has written to it since the boot"
        return Problem(KIND, message, if_unused + hint, "warning", path)
    return Problem(KIND, message, hint, "critical", path)


def _percentage(completed: str) -> str:
    """Return ", 25% done" for the progress "100 / 400", and "" for a word such as "delayed"."""
    done, _, total = completed.partition(" / ")
    return f", {100 * int(done) // int(total)}% done" if total.isdigit() and int(total) else ""


def _device_path(root: Path, name: str) -> str:
    """Return the name that the owner gave to an array, such as /dev/md/data for md127."""
    for link in _names(root / "dev/md"):
        if os.path.basename(os.path.realpath(root / "dev/md" / link)) == name:
            return f"/dev/md/{link}"
    return f"/dev/{name}"


def is_needed(root: Path) -> bool:
    """Return whether the device mapper has a mirror, a RAID volume or a multipath device."""
    for name in _names(root / "sys/block"):
        if name.startswith("dm-"):
            mapping = root / "sys/block" / name / "dm"
            mapped_name = _text(mapping / "name")
            # LVM names the legs of a RAID volume or a mirror like `vg-data_rimage_0`.
            is_image = "_rimage_" in mapped_name or "_mimage_" in mapped_name
            if is_image or _text(mapping / "uuid").startswith("mpath-"):
                return True
    return False


def collect(root: Path) -> Iterator[Problem]:
    """Yield the mapped devices that have lost a disk or a path."""
    return judge_mappings(proc.run(("dmsetup", "status", "--noflush"), timeout=TIMEOUT_S).text)


def judge_mappings(status: str) -> Iterator[Problem]:
    """Yield the problems in the output of `dmsetup status`.

    In `vg-data: 0 8192 raid raid1 2 AD 8192/8192 idle 0 0 -`, the field `AD` has a letter for each
    disk: `A` works, `a` is not yet in sync, and any other has failed. A mirror has such letters
    too, as in `vg-log: 0 8192 mirror 2 253:1 253:2 8/8 1 AD 1 core`. A multipath device lists each
    path with its state, such as `8:16 A` for one that works and `8:32 F` for one that has failed.
    """
    for line in status.splitlines():
        name, _, rest = line.partition(": ")
        # The first two words are the offset and the length. The padding is for short lines.
        _, _, target, *fields = *rest.split(), "", "", ""
        path = f"/dev/mapper/{name}"
        if target == "multipath" and "F" in fields:
            yield _lost_paths(path, fields)
        elif target in ("raid", "mirror") and name != ROOT_COPIES:
            # `ROOT_COPIES` is part of the mirrored system disk, which has a check of its own.
            # A mirror's fields are the number of disks, the disks, two more fields and the letters.
            # In `2 253:1 253:2 8/8 1 AD`, the letters therefore have the index 2 + 3.
            health = fields[2] if target == "raid" else fields[int(fields[0]) + 3]
            yield from _volume_problems(path, health)


def _volume_problems(path: str, health: str) -> Iterator[Problem]:
    hint = "see which, and repair it with `lvconvert --repair`: sudo lvs -a -o +devices"
    has_failed_disk = any(letter not in "Aa" for letter in health)
    if has_failed_disk:
        yield Problem(KIND, f"the volume {path} has lost a disk", hint, "critical", path)
    elif "A" in health and "a" in health:  # With only `a`, the volume is in its first sync.
        message = f"the volume {path} is being rebuilt"
        yield Problem(KIND, message, "wait, and watch it: sudo lvs", "warning", path)


def _lost_paths(path: str, fields: list[str]) -> Problem:
    lost = fields.count("F")
    total = lost + _working_paths(fields)
    message = f"the multipath device {path} has lost {lost} of its {total} paths"
    severity: Severity = "critical" if lost == total else "warning"
    return Problem(KIND, message, "see which: sudo multipath -ll", severity, path)


def _working_paths(fields: list[str]) -> int:
    return len(re.findall(r"\d+:\d+ A ", " ".join(fields)))


def _names(directory: Path) -> list[str]:
    try:
        return sorted(os.listdir(directory))
    except OSError:
        return []


def _text(path: Path) -> str:
    """Read a file of sysfs, which goes away with its device."""
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""
