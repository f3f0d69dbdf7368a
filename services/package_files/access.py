"""Give a directory on STATE the owner and mode that a release has changed, as a script would."""

from __future__ import annotations

import os
from pathlib import Path

from services.package_files.record import DIRECTORY, Entries


def follow(entries: Entries, last: Entries) -> None:
    """Change the directories whose entry differs from the `last` one, and update that.

    Raises:
        OSError: a directory cannot be changed.
    """
    for name, entry in entries.items():
        if entry.kind != DIRECTORY:
            continue
        path = Path(name)
        # A service may have put a link in the place of one of its directories.
        if last.get(name, entry) != entry and path.resolve() == path and path.is_dir():
            os.chown(path, entry.uid, entry.gid)
            path.chmod(entry.mode)
        last[name] = entry
