"""The entry point for range requests: revision checks and the single-key fast path."""

from __future__ import annotations

from typing import Final

from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.query import RangeQuery, RangeResult, evaluate

_DEFAULT_OPTIONS: Final = RangeQuery(b"")[4:]
"""The defaults of the fields after `key`, `end`, `limit` and `revision`."""


def read_range(keyspace: Keyspace, query: RangeQuery, current: int) -> RangeResult:
    """Execute a range query. `current` is the newest revision that the reader can see.

    Raises CompactedError or FutureRevisionError if the requested revision cannot be read.
    """
    if query.revision > current:
        raise FutureRevisionError
    at = query.revision if query.revision > 0 else current
    if at < keyspace.compacted:
        raise CompactedError
    if not query.end and at == current and query[4:] == _DEFAULT_OPTIONS:
        # Fast path for the most common read: one key, at the current revision, without options.
        record = keyspace.get(query.key)
        if record is None:
            return RangeResult([], 0, False, current)
        return RangeResult([record], 1, False, current)
    return evaluate(keyspace, query, at, current)
