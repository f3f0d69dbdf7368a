"""Remember the mount point of each directory that a container has started with.

Below the mount point of a disk that is not mounted, a directory looks new or empty.

For example, a container has used /var/mnt/data/db, on a disk at /var/mnt/data. If that disk is
missing after a reboot, `is_unmounted` is true, and gear does not start the container without its
data.
"""

from __future__ import annotations

import hashlib
import json
import os
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Any

from services.containers.host import mounts, paths
from services.lib import files


def remember(place: str) -> None:
    """Store the mount point of the disk that has a path, and whether the path is a directory.

    An error in writing is ignored, because a full disk must not keep a container from starting.
    """
    path = _target(place)
    if not path.exists():
        return
    document = {
        "place": place,
        "mount_point": str(mounts.mount_point_of(path)),
        "is_directory": path.is_dir(),
    }
    if document != _read(place):
        with suppress(OSError):
            paths.make_directory(paths.DIRECTORIES)
            files.write(_file(place), json.dumps(document).encode(), mode=0o600)


def was_directory(place: str) -> bool:
    """Return whether a path was a directory when a container last started with it."""
    return bool(_read(place).get("is_directory"))


def is_unmounted(place: str) -> bool:
    """Return whether the disk that had a path when it was last used is not mounted now.

    For example, /var/mnt/data/db was stored with the mount point /var/mnt/data. If it now belongs
    to a mount further up, such as /var, the disk is missing. The result is False if a symbolic link
    now leads the path out of /var/mnt/data, and for a path that `remember` has never seen.
    """
    if not (mount_point := _read(place).get("mount_point")):
        return False
    path = _target(place)
    disk = Path(mount_point)
    return path.is_relative_to(disk) and mounts.mount_point_of(path) in disk.parents


def _target(place: str) -> Path:
    return Path(os.path.realpath(paths.real(PurePosixPath(place))))


def _read(place: str) -> dict[str, Any]:
    try:
        return _upgrade(dict(json.loads(_file(place).read_bytes())))
    except (FileNotFoundError, ValueError, TypeError):
        return {}


def _upgrade(document: dict[str, Any]) -> dict[str, Any]:
    """Add `is_directory`. Base 2027-01-03 stored `size` or `is_volatile` for a writable path."""
    return {"is_directory": bool(document.get("size") or document.get("is_volatile")), **document}


def _file(place: str) -> Path:
    return paths.real(paths.DIRECTORIES / f"{hashlib.sha256(os.fsencode(place)).hexdigest()}.json")
