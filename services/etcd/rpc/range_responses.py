"""Answers Range calls, and large ones in steps, so that other requests are served in between.

Records never change, so a response shows one revision, whatever is written or compacted meanwhile.

A plain list of a range is both selected and encoded in steps. Any other query is selected at once,
and only encoded in steps. If too many responses are unfinished, a new one is built at once.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator
from typing import Final, Protocol

from services.etcd.mvcc.errors import CompactedError
from services.etcd.mvcc.query import RangeQuery, RangeResult
from services.etcd.mvcc.record import key_of
from services.etcd.rpc.batched import Call, guard
from services.etcd.rpc.service_base import ServiceBase
from services.etcd.state.keys import range_body, range_ending
from services.etcd.state.wire import Range, record_fields

STEP_RECORDS: Final = 1000
MAX_WAITING: Final = 16
"""The most unfinished responses. Their memory does not count towards any connection's limit."""
_KVS_TAG: Final = b"\x12"
"""The protobuf tag of the records in a RangeResponse."""


class RangeCall(Call, Protocol):
    """A Range call."""

    request: Range


class RangeResponder:
    """Builds the responses of a member. Large ones wait in a queue for their steps."""

    def __init__(self, base: ServiceBase) -> None:
        self._base = base
        self._waiting: deque[Iterator[bool]] = deque()
        """The steps of each unfinished response. They yield True until the response is sent."""

    def answer(self, call: RangeCall) -> None:
        """Answer a call now, or in the next iterations of the event loop. Call it with `guard`."""
        query = call.request.query
        if not _is_plain_list(query) or len(self._waiting) >= MAX_WAITING:
            self._select_at_once(call)
            return
        first = self._select(call, Range(query._replace(limit=STEP_RECORDS)))
        if first.more:
            self._enqueue(self._listing_steps(call, first))
        else:
            self._reply(call, first)

    def _select(self, call: RangeCall, request: Range) -> RangeResult:
        return self._base.machine.select(self._base.identify_nowait(call), request)

    def _select_at_once(self, call: RangeCall) -> None:
        self._reply(call, self._select(call, call.request))

    def _reply(self, call: Call, result: RangeResult) -> None:
        header = self._base.header(result.revision)
        if len(result.records) > STEP_RECORDS and len(self._waiting) < MAX_WAITING:
            self._enqueue(_encoding_steps(call, header, result))
        else:
            call.reply(range_body(result, self._base.machine.store.keyspace.pause, header))

    def _listing_steps(self, call: RangeCall, first: RangeResult) -> Iterator[bool]:
        """Select and encode the rest of a list, step by step, at the revision of `first`.

        Each step reads up to the end of the next batch of keys that the index yields. It does not
        use a limit, because a query with a limit also counts all the remaining keys.
        """
        store = self._base.machine.store
        query = call.request.query
        parts = [self._base.header(first.revision), record_fields(_KVS_TAG, first.records)]
        revision = query.revision if query.revision > 0 else first.revision
        start = key_of(first.records[-1]) + b"\0"
        records_left = first.count - len(first.records)
        while records_left:
            yield True
            keys = next(store.keyspace.index.scan(start, query.end), None)
            end = keys[-1] + b"\0" if keys else query.end
            try:
                records = store.range(query._replace(key=start, end=end, revision=revision)).records
            except CompactedError:
                # Start again. If the caller named no revision, that succeeds at the current one.
                guard(self._base, call, self._select_at_once)
                return
            parts.append(record_fields(_KVS_TAG, records))
            records_left -= len(records)
            start = end
        parts.append(range_ending(RangeResult([], first.count, False, first.revision)))
        call.reply_in_parts(parts)

    def _enqueue(self, steps: Iterator[bool]) -> None:
        if not self._waiting:
            asyncio.get_running_loop().call_soon(self._step)
        self._waiting.append(steps)

    def _step(self) -> None:
        try:
            if not next(self._waiting[0], False):
                self._waiting.popleft()
        finally:
            if self._waiting:
                asyncio.get_running_loop().call_soon(self._step)


def _is_plain_list(query: RangeQuery) -> bool:
    """Return whether a query asks for all keys of a range, in their order."""
    plain = RangeQuery(query.key, query.end, revision=query.revision, keys_only=query.keys_only)
    return bool(query.end) and query == plain


def _encoding_steps(call: Call, header: bytes, result: RangeResult) -> Iterator[bool]:
    parts = [header]
    for at in range(0, len(result.records), STEP_RECORDS):
        parts.append(record_fields(_KVS_TAG, result.records[at : at + STEP_RECORDS]))
        yield True
    parts.append(range_ending(result))
    call.reply_in_parts(parts)
