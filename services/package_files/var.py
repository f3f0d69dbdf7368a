"""Follow a release where no overlay does: in directories' modes, and in the rest of /var.

systemd-tmpfiles runs later, and makes the copies that are missing.
"""

from __future__ import annotations

import os
from pathlib import Path

from services.package_files.record import DIRECTORY, Entries, Shipped


def follow(entries: Entries, shipped: Shipped) -> None:
    """Apply what differs from the entries of the last boot. Raises OSError."""
    for name in entries.keys() | shipped.followed.keys():
        path, old, new = Path(name), shipped.followed.get(name), entries.get(name)
        # A service may have put a link in the place of one of its directories.
        if old == new or not shipped.followed or path.parent.resolve() != path.parent:
            continue
        if path.is_symlink() or path.is_file():
            if shipped.is_outdated_copy(path, old, new):
                path.unlink()
        elif old and new and old.kind == new.kind == DIRECTORY and path.is_dir():
            os.chown(path, new.uid, new.gid)
            path.chmod(new.mode)
    shipped.followed = entries
