"""A slow but simple reference model of the store, for tests.

The model keeps every change in a list forever. Compaction only sets the oldest readable revision.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from services.etcd.mvcc.query import RangeQuery, SortOrder, SortTarget
from services.etcd.mvcc.record import KeyValue


@dataclass(frozen=True, slots=True)
class Row:
    """A put or a deletion. `pair` is None for a deletion."""

    main: int
    sub: int
    key: bytes
    pair: KeyValue | None


@dataclass(slots=True)
class Model:
    """The complete history of a store."""

    revision: int = 1
    compacted: int = -1
    rows: list[Row] = field(default_factory=list)

    def at(self, revision: int) -> dict[bytes, KeyValue]:
        """Return the key-value pairs that existed at `revision`."""
        alive: dict[bytes, KeyValue] = {}
        for row in self.rows:
            if row.main > revision:
                break
            if row.pair is None:
                alive.pop(row.key, None)
            else:
                alive[row.key] = row.pair
        return alive

    def write(self, steps: list[tuple[bytes, bytes | None, int]]) -> None:
        """Apply a transaction of (key, value, lease) steps. A value of None deletes the key."""
        main = self.revision + 1
        sub = 0
        for key, value, lease in steps:
            old = self.at(main).get(key)
            if value is not None:
                created, version = (old.create_revision, old.version) if old else (main, 0)
                pair = KeyValue(key, created, main, version + 1, value, lease)
                self.rows.append(Row(main, sub, key, pair))
                sub += 1
            elif old:
                self.rows.append(Row(main, sub, key, None))
                sub += 1
        if sub:
            self.revision = main

    def keys(self, key: bytes, end: bytes, revision: int) -> list[bytes]:
        """Return the sorted keys in a range that existed at `revision`."""
        return sorted(k for k in self.at(revision) if within(k, key, end))

    def range(self, query: RangeQuery) -> tuple[list[KeyValue], int, bool]:
        """Evaluate a range query, and return its key-value pairs, `count` and `more`."""
        at = self.at(query.revision if query.revision > 0 else self.revision)
        found = sorted(pair for key, pair in at.items() if within(key, query.key, query.end))
        total = len(found)
        if query.count_only:
            return [], total, False
        if query.max_mod_revision:
            found = [p for p in found if p.mod_revision <= query.max_mod_revision]
        if query.min_mod_revision:
            found = [p for p in found if p.mod_revision >= query.min_mod_revision]
        if query.max_create_revision:
            found = [p for p in found if p.create_revision <= query.max_create_revision]
        if query.min_create_revision:
            found = [p for p in found if p.create_revision >= query.min_create_revision]
        order = query.sort_order
        if order == SortOrder.NONE and query.sort_target != SortTarget.KEY:
            order = SortOrder.ASCEND
            # With sort order NONE, upstream etcd applies the limit before sorting.
            if query.limit > 0 and not any(query[8:12]):
                found = found[: query.limit + 1]
        if order != SortOrder.NONE:
            field_of = {
                SortTarget.KEY: lambda p: p.key,
                SortTarget.VERSION: lambda p: p.version,
                SortTarget.CREATE: lambda p: p.create_revision,
                SortTarget.MOD: lambda p: p.mod_revision,
                SortTarget.VALUE: lambda p: p.value,
            }[SortTarget(query.sort_target)]
            found.sort(key=field_of, reverse=order == SortOrder.DESCEND)
        more = 0 < query.limit < len(found)
        if query.limit > 0:
            found = found[: query.limit]
        if query.keys_only:
            found = [pair._replace(value=b"") for pair in found]
        return found, total, more

    def retained(self) -> list[Row]:
        """Return the rows that survive compaction."""
        compacted = self.compacted
        newest = {row.key: row for row in self.rows if row.main <= compacted}
        return [
            row
            for row in self.rows
            if row.main > compacted
            or (newest[row.key] is row and (row.pair is not None or row.main == compacted))
        ]


def within(candidate: bytes, key: bytes, end: bytes) -> bool:
    """Return whether `candidate` is in the range from `key` to `end`."""
    if not end:
        return candidate == key
    return key <= candidate and (end == b"\0" or candidate < end)
