"""What this release ships on STATE, and what the machine remembers of earlier releases."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from services.lib import files

DIRECTORY, FILE, LINK = "dir", "file", "link"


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
        directories: the entry that each directory has last had.
    """

    paths: set[str] = field(default_factory=set)
    times: set[int] = field(default_factory=set)
    cleaned: dict[str, Entries] = field(default_factory=dict)
    directories: Entries = field(default_factory=dict)

    @classmethod
    def load(cls, path: Path) -> Shipped:
        """Read the record. Without one, the machine has had only releases without overlays."""
        fields = json.loads(path.read_bytes()) if path.exists() else {}
        return cls(
            set(fields.get("paths", ())),
            set(fields.get("times", ())),
            {place: entries_from(rows) for place, rows in fields.get("cleaned", {}).items()},
            entries_from(fields.get("directories", {})),
        )

    def save(self, path: Path) -> None:
        """Write the record, if it has changed. Raises OSError."""
        fields = {name: getattr(self, name) for name in self.__slots__}
        data = json.dumps({"format": 1, **fields}, default=sorted).encode()
        if not path.exists() or path.read_bytes() != data:
            files.write(path, data)
