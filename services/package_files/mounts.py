"""Make the image's files appear at their paths on the machine.

A directory gets an overlay mount over the image's directory if possible. Otherwise each entry is
provided by itself: a file of root as a symlink into the image, and any other file as a copy.
"""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path

from services.lib import proc
from services.package_files.leftovers import in_image, is_directory

_SOURCE = "packages"
"""The source name of our overlays, which tells them from all other mounts."""
_OPTIONS = "index=off,metacopy=off,redirect_dir=off"
_DEVICE_FIELD = 2
_PATH_FIELD = 4
_SOURCE_FIELD = -2
"""The fields of a line such as `61 25 0:40 / /var/opt/acme rw - overlay packages rw,index=off`."""


class Mounts:
    """The machine's mounts, as they were when this was created."""

    def __init__(self) -> None:
        rows = [line.split() for line in Path("/proc/self/mountinfo").read_bytes().splitlines()]
        overlays = [row for row in rows if row[_SOURCE_FIELD] == _SOURCE.encode()]
        self._own = {os.makedev(*map(int, row[_DEVICE_FIELD].split(b":"))) for row in overlays}
        self.others = sorted({_unescaped(row[_PATH_FIELD]) for row in rows if row not in overlays})

    def is_overlay(self, directory: Path) -> bool:
        """Return whether a directory is in one of the packages' overlays."""
        return directory.is_dir() and directory.stat().st_dev in self._own

    def provide(self, image: Path, path: Path) -> None:
        """Provide a file or a directory of the image. Raises OSError."""
        source = in_image(image, path)
        if source.is_symlink() or not source.is_dir():
            if not os.path.lexists(path):
                _link_or_copy(source, path)
            return
        if not os.path.lexists(path):
            path.mkdir(parents=True)
            _copy_access(source, path)
        if not is_directory(path):
            return
        # An overlay would hide the owner's disks below it, and cannot be at the top of one.
        real = path.resolve()
        has_disks = any(mount.is_relative_to(real) for mount in self.others)
        if not has_disks and (self.is_overlay(path) or _mount(source, real)):
            return
        for name in os.listdir(source):
            self.provide(image, path / name)


def _mount(source: Path, path: Path) -> bool:
    """Mount an overlay, and return whether the file system allows that."""
    work = path.with_name(".overlays") / path.name
    work.parent.mkdir(mode=0o700, exist_ok=True)
    work.mkdir(exist_ok=True)
    # The options name the directories by descriptor, so a comma or a colon needs no escape.
    handles = [os.open(directory, os.O_PATH) for directory in (source, path, work)]
    lower, upper, scratch = (f"/proc/{os.getpid()}/fd/{handle}" for handle in handles)
    options = f"lowerdir={lower},upperdir={upper},workdir={scratch},{_OPTIONS}"
    done = proc.run(["mount", "-t", "overlay", "-o", options, _SOURCE, path], check=False)
    for handle in handles:
        os.close(handle)
    return done.returncode == 0


def _link_or_copy(source: Path, path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    if source.is_symlink():
        path.symlink_to(source.readlink())
    elif (info := source.stat()).st_uid == 0:
        path.symlink_to(source)
    else:
        part = path.with_name(f".{path.name}.part")
        part.unlink(missing_ok=True)
        part.touch(mode=0o600, exist_ok=False)
        shutil.copyfile(source, part)
        _copy_access(source, part)
        os.utime(part, ns=(info.st_atime_ns, info.st_mtime_ns))
        part.rename(path)


def _copy_access(source: Path, path: Path) -> None:
    info = source.stat()
    os.chown(path, info.st_uid, info.st_gid)
    path.chmod(info.st_mode)


def _unescaped(field: bytes) -> Path:
    return Path(os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda m: bytes([int(m[1], 8)]), field)))
