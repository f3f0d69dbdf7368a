"""What the host's file systems can do, and where they are mounted."""

from __future__ import annotations

import os
import struct
from pathlib import Path

from services.lib import proc

_WITHOUT_ID_MAPPING = frozenset({"overlayfs", "nfs", "cifs", "smb2", "fuse", "fuseblk", "v9fs"})
_WITHOUT_STABLE_INODES = frozenset(
    {"overlayfs", "cifs", "smb2", "fuse", "fuseblk", "v9fs", "msdos", "exfat"}
)
_AT_FDCWD = -100
_STATX_BTIME = 0x800
_STATX = struct.Struct("=I76xqI164x")
"""The fields `stx_mask` and `stx_btime` of statx(2)."""


def can_map_ids(path: str) -> bool:
    """Return whether a path can be the source of an ID-mapped mount."""
    return _kind(path) not in _WITHOUT_ID_MAPPING


def is_in_memory(path: str) -> bool:
    return _kind(path) in ("tmpfs", "ramfs")


def mount_point_of(path: Path) -> Path:
    """Return where the file system of a path begins. The path has no links, and need not exist."""
    return next(
        above for above in (path, *path.parents) if above.is_dir() and os.path.ismount(above)
    )


def fingerprint(path: Path) -> str:
    """Return what identifies a file through renames and reboots, or else an empty string.

    An inode's number is used again, and files that are created together have one birth time.
    """
    if not (birth_time := _birth_time(path)):
        return ""
    inode = 0 if _kind(str(path)) in _WITHOUT_STABLE_INODES else path.stat().st_ino
    return f"{birth_time} {inode}"


def _birth_time(path: Path) -> int:
    """Return when a file was created, in nanoseconds, or 0 if its file system does not say."""
    import ctypes  # It is slow to load.

    status = ctypes.create_string_buffer(_STATX.size)
    if ctypes.CDLL(None).statx(_AT_FDCWD, bytes(path), 0, _STATX_BTIME, status):
        return 0
    mask, seconds, nanoseconds = _STATX.unpack(status.raw)
    return int(seconds * 10**9 + nanoseconds) if mask & _STATX_BTIME else 0


def _kind(path: str) -> str:
    return proc.run(["stat", "--file-system", "--format=%T", path]).text.strip()
