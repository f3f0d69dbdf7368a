"""Write transactions, which group changes under a single new revision."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from services.etcd.mvcc.errors import LeaseNotFoundError
from services.etcd.mvcc.keyspace import Change, Keyspace
from services.etcd.mvcc.lessor import Lessor
from services.etcd.mvcc.query import RangeQuery, RangeResult
from services.etcd.mvcc.ranges import read_range

_PAUSE_INTERVAL: Final = 1000
"""The number of deletions between calls to `Keyspace.pause`."""


class WriteTxn:
    """A write transaction. The caller must not await between `Store.begin` and `end`.

    Changes take effect immediately and cannot be rolled back, so the caller must validate them
    first. All changes share the main revision `Store.revision + 1`. The store advances to that
    revision in `end`, and only if there were changes.
    """

    __slots__ = ("_commit", "_keyspace", "_lessor", "_next_pause", "changes", "main")

    def __init__(
        self, keyspace: Keyspace, lessor: Lessor, commit: Callable[[list[Change]], int]
    ) -> None:
        """`end` calls `commit` with all changes, and `commit` returns the store's revision."""
        self._keyspace = keyspace
        self._lessor = lessor
        self._commit = commit
        self._next_pause = _PAUSE_INTERVAL
        self.main = keyspace.revision + 1
        self.changes: list[Change] = []
        """The (key, new record, previous record) tuples. An index is a change's sub revision."""

    @property
    def revision(self) -> int:
        """The current revision as seen by reads within this transaction."""
        return self.main if self.changes else self.main - 1

    def put(self, key: bytes, value: bytes, lease: int = 0) -> bytes | None:
        """Write a key, and return its previous record or None.

        Raises LeaseNotFoundError, without changing anything, if the lease does not exist.
        """
        lessor = self._lessor
        if lease and lease not in lessor:
            raise LeaseNotFoundError
        change = self._keyspace.put(len(self.changes), key, value, lease)
        self.changes.append(change)
        # Attaching to lease 0 detaches the key, which is needless if no key has a lease.
        if lease or lessor.key_leases:
            lessor.attach(key, lease)
        return change[2]

    def delete_range(self, key: bytes, end: bytes = b"") -> list[bytes]:
        """Delete the keys in a range, and return their previous records in key order."""
        keyspace = self._keyspace
        lessor = self._lessor
        changes = self.changes
        deleted: list[bytes] = []
        for part in keyspace.index.scan(key, end):
            for name in part:
                change = keyspace.delete(len(changes), name)
                if change is None:
                    continue
                changes.append(change)
                if lessor.key_leases:
                    lessor.attach(name, 0)
                previous = change[2]
                if previous is not None:
                    deleted.append(previous)
            if len(changes) >= self._next_pause:
                self._next_pause = len(changes) + _PAUSE_INTERVAL
                keyspace.pause()
        return deleted

    def revoke(self, lease: int) -> list[bytes]:
        """Revoke a lease and delete its keys. Return their previous records in key order.

        Raises LeaseNotFoundError.
        """
        keys = self._lessor.keys(lease)
        deleted = [record for key in keys for record in self.delete_range(key)]
        self._lessor.remove(lease)
        return deleted

    def range(self, query: RangeQuery) -> RangeResult:
        """Execute a range query that sees this transaction's changes so far.

        Raises CompactedError or FutureRevisionError if the requested revision cannot be read.
        """
        return read_range(self._keyspace, query, self.revision)

    def end(self) -> int:
        """Commit the transaction and return the store's revision."""
        return self._commit(self.changes)
