"""A feed reduced to what audits need. This is what the cache stores.

The records are in named groups, and a group is parsed only when an audit asks for it.
"""

import json
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from release.assurance.audit.json_stream import MalformedError
from services.lib.text.sizes import mebibytes

MAX_ROWS = 1_000_000
MAX_BYTES = 128 << 20

_ENCODER = json.JSONEncoder(separators=(",", ":"))


@dataclass(frozen=True, slots=True)
class ReducedFeed:
    """The groups of a feed, each as a JSON array.

    `newest` is the Unix time of the newest record, or 0 if the records have no dates.
    """

    format: str
    records: int
    newest: float
    groups: Mapping[str, bytes]

    def rows(self, group: str) -> list[Any]:
        """Return the rows of a group. An unknown group has none."""
        rows: list[Any] = json.loads(self.groups.get(group, b"[]"))
        return rows


class FeedReducer:
    """Collects the rows of a reduced feed. Dates after `latest` are wrong, and are ignored."""

    def __init__(self, latest: float) -> None:
        self.format = ""
        self.records = 0
        self._latest = latest
        self._newest = 0.0
        self._rows = 0
        self._bytes = 0
        self._groups: defaultdict[str, list[str]] = defaultdict(list)

    def count(self, feed_format: str) -> None:
        """Count a record. Raises MalformedError if there are too many."""
        self.format = feed_format
        self.records = self.records + 1
        if self.records > MAX_ROWS:
            raise MalformedError(f"it has more than {MAX_ROWS:,} records")

    def add(self, group: str, row: object) -> None:
        """Add a row. Raises MalformedError if the reduced feed would grow too large."""
        encoded = _ENCODER.encode(row)
        self._groups[group].append(encoded)
        self._rows = self._rows + 1
        self._bytes = self._bytes + len(group) + len(encoded)
        if self._rows > MAX_ROWS or self._bytes > MAX_BYTES:
            raise MalformedError(f"it has more than {MAX_ROWS:,} entries or {mebibytes(MAX_BYTES)}")

    def saw_date(self, when: float) -> None:
        """Note the date of a record."""
        if self._newest < when <= self._latest:
            self._newest = when

    def finish(self) -> ReducedFeed:
        """Return the reduced feed. Raises MalformedError if the feed had no record."""
        if not self.records:
            raise MalformedError("it has no records")
        groups = {}
        while self._groups:
            name, rows = self._groups.popitem()
            groups[name] = f"[{','.join(rows)}]".encode()
        return ReducedFeed(self.format, self.records, self._newest, groups)
