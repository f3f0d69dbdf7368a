"""Makes the empty directory under each configured disk immutable, for strake-mounts.service.

While a disk is missing or locked, whatever writes to its mount point then fails, even as root,
instead of filling STATE with data that the disk hides later. The attribute is stored, so it is in
place from the start of the next boot. It is removed once the disk is no longer configured.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from services.lib import files
from services.lib.machine import mounts

UNIT = "strake-mounts.service"

_RECORD = "var/lib/strake/mount-points"
"""The directories that may have the attribute, one to a line."""
_FOR_HOOK = "run/strake/disk-mounts"
"""The configured mount points, for podman's hook /usr/lib/strake/refuse-absent-disk."""
_PARENTS = ("/var/", "/mnt/", "/media/")
_OPEN_TREE = 428  # the number of the system call open_tree(2)
_OPEN_TREE_CLONE = 1
_AT_FDCWD = -100
_GET_FLAGS = 0x80086601  # FS_IOC_GETFLAGS
_SET_FLAGS = 0x40086602  # FS_IOC_SETFLAGS
_IMMUTABLE = 0x10

Protect = Callable[[Path, bool], None]


def is_disk(mount: mounts.Configured) -> bool:
    """Return whether a mount is a disk or a network share, in a place for the owner's data."""
    is_storage = mount.source.startswith(("/dev/", "//")) or ":/" in mount.source
    return is_storage and mount.target.startswith(_PARENTS) and "\n" not in mount.target


def update(root: Path, protect: Protect) -> Iterator[str]:
    """Protect the configured mount points, and release the others. Yield what could not be done."""
    wanted = {mount.target for mount in mounts.configured(root) if is_disk(mount)}
    record = root / _RECORD
    recorded = (
        set(os.fsdecode(record.read_bytes()).split("\n")) - {""} if record.exists() else set()
    )
    to_record = set(wanted)
    for path in sorted(recorded - wanted) + sorted(wanted):
        try:
            protect(root / path[1:], path in wanted)
        except FileNotFoundError:
            continue
        except OSError as error:
            to_record.add(path)  # It may still have the attribute, so the next run tries again.
            yield f"cannot {'protect' if path in wanted else 'release'} {path}: {error.strerror}"
    yield from _save(root / _FOR_HOOK, wanted)
    if not to_record or to_record != recorded:  # Saving an empty set deletes the file.
        yield from _save(record, to_record)


def _save(file: Path, paths: set[str]) -> Iterator[str]:
    """Write a list of paths, or delete the file if there are none. Yield the error, if any."""
    try:
        if paths:
            file.parent.mkdir(parents=True, exist_ok=True)
            files.write(file, os.fsencode("".join(f"{p}\n" for p in sorted(paths))), mode=0o644)
        else:
            file.unlink(missing_ok=True)
    except OSError as error:
        yield f"cannot write {file}: {error.strerror}"


def set_immutable(path: Path, wanted: bool) -> None:
    """Change the attribute of the directory under a mount. One that has files is not protected."""
    if wanted:
        path.parent.mkdir(parents=True, exist_ok=True)
    with _uncovered(path, create=wanted) as directory:
        (flags,) = struct.unpack("i", fcntl.ioctl(directory, _GET_FLAGS, bytes(4)))
        if bool(flags & _IMMUTABLE) == wanted:
            return
        if wanted and os.listdir(directory):
            return
        fcntl.ioctl(directory, _SET_FLAGS, struct.pack("i", flags ^ _IMMUTABLE))
        os.fsync(directory)


@contextmanager
def _uncovered(path: Path, *, create: bool) -> Iterator[int]:
    """Open a directory in a private copy of its parent's mount, on which nothing is mounted."""
    call = ctypes.CDLL(None, use_errno=True).syscall
    parent = call(_OPEN_TREE, _AT_FDCWD, bytes(path.parent), _OPEN_TREE_CLONE | os.O_CLOEXEC)
    if parent < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    with ExitStack() as stack:
        stack.callback(os.close, parent)
        if create and not os.access(path.name, os.F_OK, dir_fd=parent):
            os.mkdir(path.name, 0o755, dir_fd=parent)
        directory = os.open(path.name, os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
        stack.callback(os.close, directory)
        yield directory


if __name__ == "__main__":
    # The boot goes on: `strakectl health` still reports a disk that is not mounted.
    for line in update(Path("/"), set_immutable):
        print(f"<4>{line}", file=sys.stderr)
