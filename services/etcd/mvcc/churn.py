"""The recent creations and deletions of keys, for counting a range at an earlier revision.

Each page of a list reports the number of keys in the rest of its range. The index knows that number
for the current revision. Updates do not change it, so undoing the creations and deletions since the
list's revision gives the answer without reading any key's history.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right

from services.etcd.mvcc.index import TO_THE_END

MAX_CHANGES = 1 << 16
"""When this many changes are recorded, the older half is forgotten."""


class Churn:
    """Every creation and deletion after the revision `since`, in order. Dumps do not contain it."""

    def __init__(self, since: int) -> None:
        self.since = since
        self._revisions = array("q")
        self._keys: list[bytes] = []
        self._deltas: list[int] = []

    def add(self, revision: int, key: bytes, delta: int) -> None:
        """Record that `key` was created (`delta` 1) or deleted (-1)."""
        self._revisions.append(revision)
        self._keys.append(key)
        self._deltas.append(delta)
        if len(self._keys) >= MAX_CHANGES:
            self.forget(self._revisions[MAX_CHANGES // 2])

    def forget(self, revision: int) -> None:
        """Forget the changes up to and including `revision`."""
        self.since = max(self.since, revision)
        count = bisect_right(self._revisions, revision)
        del self._revisions[:count], self._keys[:count], self._deltas[:count]

    def changes_after(self, revision: int) -> int:
        """Return the number of changes that `growth` would look at."""
        return len(self._keys) - bisect_right(self._revisions, revision)

    def growth(self, key: bytes, end: bytes, revision: int) -> int:
        """Return by how many keys a range has grown since `revision`, which is at least `since`."""
        unbounded = end == TO_THE_END
        end = end or key + b"\0"
        total = 0
        for at in range(bisect_right(self._revisions, revision), len(self._keys)):
            changed = self._keys[at]
            if key <= changed and (unbounded or changed < end):
                total += self._deltas[at]
        return total
