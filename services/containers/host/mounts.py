"""What the host's file systems can do, and where they are mounted."""

from __future__ import annotations

import os
import re
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from services.lib import proc

_WITHOUT_ID_MAPPING = frozenset({"overlayfs", "nfs", "cifs", "smb2", "fuse", "fuseblk", "v9fs"})


class KernelMount(NamedTuple):
    device: str
    """The file system's device number, such as `8:1`."""
    root: PurePosixPath
    """The part of the file system that is mounted: `/` for all, or a bind mount's source."""
    point: PurePosixPath
    is_writable: bool


def can_map_ids(path: str) -> bool:
    """Return whether a path can be the source of an ID-mapped mount."""
    return _kind(path) not in _WITHOUT_ID_MAPPING


def mount_points() -> list[PurePosixPath]:
    return [mount.point for mount in of_process(Path("/proc/self"))]


def mount_point_of(path: Path) -> Path:
    """Return the mount point of the file system that contains a path.

    The path must have no symbolic links. It need not exist.
    """
    points = set(map(Path, mount_points()))
    return next((above for above in (path, *path.parents) if above in points), Path("/"))


def of_process(process: Path) -> list[KernelMount]:
    """Return the mounts that a process sees, given its directory in /proc."""

    def path(text: str) -> PurePosixPath:
        """Undo the kernel's octal escapes, such as that for a space in a path."""
        return PurePosixPath(re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), text))

    lines = (process / "mountinfo").read_bytes().split(b"\n")
    rows = (os.fsdecode(line).split(" ") for line in lines if line)
    return [
        KernelMount(device, path(root), path(point), is_writable=options.startswith("rw"))
        for _mount_id, _parent_id, device, root, point, options, *_ in rows
    ]


def _kind(path: str) -> str:
    return proc.run(["stat", "--file-system", "--format=%T", path]).text.strip()
