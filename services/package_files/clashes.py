"""Make way where a release changes a file into a directory or the reverse.

If the machine has its own file or directory at that path, that would hide the release's in the
overlay. So it is renamed, as from `rules` to `.rules.file`, until a release has its type again. A
directory stays if the release has a link in its place, as it does with dpkg. It then gets a link to
each of the release's files that it hides.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from services.package_files.record import DIRECTORY, FILE, Entries, note


def make_way(path: Path, kind: str) -> None:
    """Prepare a path that has become a DIRECTORY or a FILE. Raises OSError."""
    other = FILE if kind == DIRECTORY else DIRECTORY
    is_in_the_way = path.is_file() if kind == DIRECTORY else path.is_dir()
    if is_in_the_way and not path.is_symlink() and not os.path.lexists(_aside(path, other)):
        path.rename(_aside(path, other))
        note(f"this machine's {path} is now {_aside(path, other)}")
    if os.path.lexists(_aside(path, kind)) and not os.path.lexists(path):
        _aside(path, kind).rename(path)


def bridge(directory: Path, entries: Entries) -> Iterator[Path]:
    """Link the files into a directory that hides a link of the release. Yield each new link."""
    target = os.path.realpath(directory.parent / entries[str(directory)].content)
    for source in entries:
        link = directory / os.path.basename(source)
        if os.path.dirname(source) == target and not os.path.lexists(link):
            link.symlink_to(source)
            yield link


def _aside(path: Path, kind: str) -> Path:
    return path.with_name(f".{path.name}.{kind}")
