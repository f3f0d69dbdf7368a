"""Reading a key range at a given revision.

A read at the current revision takes each key's newest version, and a historical read searches the
versions of the keys that it returns.

To count a range at an earlier revision, the view takes the current count from the index and undoes
the later creations and deletions, which `churn` records. It searches every key's versions instead
if `churn` does not go back far enough, or has at least as many changes as the range has keys.
"""

from __future__ import annotations

from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.versions import at_revision, newest


class View:
    """The range from `key` to `end` at revision `at`, in a keyspace at revision `current`."""

    __slots__ = ("_at", "_churn", "_end", "_index", "_is_current", "_key", "_pause")

    def __init__(self, keyspace: Keyspace, key: bytes, end: bytes, at: int, current: int) -> None:
        self._index = keyspace.index
        self._churn = keyspace.churn
        self._pause = keyspace.pause
        self._key = key
        self._end = end
        self._at = at
        self._is_current = at >= current

    def count(self) -> int:
        """Return the number of keys that existed in the range."""
        key = self._key
        end = self._end
        if self._is_current:
            return self._index.count(key, end)
        churn = self._churn
        if self._at >= churn.since and churn.changes_after(self._at) < self._index.size(key, end):
            return self._index.count(key, end) - churn.growth(key, end, self._at)
        total = 0
        for keys in self._index.scan(key, end):
            total += len(self._records(keys))
            self._pause()
        return total

    def collect(self, limit: int = 0, descending: bool = False) -> tuple[list[bytes], int]:
        """Return up to `limit` records (0 for all) in key order, and the range's total count."""
        records: list[bytes] = []
        for keys in self._index.scan(self._key, self._end, descending):
            start = 0
            while start < len(keys):
                if limit and len(records) == limit:
                    return records, self.count()
                stop = start + limit - len(records) if limit else len(keys)
                records += self._records(keys[start:stop])
                start = stop
            self._pause()
        return records, len(records)

    def _records(self, keys: list[bytes]) -> list[bytes]:
        """Return the records of `keys` at the view's revision, omitting keys that did not exist."""
        entries = self._index.entries
        records: list[bytes] = []
        for key in keys:
            entry = entries[key]
            record = newest(entry) if self._is_current else at_revision(entry, self._at)
            if record is not None:
                records.append(record)
        return records
