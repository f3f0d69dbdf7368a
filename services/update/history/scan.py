"""Read the file list of a local release from its file system, when no list can be downloaded."""

from __future__ import annotations

import os
import tempfile
from contextlib import ExitStack
from pathlib import Path

from services.lib import proc
from services.lib.release.version import Version
from services.update.errors import IntegrityError
from services.update.history import hidden, inventory, rebuild
from services.update.history.contents import Tree
from services.update.history.rebuild import KeptRelease
from services.update.history.store import ROOT, HistoryStore, UnusableReleaseError
from services.update.machine.disk import BootDisk
from services.update.machine.space import require_space


def files(machine: BootDisk, store: HistoryStore, version: Version) -> Tree:
    """Mount a release that is in a slot or kept, and list its files. This needs root.

    Raises:
        StrakeError, OSError: the release is damaged, or cannot be mounted.
    """
    if version == machine.version:
        return _mounted(machine.device(machine.running_slot))
    inactive = inventory.inactive_release(machine)
    if inactive is not None and inactive.entry.version == version:
        inactive.verify()
        return _mounted(inactive.slot)
    with tempfile.TemporaryFile(dir=store.top) as image:
        try:
            with KeptRelease(store, machine, version, use_inactive=True).opened(ROOT) as view:
                require_space(store.top, view.size, f"reading the files of {version}")
                rebuild.copy(view, image)
        except UnusableReleaseError as error:
            message = f"the kept release {version} cannot be used: {error.message}"
            raise IntegrityError(message) from error
        # The file has no name, so mount(8) gets its link in /proc, and is told not to resolve it.
        return _mounted(Path(f"/proc/{os.getpid()}/fd/{image.fileno()}"))


def tree(top: Path) -> Tree:
    """List the files below a directory. Raises OSError."""
    paths = (Path(parent, name) for parent, dirs, names in os.walk(top) for name in dirs + names)
    return {f"/{path.relative_to(top)}": file for path in paths if (file := hidden.read(path))}


def _mounted(image: Path) -> Tree:
    """List the files of an image. It is mounted through a loop device, as a slot may be in use."""
    with ExitStack() as stack:
        top = tempfile.mkdtemp(prefix="release-", dir="/run")
        stack.callback(os.rmdir, top)
        options = ("--no-canonicalize", "-t", "erofs", "-o", "loop,ro,nodev,noexec,nosuid")
        proc.run(["mount", *options, image, top])
        stack.callback(proc.run, ["umount", top])
        return tree(Path(top))
