"""Find the files that a release changes, but that the owner's files in /etc hide.

A file is *hidden* in two ways. /etc is an overlay, so a file that the owner edited, replaced or
deleted covers the release's version; the first boot merges the two where it can. And a file in /etc
overrides its namesake in /usr/lib, as with units; nothing is merged there.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from services.lib import files
from services.lib.certificates import ca_store
from services.update.history.contents import File, Tree

_OVERRIDDEN = (
    *("systemd/", "tmpfiles.d/", "sysusers.d/", "sysctl.d/", "udev/", "modprobe.d/"),
    *("modules-load.d/", "environment.d/", "binfmt.d/", "pam.d/"),
)
"""The directories in which a file in /etc replaces the one of the same name in /usr/lib."""
_ALWAYS_MERGED = frozenset(
    f"/etc/{name}"
    for name in (
        *("passwd", "group", "shadow", "gshadow", "subuid", "subgid"),
        *("ca-certificates.conf", "ld.so.cache", "machine-id"),
    )
)
"""Files that have their own merge rules, or that a program generates. They are never reported."""
_UPPER = "state/etc/upper"
"""The upper directory of the overlay, which has the owner's changes to /etc."""


@dataclass(frozen=True, slots=True)
class Hidden:
    """A file that a release changes, and the owner's file that hides it.

    Attributes:
        how: `modified` or `deleted` if the two are the same path, else `overridden`.
    """

    path: str
    by: str
    how: str


def find(running: Tree, new: Tree, root: Path = Path("/")) -> Iterator[Hidden]:
    """Yield the files that `new` adds or changes, and that the machine at `root` hides."""
    for path, shipped in sorted(new.items()):
        if shipped == running.get(path) or shipped.kind == "dir":
            continue
        if path.startswith("/etc/"):
            yield from _covered(path, shipped, running, root)
        else:
            yield from _overridden(path, shipped, running, root)


def _covered(path: str, shipped: File, running: Tree, root: Path) -> Iterator[Hidden]:
    if path in _ALWAYS_MERGED or path.startswith(f"{ca_store.STORE}/"):
        return
    local = _local(root, path, running)
    if local != running.get(path) and not _same_content(local, shipped):
        yield Hidden(path, path, "modified" if local else "deleted")


def _overridden(path: str, shipped: File, running: Tree, root: Path) -> Iterator[Hidden]:
    name = path.removeprefix("/usr/lib/")
    if not name.startswith(_OVERRIDDEN):
        return
    override_path = f"/etc/{name}"
    local = _local(root, override_path, running)
    if local and local != running.get(override_path) and not _leads_to(local, shipped, path):
        yield Hidden(path, override_path, "overridden")


def read(path: Path) -> File | None:
    """Describe a path without following a symlink. Return None if it is missing. Raises OSError."""
    try:
        status = path.lstat()
    except (FileNotFoundError, NotADirectoryError):
        return None
    if stat.S_ISLNK(status.st_mode):
        return File("link", os.readlink(path))
    mode_and_owner = stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid
    if stat.S_ISREG(status.st_mode):
        return File("file", files.sha256(path), *mode_and_owner)
    return File("dir" if stat.S_ISDIR(status.st_mode) else "device", "", *mode_and_owner)


def _local(root: Path, path: str, running: Tree) -> File | None:
    """Describe a file in /etc. One that cannot be read counts as changed if the overlay has it."""
    try:
        return read(root / path[1:])
    except OSError:
        is_own = os.path.lexists(root / _UPPER / path.removeprefix("/etc/"))
        return File("file") if is_own else running.get(path)


def _same_content(local: File | None, shipped: File) -> bool:
    return local is not None and (local.kind, local.content) == (shipped.kind, shipped.content)


def _leads_to(local: File, shipped: File, path: str) -> bool:
    """Return whether an override gives the release's content, as `systemctl enable` links do."""
    if local.kind == "link" and shipped.kind == "link":
        return os.path.basename(local.content) == os.path.basename(shipped.content)
    return _same_content(local, shipped) or (local.kind == "link" and local.content == path)
