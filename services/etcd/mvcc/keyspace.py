"""The store's state: the key index, the version log, and the current and compacted revisions.

Any module in this package may read the fields of a `Keyspace`, but only its methods modify them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from services.etcd.mvcc.churn import Churn
from services.etcd.mvcc.index import KeyIndex
from services.etcd.mvcc.record import first_version, mod_revision, next_version, tombstone, varint
from services.etcd.mvcc.sizes import KEY_OVERHEAD, VERSION_OVERHEAD
from services.etcd.mvcc.version_log import VersionLog
from services.etcd.mvcc.versions import extended, newest, trimmed

NEVER_COMPACTED = -1
"""The value of `Keyspace.compacted` before the first compaction, as in upstream etcd."""

Change = tuple[bytes, bytes, bytes | None]
"""A put or deletion within a transaction, as reported to watchers.

The items are the key, its new record (a `Tombstone` for a deletion) and its previous record.
"""


class Keyspace:
    """All keys and their retained versions.

    Only one transaction writes at a time. Its changes belong to revision `revision + 1`.
    """

    def __init__(self) -> None:
        self.index = KeyIndex()
        self.log = VersionLog()
        self.revision = 1
        """The main revision of the last transaction. An empty store is at revision 1."""
        self.churn = Churn(self.revision)
        self.compacted = NEVER_COMPACTED
        """The compacted revision. Earlier revisions can no longer be read."""
        self.size = 0
        """The memory used by all keys and versions in bytes, excluding allocator overhead."""
        self.puts = self.deletes = 0
        """The number of keys written and deleted since the process started."""
        self.put_bytes = 0
        """The total size of the keys and values written since the process started."""
        self.removed = 0
        """The number of versions that compaction has freed since the process started."""
        self.pause: Callable[[], None] = _noop
        """Called about once per millisecond in long operations. It must not access the store."""
        self._pins = 0
        self._next_revision_varint = varint(2)

    @property
    def pinned(self) -> bool:
        """Whether a `pin` currently prevents versions from being removed."""
        return self._pins > 0

    def get(self, key: bytes) -> bytes | None:
        """Return the current record of `key`, or None if the key does not exist."""
        entry = self.index.entries.get(key)
        return None if entry is None else newest(entry)

    def put(self, sub: int, key: bytes, value: bytes, lease: int) -> Change:
        """Write a key at sub revision `sub` of the open transaction."""
        index = self.index
        entry = index.entries.get(key)
        size = VERSION_OVERHEAD
        previous: bytes | None
        if entry is None:
            previous = None
            record = first_version(key, self._next_revision_varint, value, lease)
            index.add(key, record)
            size += len(key) + KEY_OVERHEAD
        else:
            previous = newest(entry)
            if previous is None:
                index.adjust_deleted(key, -1)
                record = first_version(key, self._next_revision_varint, value, lease)
            else:
                record = next_version(previous, self._next_revision_varint, value, lease)
            index.entries[key] = extended(entry, record)
        self.log.append(self.revision + 1, sub, record)
        if previous is None:
            self.churn.add(self.revision + 1, key, 1)
        self.puts += 1
        self.put_bytes += len(key) + len(value)
        self.size += size + len(record)
        return key, record, previous

    def delete(self, sub: int, key: bytes) -> Change | None:
        """Delete a key that is in the index. Return None if it is already deleted."""
        index = self.index
        entry = index.entries[key]
        previous = newest(entry)
        if previous is None:
            return None
        record = tombstone(key, self._next_revision_varint)
        index.adjust_deleted(key, 1)
        index.entries[key] = extended(entry, record)
        self.log.append(self.revision + 1, sub, record)
        self.churn.add(self.revision + 1, key, -1)
        self.deletes += 1
        self.size += VERSION_OVERHEAD + len(record)
        return key, record, previous

    def advance(self, revisions: int = 1) -> None:
        """Advance the current revision, which commits the open transaction's changes."""
        self.revision += revisions
        self._next_revision_varint = varint(self.revision + 1)

    def compact(self, revision: int) -> None:
        """Make the revisions before `revision` unreadable. `remove` frees their versions later."""
        self.compacted = revision
        self.churn.forget(revision)

    def remove(self, key: bytes, count: int, subs: dict[int, int]) -> None:
        """Free the oldest `count` versions of a key that has several versions or a tombstone.

        `subs` has the sub revisions that the caller knows, by the `id` of the record.
        """
        entry = self.index.entries[key]
        if isinstance(entry, bytes):
            raise ValueError("the only version of a key cannot be removed")
        self.removed += count
        for version in entry[:count]:
            self.log.drop(mod_revision(version), version, subs.get(id(version)))
            self.size -= VERSION_OVERHEAD + len(version)
        remaining = trimmed(entry, count)
        if remaining is None:
            self.index.remove(key)
            self.size -= KEY_OVERHEAD + len(key)
        else:
            self.index.entries[key] = remaining

    def replace(
        self, index: KeyIndex, log: VersionLog, revision: int, compacted: int, size: int
    ) -> None:
        """Replace the entire contents of the keyspace."""
        self.index = index
        self.log = log
        self.compacted = compacted
        self.size = size
        self.churn = Churn(revision)
        self.advance(revision - self.revision)

    @contextmanager
    def pin(self) -> Iterator[None]:
        """Prevent versions from being removed while the context is active."""
        self._pins += 1
        try:
            yield
        finally:
            self._pins -= 1


def _noop() -> None:
    """The default `pause` callback, which does nothing."""
