"""Follow a release where no overlay does: in directories' modes, and in the rest of /var.

An *entry* describes a path as a release ships it. A file or link that still matches the old entry
is removed when the entry changes. One that does not is the machine's own.

systemd-tmpfiles runs later, and makes the copies that are missing.
"""

from __future__ import annotations

import os
from pathlib import Path

from services.package_files.record import DIRECTORY, FILE, Entries, Shipped, set_aside


def follow(entries: Entries, shipped: Shipped, aside: Path) -> None:
    """Apply what differs from the entries of the last boot. Raises OSError."""
    for name in entries.keys() | shipped.followed.keys():
        path = Path(name)
        old = shipped.followed.get(name)
        new = entries.get(name)
        # A service may have put a link in the place of one of its directories.
        if old == new or path.parent.resolve() != path.parent:
            continue
        if path.is_symlink() or path.is_file():
            # Without a record of the last boot, only an image's timestamp can identify a copy.
            if not old and new and new.kind == FILE and shipped.is_unrecorded_copy(path, new):
                set_aside(path, aside)
            elif shipped.followed and shipped.is_outdated_copy(path, old, new):
                path.unlink()
        elif old and new and old.kind == new.kind == DIRECTORY and path.is_dir():
            os.chown(path, new.uid, new.gid)
            path.chmod(new.mode)
    shipped.followed = entries
