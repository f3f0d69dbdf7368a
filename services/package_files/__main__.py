"""Provide the packages' files. A boot runs this before systemd, and again after the local disks."""

from __future__ import annotations

import json
import os
import sys
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path

from services.package_files import var
from services.package_files.leftovers import Cleanup
from services.package_files.mounts import Mounts
from services.package_files.record import DIRECTORY, Shipped, entries_from, note

_IMAGE = Path("/usr/share/factory")
_LIST = Path("/usr/lib/strake/package-files.json")
"""The build's list: `entries` describes each path, and `following` names the directories, such as
/var/opt/acme, or single files, that `Mounts.provide` gets."""
_STATE = Path("/var/lib/strake/packages")
_ASIDE = _STATE / "removed"
_LAST_ETC = Path("/var/lib/strake/etc/base.tar")
"""The /etc of the release that was merged last. Its members have that image's timestamp."""
_PLACES = tuple(Path("/var", name) for name in ("local", "opt", "srv", "www"))
_PREFIXES = tuple(f"{place}/" for place in _PLACES)


def main() -> int:
    """Return the exit status. A failure in one directory does not keep the others from the boot."""
    failures: list[OSError] = []

    @contextmanager
    def noting_failure() -> Iterator[None]:
        try:
            yield
        except OSError as error:
            failures.append(error)
            note(f"cannot provide all files: {error}")

    package_list = json.loads(_LIST.read_bytes()) if _LIST.exists() else {}
    entries = entries_from(package_list.get("entries", {}))
    shipped = Shipped.load(_STATE / "shipped.json")
    mounts = Mounts()
    shipped.paths.update(entries)
    shipped.times.update(_last_image_times())
    with noting_failure():
        _STATE.mkdir(mode=0o700, parents=True, exist_ok=True)
    # The owner may have mounted a disk on a package's directory. That gets a cleanup of its own.
    disks = [path for path in mounts.others if str(path) in shipped.paths]
    for top in (*_PLACES, *disks):
        if not _is_stored(top, mounts):
            continue
        key = f"disk on {top}" if top.is_mount() else str(top)
        entries_below = {
            path: entry for path, entry in entries.items() if path.startswith(f"{top}/")
        }
        before = shipped.cleaned.get(key)
        with noting_failure():
            Cleanup(_IMAGE, entries_below, before, shipped, _ASIDE, mounts.is_overlay).run(top)
            shipped.cleaned[key] = entries_below
    # A directory that exists on STATE keeps its own owner and mode, even in an overlay.
    without_overlay = {
        path: entry
        for path, entry in entries.items()
        if entry.kind == DIRECTORY or not path.startswith(_PREFIXES)
    }
    with noting_failure():
        var.follow(without_overlay, shipped, _ASIDE)
    shipped.own = set(filter(os.path.lexists, shipped.own))
    with noting_failure():
        shipped.save(_STATE / "shipped.json")
    for path in package_list.get("following", ()):
        with noting_failure():
            mounts.provide(_IMAGE, Path(path))
    return 1 if failures else 0


def _last_image_times() -> list[int]:
    """Return the timestamp of the last image in nanoseconds, or nothing if that is unknown."""
    if not _LAST_ETC.exists():
        return []
    with tarfile.open(_LAST_ETC) as archive:
        return [int(member.mtime) * 10**9 for member in islice(archive, 1)]


def _is_stored(path: Path, mounts: Mounts) -> bool:
    """Return whether a path is a directory in one of the places, and not in an overlay."""
    is_in_a_place = any(map(path.is_relative_to, _PLACES))
    return is_in_a_place and path.is_dir() and not mounts.is_overlay(path)


if __name__ == "__main__":
    sys.exit(main())
