"""The cache of feeds: one file for each location, with the reduced feed.

The first line is the SHA-256 of the rest. The second describes the copy, and each further line is
a group of the reduced feed. A file that is damaged, or of another format, counts as missing.
"""

import hashlib
import json
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from release.assurance.audit.reduced_feed import ReducedFeed
from services.lib import files

_FORMAT = 1
"""Raise this when the parsers or their rows change."""
_UNUSED_S = 90 * 86400


@dataclass(frozen=True, slots=True)
class Copy:
    """A feed as it was read.

    Attributes:
        modified: the Unix time of the file, or the server's `Last-Modified`. 0 if there is none.
        checked: when the copy was last compared with its origin.
        tag: changes with the content: the server's `ETag`, or a hash of file sizes and times.
    """

    reduced: ReducedFeed
    modified: float
    checked: float
    tag: str

    @property
    def date(self) -> float:
        """The last time at which the content is known to have been current."""
        return min(filter(None, (self.reduced.newest, self.modified, self.checked)))


def path_of(directory: Path, name: str, location: str) -> Path:
    """Return the file for a feed's location."""
    key = hashlib.sha256(f"{_FORMAT} {location}".encode(errors="surrogateescape")).hexdigest()
    return directory / f"{name}-{key[:24]}"


def load(path: Path) -> Copy | None:
    """Return the cached copy, if there is an intact one."""
    try:
        checksum, _, rest = path.read_bytes().partition(b"\n")
    except OSError:
        return None
    if hashlib.sha256(rest).hexdigest().encode() != checksum:
        return None
    first, *lines = rest.split(b"\n")
    feed_format, records, newest, names, *origin = json.loads(first)
    return Copy(
        ReducedFeed(feed_format, records, newest, dict(zip(names, lines, strict=True))), *origin
    )


def store(path: Path, copy: Copy) -> None:
    """Write a copy, and remove those that nobody has renewed for long. Raises OSError."""
    reduced = copy.reduced
    described = [reduced.format, reduced.records, reduced.newest, list(reduced.groups)]
    first = json.dumps([*described, copy.modified, copy.checked, copy.tag]).encode()
    rest = b"\n".join((first, *reduced.groups.values()))
    path.parent.mkdir(parents=True, exist_ok=True)
    with files.atomic_writer(path) as file:
        file.writelines((hashlib.sha256(rest).hexdigest().encode(), b"\n", rest))
    written = path.stat().st_mtime
    for other in path.parent.iterdir():
        with suppress(OSError):
            if other.stat().st_mtime < written - _UNUSED_S:
                other.unlink()
