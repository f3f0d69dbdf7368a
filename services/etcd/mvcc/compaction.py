"""The sweep: the incremental part of compaction that frees memory.

A version written at or before the compacted revision supersedes all older versions of its key, and
a tombstone can be removed along with them. Scanning the version log from the previous compacted
revision to the new one therefore finds everything that can be freed. The cost is proportional to
the writes between the two revisions, not to the size of the store.

A tombstone at exactly the compacted revision is retained, because a watcher may start at that
revision. The next compaction removes the tombstone, and so starts its scan at that revision.
"""

from __future__ import annotations

from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.record import key_of
from services.etcd.mvcc.tombstone import Tombstone
from services.etcd.mvcc.version_log import Chunk, Position


class Sweeper:
    """A resumable scan that frees compacted versions. Versions before `position` are swept."""

    __slots__ = ("_done", "_keyspace", "position")

    def __init__(self, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self.position: Position = (0, 0)
        self._done = -1
        """The compacted revision that the last completed sweep reached."""

    @property
    def pending(self) -> bool:
        """Whether the sweep has yet to reach the compacted revision."""
        return self._done < self._keyspace.compacted

    def restart(self, position: Position) -> None:
        """Resume at `position` after the keyspace has been replaced by a loaded dump."""
        self.position = position
        self._done = -1

    def step(self, limit: int) -> bool:
        """Sweep at most `limit` versions, and return whether there may be more to sweep."""
        target = self._keyspace.compacted
        if self._done >= target:
            return False
        chunk = self._keyspace.log.read(self.position, target, limit)
        if chunk is None:
            self._done = target
            self.position = (target, 0)
            return False
        self._free(chunk, target)
        self.position = chunk.next_position()
        return True

    def _free(self, chunk: Chunk, target: int) -> None:
        """Remove the versions that the versions in `chunk` supersede."""
        newest_by_key: dict[bytes, tuple[int, bytes]] = {}
        for main, record in zip(chunk.main_revisions, chunk.records, strict=True):
            newest_by_key[key_of(record)] = main, record
        subs_by_record_id = dict(zip(map(id, chunk.records), chunk.sub_revisions, strict=True))
        for key, (main, record) in newest_by_key.items():
            entry = self._keyspace.index.entries[key]
            if isinstance(entry, bytes):  # the key has only this version
                continue
            # All older versions of the key can go, and so can a tombstone before `target`.
            removable = next(i for i, version in enumerate(entry) if version is record)
            if isinstance(record, Tombstone) and main < target:
                removable += 1
            if removable:
                self._keyspace.remove(key, removable, subs_by_record_id)
