"""Finds the paths of denied files. The kernel logs only a device, an inode and the last name."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from services.lib import proc
from services.lib.machine import mounts
from services.selinux.audit import Denial

_SEARCH_S = 10
_MAX_INODES = 50
_SKIPPED = ("*/containers/storage", "*/lib/docker", "*/lib/containerd")


def find(denials: Iterable[Denial], root: Path = Path("/")) -> dict[Denial, str]:
    """Search the disks for a few seconds. Files that are not found by then are left out."""
    found: dict[Denial, str] = {}
    denials = [denial for denial in denials if denial.inode]
    for device, top in _disks(root).items():
        wanted = [denial for denial in denials if denial.device == device][-_MAX_INODES:]
        for inode, path in _search(f"{root}{top}", {denial.inode for denial in wanted}):
            name = "/" + os.path.relpath(path, root)
            # /state/var is mounted on /var, which is the name that the owner knows.
            shown = name.removeprefix("/state") if "/state/var/" in name else name
            found |= {denial: shown for denial in wanted if _is_about(denial, inode, name)}
    return found


def _is_about(denial: Denial, inode: int, path: str) -> bool:
    # The name is compared too, because another file may have got the inode since.
    return denial.inode == inode and os.path.basename(denial.name) == os.path.basename(path)


def _disks(root: Path) -> dict[str, str]:
    """Return the mount point of each writable disk, by its kernel name. The first mount wins."""
    return {
        mount.kernel_name(root): mount.path
        for mount in reversed(mounts.mounted(root))
        if mount.source.startswith("/dev/") and mount.top == "/" and not mount.is_read_only
    }


def _search(top: str, inodes: set[int]) -> list[tuple[int, str]]:
    if not inodes:
        return []
    skipped = [word for pattern in _SKIPPED for word in ("-path", pattern, "-prune", "-o")]
    # This gives `-inum 1 -o -inum 2`, without the first `-o`.
    tests = [word for inode in inodes for word in ("-o", "-inum", str(inode))][1:]
    # find's own output would still be in its buffer when the time is up.
    show = ["-exec", "stat", r"--printf=%i %n\0", "{}", ";"]
    search = ["find", top, "-xdev", *skipped, "(", *tests, ")", *show]
    output = proc.run(["timeout", str(_SEARCH_S), *search], check=False).stdout
    rows = (os.fsdecode(row).partition(" ") for row in output.split(b"\0")[:-1])
    return [(int(inode), path) for inode, _, path in rows]
