"""Create the missing directories that containers write to, and remove them after an undo."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import PurePosixPath

from services.containers.host import paths
from services.containers.model.container import Container


def missing(sources: Iterable[str]) -> set[str]:
    """Return the directories that `create` would make, including missing parents."""
    chains = ((path, *path.parents) for path in map(PurePosixPath, sources))
    return {
        str(path) for chain in chains for path in chain if not os.path.lexists(paths.real(path))
    }


def create(container: Container, sources: Collection[str]) -> None:
    """Make those of `sources` that are missing. A numeric user gets those that it writes to."""
    # The user is USER[:GROUP], such as 1000:1000. A group that is not numeric is left unchanged.
    owner = re.fullmatch(r"([0-9]{1,9})(?::([0-9]{1,9})|:.*)?", container.settings.user)
    for mount in container.volumes:
        path = PurePosixPath(mount.source)
        if mount.source in sources and not paths.real(path).exists():
            paths.make_directory(path)
            if owner and not mount.read_only:
                uid, gid = owner.groups()
                os.chown(paths.real(path), int(uid), int(gid or -1))


def remove_empty(directories: Iterable[str]) -> None:
    for directory in sorted(directories, reverse=True):  # Children come before their parents.
        with suppress(OSError):
            paths.real(PurePosixPath(directory)).rmdir()
