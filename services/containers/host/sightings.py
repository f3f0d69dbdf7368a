"""Remember each directory that a container has started with, to notice when it is lost.

An empty directory alone says nothing, because a service may empty its own queue. So a directory is
lost only if it is gone, if its disk is not mounted, or if a much smaller one has taken its place.
"""

from __future__ import annotations

import json
import os
import re
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from services.containers.host import mounts, paths
from services.lib import files

_MAX_FILES = 5000
_MAX_BYTES = 16 << 20
"""Enough to tell data from the seed files of a checkout. The count must not delay a start."""
_PLACEHOLDER = re.compile(r"\.git\w+|\.keep|\.htaccess|\.DS_Store|README(\.\w+)?")


class Sighting(NamedTuple):
    """What was at a path of the host when a container last started with it."""

    place: str
    target: str
    """The path without its symbolic links."""
    fingerprint: str
    mount_point: str
    may_have_files: bool
    """Whether it had files, or a container could write some."""
    is_volatile: bool
    """Whether it is a directory in memory, which no reboot keeps."""
    size: int
    """The bytes of a directory that is written to, as far as they were counted."""


def note(place: str, *, is_written: bool) -> None:
    """Remember what is at a path now. A full disk must not keep a container from starting."""
    path = _target(place)
    if not (path.is_dir() or path.is_file()):
        return
    earlier = find(place)
    size = _size(path)
    is_written = is_written or bool(earlier and earlier.size)
    sighting = Sighting(
        place,
        str(path),
        mounts.fingerprint(path),
        str(mounts.mount_point_of(path)),
        is_written or bool(earlier and earlier.may_have_files) or size > 0,
        path.is_dir() and _is_cleared_at_boot(path),
        size if is_written else 0,
    )
    if sighting != earlier:
        with suppress(OSError):
            save(sighting)


def save(sighting: Sighting) -> None:
    paths.make_directory(paths.SIGHTINGS)
    files.write(_file(sighting.place), json.dumps(sighting._asdict()).encode(), mode=0o600)


def find(place: str) -> Sighting | None:
    return _read(_file(place))


def forget(place: str) -> None:
    _file(place).unlink(missing_ok=True)


def renew_below(directory: Path) -> None:
    """Accept a directory that gear itself has replaced, and those in it."""
    for sighting in map(_read, list(paths.real(paths.SIGHTINGS).glob("*.json"))):
        if (
            sighting
            and _target(sighting.place).is_relative_to(directory)
            and not is_unmounted(sighting.place)
        ):
            note(sighting.place, is_written=False)


def is_volatile(place: str) -> bool:
    sighting = find(place)
    return bool(sighting and sighting.is_volatile)


def is_unmounted(place: str) -> bool:
    """Return whether a path leads below the mount point of its disk, which is not mounted."""
    sighting = find(place)
    if not sighting or sighting.is_volatile:
        return False
    path = _target(place)
    disk = Path(sighting.mount_point)
    return path.is_relative_to(disk) and mounts.mount_point_of(path) in disk.parents


def loss(place: str) -> str:
    """Say why a path no longer has what containers have used, or return an empty string."""
    sighting = find(place)
    if not sighting or sighting.is_volatile:
        return ""
    path = _target(place)
    if is_unmounted(place):
        return f"the disk of {place} is not mounted"
    if not sighting.may_have_files:
        return ""
    if not path.exists():
        return f"{place} is gone"
    is_same = (str(path), mounts.fingerprint(path)) == (sighting.target, sighting.fingerprint)
    if is_same or not path.is_dir():
        return ""
    if not (size := _size(path)):
        return f"{place} is now another, empty directory"
    return f"{place} is now another, much smaller directory" if size < sighting.size / 2 else ""


def _is_cleared_at_boot(path: Path) -> bool:
    """Where gear's own state is in memory, the directories beside it last as long as that does."""
    state = mounts.mount_point_of(_target(str(paths.STATE)))
    return path.stat().st_dev != state.stat().st_dev and mounts.is_in_memory(str(path))


def _size(path: Path) -> int:
    """Count bytes, without the files that only keep a directory in a repository."""
    if path.is_file():
        return path.stat().st_size
    below = (Path(parent, name) for parent, _, names in os.walk(path) for name in names)
    size = 0
    for number, file in enumerate(below):
        with suppress(OSError):
            if not _PLACEHOLDER.fullmatch(file.name):
                size += file.lstat().st_size
        if size >= _MAX_BYTES or number >= _MAX_FILES:
            return _MAX_BYTES
    return size


def _target(place: str) -> Path:
    return Path(os.path.realpath(paths.real(PurePosixPath(place))))


def _read(file: Path) -> Sighting | None:
    try:
        document = json.loads(file.read_bytes())
        return Sighting(*(document[name] for name in Sighting._fields))
    except (FileNotFoundError, ValueError, LookupError, TypeError):
        return None


def _file(place: str) -> Path:
    from hashlib import sha256  # It is slow to load, and many containers have no directory.

    return paths.real(paths.SIGHTINGS / f"{sha256(os.fsencode(place)).hexdigest()}.json")
