"""Divides the used space of the file system that holds /var among its users."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from services.lib import proc

KINDS = {
    "volumes": ("lib/containers/storage/volumes",),
    "containers": ("lib/containers",),
    "docker": ("lib/docker", "lib/containerd"),
    "journal": ("log/journal",),
    "releases": ("lib/strake/update",),
    "extensions": ("lib/strake/extensions", "lib/extensions"),
    "etcd": ("lib/etcd",),
    "homes": ("home", "roothome"),
}
"""Directories below /var. One that is inside another comes before it."""

_MAX_OTHERS = 5
_MIN_OTHER_BYTES = 1 << 20
_MAX_DIRECTORIES = 2000


def capacity(var: Path) -> dict[str, int]:
    """Return the used and available bytes and inodes, as df counts them."""
    stats = os.statvfs(var)
    return {
        "used": (stats.f_blocks - stats.f_bfree) * stats.f_frsize,
        "available": stats.f_bavail * stats.f_frsize,
        "inodes_used": stats.f_files - stats.f_ffree,
        "inodes_available": stats.f_ffree,
    }


def measure(var: Path) -> list[dict[str, Any]]:
    """Return the KINDS and the largest other directories, largest first.

    A file counts once, even with hard links. Other disks that are mounted below `var` do not count.
    """
    kind_by_path = {var / path: kind for kind, paths in KINDS.items() for path in paths}
    others = [path for path in (*var.glob("lib/*"), *var.glob("*")) if path not in kind_by_path]
    device = var.stat().st_dev
    paths = [path for path in (*kind_by_path, *others) if _is_directory_on(path, device)]
    # du skips what an earlier argument has covered. It fails if a file vanishes meanwhile.
    argv = ["du", "--summarize", "--one-file-system", "--block-size=1", "--null", "--"]
    output = proc.run([*argv, *paths[:_MAX_DIRECTORIES]], check=False).stdout
    rows: dict[object, dict[str, Any]] = {}
    for line in output.split(b"\0")[:-1]:
        size, _, name = line.partition(b"\t")
        kind = kind_by_path.get(Path(os.fsdecode(name)))
        empty_row = {"kind": kind, "path": name.decode(errors="replace"), "bytes": 0}
        # The directories of one kind share a row. Any other directory has its own.
        rows.setdefault(kind or name, empty_row)["bytes"] += int(size)
    ranked = sorted(rows.values(), key=lambda row: -row["bytes"])
    large_others = [row for row in ranked if not row["kind"] and row["bytes"] >= _MIN_OTHER_BYTES]
    return [row for row in ranked if row["kind"] or row in large_others[:_MAX_OTHERS]]


def _is_directory_on(path: Path, device: int) -> bool:
    try:
        return not path.is_symlink() and path.is_dir() and path.stat().st_dev == device
    except OSError:  # A network file system may be unreachable.
        return False
