"""Encodes large range responses in steps, so that other requests are served in between.

Selecting a range's records is quick, but copying them into a response is not. Records never change,
so the response shows the revision of the selection, whatever is written or compacted meanwhile.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator
from typing import Final

from services.etcd.mvcc.query import RangeResult
from services.etcd.rpc.batched import Call
from services.etcd.state.keys import range_ending
from services.etcd.state.wire import record_fields

STEP_RECORDS: Final = 1000
MAX_WAITING: Final = 16
"""Limits the memory of responses that no connection accounts for yet."""


class LargeRanges:
    """The responses that are being encoded, one after the other."""

    def __init__(self) -> None:
        self._waiting: deque[Iterator[bool]] = deque()

    def accepts(self, result: RangeResult) -> bool:
        """Return whether to pass a result to `reply`, instead of encoding it at once."""
        return len(result.records) > STEP_RECORDS and len(self._waiting) < MAX_WAITING

    def reply(self, call: Call, header: bytes, result: RangeResult) -> None:
        """Answer a call in the next iterations of the event loop."""
        if not self._waiting:
            asyncio.get_running_loop().call_soon(self._step)
        self._waiting.append(_steps(call, header, result))

    def _step(self) -> None:
        try:
            if not next(self._waiting[0], False):
                self._waiting.popleft()
        finally:
            if self._waiting:
                asyncio.get_running_loop().call_soon(self._step)


def _steps(call: Call, header: bytes, result: RangeResult) -> Iterator[bool]:
    parts = [header]
    for at in range(0, len(result.records), STEP_RECORDS):
        parts.append(record_fields(b"\x12", result.records[at : at + STEP_RECORDS]))
        yield True
    parts.append(range_ending(result))
    call.reply_in_parts(parts)
