"""What this release ships on STATE, and what the machine remembers of earlier releases."""

from __future__ import annotations

import json
import os
import shutil
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from services.lib import files

DIRECTORY = "dir"
FILE = "file"
LINK = "link"
PREFIX = "packages: "


class Entry(NamedTuple):
    """A path of a release. `content` is a file's SHA-256, or a link's target."""

    kind: str
    content: str
    uid: int
    gid: int
    mode: int


Entries = dict[str, Entry]


def entries_from(rows: Mapping[str, Any]) -> Entries:
    """Return the entries of a JSON object."""
    return {path: Entry(*row) for path, row in rows.items()}


@dataclass(slots=True)
class Shipped:
    """The record of the releases that this machine has had.

    Attributes:
        paths: all their paths, and as `PATH -> TARGET` the links that were made for them on STATE.
        times: the timestamps of the images without overlays, in nanoseconds.
        cleaned: for each place, the entries of the release that has last cleaned it. A place with
            a disk on it counts apart from the directory that the disk covers.
        followed: the entries of the last boot that `var` follows.
        own: the files and links that were the machine's own when a release changed their path.
    """

    paths: set[str] = field(default_factory=set)
    times: set[int] = field(default_factory=set)
    cleaned: dict[str, Entries] = field(default_factory=dict)
    followed: Entries = field(default_factory=dict)
    own: set[str] = field(default_factory=set)

    @classmethod
    def load(cls, path: Path) -> Shipped:
        """Read the record. Without one, the machine has had only releases without overlays."""
        fields = json.loads(path.read_bytes()) if path.exists() else {}
        return cls(
            set(fields.get("paths", ())),
            set(fields.get("times", ())),
            {place: entries_from(rows) for place, rows in fields.get("cleaned", {}).items()},
            entries_from(fields.get("followed", {})),
            set(fields.get("own", ())),
        )

    def is_outdated_copy(self, path: Path, old: Entry | None, new: Entry | None) -> bool:
        """Judge a file or a link on STATE, whose entry was `old` and is now `new`.

        One that is not the old entry is the machine's own, even if a later entry equals it.
        """
        if old == new:
            return False
        if old and str(path) not in self.own and _holds(path, old):
            return True
        self.own.add(str(path))
        if new and new.kind != DIRECTORY:
            note(f"this machine keeps its own {path}, instead of the release's")
        return False

    def is_unrecorded_copy(self, path: Path, new: Entry) -> bool:
        """Presume whether a release without overlays has made a file, with other content."""
        return path.lstat().st_mtime_ns in self.times and not _holds(path, new)

    def save(self, path: Path) -> None:
        """Write the record, if it has changed. Raises OSError."""
        fields = {name: getattr(self, name) for name in self.__slots__}
        data = json.dumps({"format": 1, **fields}, default=sorted).encode()
        if not path.exists() or path.read_bytes() != data:
            files.write(path, data)


def set_aside(path: Path, aside: Path) -> None:
    """Move away a file that is only presumed to be a package's. Raises OSError.

    It loses the image's timestamp, so it counts as the machine's own if the owner puts it back.
    """
    kept = aside / path.relative_to("/")
    kept.parent.mkdir(parents=True, exist_ok=True)
    shutil.move(path, kept)
    kept.touch()


def note(text: str) -> None:
    """Tell the operator. At boot, this reaches the kernel's log."""
    print(f"{PREFIX}{text}", file=sys.stderr)


def _holds(path: Path, entry: Entry) -> bool:
    if path.is_symlink():
        return entry.kind == LINK and os.readlink(path) == entry.content
    return entry.kind == FILE and path.is_file() and files.sha256(path) == entry.content
