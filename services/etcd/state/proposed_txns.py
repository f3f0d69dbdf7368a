"""The transactions that this member has proposed, so that it need not decode them again."""

from __future__ import annotations

from typing import Final, final

from services.etcd.state.txn_request import Txn, read_txn

MAX_BYTES: Final = 512 << 10
"""The limit on their encoded size. Decoded, tiny operations can take 50 times as much."""


@final
class ProposedTxns:
    """A cache by request ID. A hit needs the same bytes, so it cannot change an entry's effect.

    A proposal may be lost, and then is never taken. So the cache is emptied whenever it is full.
    """

    def __init__(self) -> None:
        self._txns: dict[int, Txn] = {}
        self._bytes = 0

    def add(self, request_id: int, txn: Txn) -> None:
        """Remember a transaction from `read_txn`."""
        size = len(txn.raw)
        if size > MAX_BYTES:
            return
        if self._bytes + size > MAX_BYTES:
            self._txns.clear()
            self._bytes = 0
        self._txns[request_id] = txn
        self._bytes += size

    def take(self, request_id: int, raw: bytes) -> Txn:
        """Return what `read_txn(raw)` would, and forget the request. Raises DecodeError."""
        txn = self._txns.pop(request_id, None) if self._txns else None
        if txn is None:
            return read_txn(raw)
        self._bytes -= len(txn.raw)
        return txn if txn.raw == raw else read_txn(raw)
