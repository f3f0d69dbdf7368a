"""Answering a range request."""

from __future__ import annotations

from typing import Final

from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.query import RangeQuery, RangeResult, evaluate

_PLAIN: Final = RangeQuery(b"")[4:]


def read_range(keys: Keyspace, query: RangeQuery, current: int) -> RangeResult:
    """Answer a query when `current` is the newest revision.

    Raises CompactedError, FutureRevisionError.
    """
    if query.revision > current:
        raise FutureRevisionError
    at = query.revision if query.revision > 0 else current
    if at < keys.compacted:
        raise CompactedError
    if not query.end and at == current and query[4:] == _PLAIN:
        # The short way for the commonest read.
        record = keys.get(query.key)
        if record is None:
            return RangeResult([], 0, False, current)
        return RangeResult([record], 1, False, current)
    return evaluate(keys, query, at, current)
