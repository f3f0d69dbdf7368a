"""Range requests and their evaluation.

The steps run in the same order as in upstream etcd, because clients can observe the order. `count`
is the number of keys in the range at the requested revision, before filters and limit. The revision
filters are applied next, then the sort, and finally the limit. `upstream_sort` determines the order
of ties.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from services.etcd.mvcc.chunks import in_batches
from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.record import (
    create_revision,
    mod_revision,
    value,
    version,
    without_value,
)
from services.etcd.mvcc.upstream_sort import sort_like_upstream
from services.etcd.mvcc.view import View


class SortOrder(IntEnum):
    """The sort order, with the values of etcdserverpb.RangeRequest.SortOrder."""

    NONE = 0
    ASCEND = 1
    DESCEND = 2


_ORDERS = frozenset(map(int, SortOrder))


class SortTarget(IntEnum):
    """The field to sort by, with the values of etcdserverpb.RangeRequest.SortTarget."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4


class RangeQuery(NamedTuple):
    """The fields of etcdserverpb.RangeRequest. A named tuple is cheap to create for each read."""

    key: bytes
    end: bytes = b""
    """Empty for the single key, or `index.TO_THE_END` for all keys from `key` on."""
    limit: int = 0
    revision: int = 0
    """The revision to read at. 0 or less means the current revision."""
    sort_order: int = SortOrder.NONE
    sort_target: int = SortTarget.KEY
    keys_only: bool = False
    count_only: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0


@dataclass(slots=True)
class RangeResult:
    """The result of a range request. `records` are encoded mvccpb.KeyValue messages.

    The class is not frozen, because that would slow down its creation on every read.
    """

    records: list[bytes]
    count: int
    more: bool
    revision: int
    """The store's current revision, for the response header. The read may be at an older one."""


_SORT_KEYS: dict[int, Callable[[bytes], int | bytes]] = {
    SortTarget.VERSION: version,
    SortTarget.CREATE: create_revision,
    SortTarget.MOD: mod_revision,
    SortTarget.VALUE: value,
}


def evaluate(keyspace: Keyspace, query: RangeQuery, at: int, current: int) -> RangeResult:
    """Evaluate a query at revision `at`, which the caller has already validated."""
    view = View(keyspace, query.key, query.end, at, current)
    if query.count_only:
        return RangeResult([], view.count(), False, current)
    unfiltered = not any(query[8:12])  # From `min_mod_revision` to `max_create_revision`.
    descending = query.sort_order == SortOrder.DESCEND
    # One record beyond the limit shows whether there are more. 0 means no limit.
    fetch_limit = query.limit + 1 if unfiltered and query.limit > 0 else 0
    if unfiltered and query.sort_target not in _SORT_KEYS:
        # The index is in key order, so there is nothing to sort and the scan can stop early.
        records, total = view.collect(fetch_limit, descending)
    else:
        # Filtering and sorting need the whole range. The exception is sort order NONE (0) without
        # filters: upstream etcd then applies the limit first, and sorts the result ascending.
        records, total = view.collect(0 if query.sort_order else fetch_limit)
        if not unfiltered:
            parts = in_batches(records, keyspace.pause)
            records = [
                record for part in parts for record in part if _passes_filters(record, query)
            ]
        sort_key = _SORT_KEYS.get(query.sort_target)
        # An unknown sort order leaves the records unsorted.
        if sort_key is not None and query.sort_order in _ORDERS:
            records = _sorted(records, sort_key, descending, keyspace.pause)
        elif descending:
            records.reverse()
    more = 0 < query.limit < len(records)
    if more:
        del records[query.limit :]
    if query.keys_only:
        parts = in_batches(records, keyspace.pause)
        records = [without_value(record) for part in parts for record in part]
    return RangeResult(records, total, more, current)


def _sorted(
    records: list[bytes],
    key: Callable[[bytes], int | bytes],
    descending: bool,
    pause: Callable[[], None],
) -> list[bytes]:
    keys = [key(record) for part in in_batches(records, pause) for record in part]
    order = sort_like_upstream(range(len(keys)), keys.__getitem__, descending)
    return [records[at] for at in order]


def _passes_filters(record: bytes, query: RangeQuery) -> bool:
    """Return whether a record passes the query's revision filters. A bound of 0 is unset."""
    modified = mod_revision(record)
    created = create_revision(record)
    return (
        query.min_mod_revision <= modified
        and (not query.max_mod_revision or modified <= query.max_mod_revision)
        and query.min_create_revision <= created
        and (not query.max_create_revision or created <= query.max_create_revision)
    )
