"""Reads: permission checks, the cache of serializable ranges, and serializable ordering.

A cached response is used only after the member has confirmed that the caller may read the range
and that the revision is unchanged. That check reads no keys, and concurrent callers share it. So
the cache is never stale, even if other clients write or permissions change.

With *ordering* (`--experimental-serializable-ordering`), a serializable read must not return an
older revision than the *floor*, the highest revision that had been read when the request arrived.
If it does, or if there is no floor yet, it is repeated as a linearizable read.
"""

from __future__ import annotations

import contextlib
from collections import OrderedDict

from services.etcd.api import rpc_pb2
from services.etcd.proxy.grpc.coalescing import Coalescer
from services.etcd.proxy.grpc.upstream import Upstream
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.grpc import Metadata
from services.lib.transport.stream_calls import StreamCall

RANGE = "/etcdserverpb.KV/Range"
TXN = "/etcdserverpb.KV/Txn"

_MAX_ENTRIES = 2048
_MAX_BYTES = 64 << 20


def header_of(response: bytes) -> rpc_pb2.ResponseHeader:
    """Return the header of any response. It is field 1 of all of them."""
    # Usually the header comes first: its tag, a one-byte length, and its fields. The rest of the
    # response then need not be parsed.
    if response[:1] == b"\x0a" and response[1] < 0x80:
        header_size = response[1]
        response = response[: 2 + header_size]
    # CompactionResponse has no field but the header, so it can parse any response.
    return rpc_pb2.CompactionResponse.FromString(response).header


class RangeCache:
    """The most recently used responses, by serialised request."""

    def __init__(self, max_entries: int = _MAX_ENTRIES, max_bytes: int = _MAX_BYTES) -> None:
        self._responses: OrderedDict[bytes, bytes] = OrderedDict()
        self._max_entries = max_entries
        self._max_bytes = max_bytes
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._responses)

    def get(self, request: bytes) -> bytes | None:
        """Return the cached response, if any."""
        if request in self._responses:
            self._responses.move_to_end(request)
        return self._responses.get(request)

    def put(self, request: bytes, response: bytes) -> None:
        """Store a response, and evict the oldest ones beyond the limits."""
        if request in self._responses:
            self._bytes -= len(request) + len(self._responses.pop(request))
        self._responses[request] = response
        self._bytes += len(request) + len(response)
        while len(self._responses) > self._max_entries or self._bytes > self._max_bytes:
            old_request, old_response = self._responses.popitem(last=False)
            self._bytes -= len(old_request) + len(old_response)


class Reads:
    """The handlers of Range and Txn."""

    def __init__(self, cluster: Upstream, ordered: bool) -> None:
        self.checks = Coalescer(self._check)
        """Gives the member's current header if (metadata, key, range end) may be read."""
        self.cache = RangeCache()
        self.serializable_reads = 0
        self.misses = 0
        self._cluster = cluster
        self._ranges = Coalescer(self._cached_range)
        self._ordered = ordered
        self._revision: int | None = None
        """With ordering, the highest revision read so far. None before the first read."""

    async def range(self, raw: bytes, call: StreamCall) -> bytes:
        """Serve a Range request."""
        request = rpc_pb2.RangeRequest.FromString(raw)
        floor = self._revision
        if request.serializable:
            self.serializable_reads += 1
            response = await self._ranges.get((call.metadata, raw))
            if self._is_in_order(response, floor):
                return self._note(response)
            request.serializable = False  # the response may be too old, so read linearizably
            raw = request.SerializeToString()
        response = await self._cluster.call(
            RANGE, raw, call.metadata, call.deadline, repeatable=True
        )
        return self._note(response)

    async def txn(self, raw: bytes, call: StreamCall) -> bytes:
        """Serve a Txn request."""
        floor = self._revision
        response = await self._cluster.call(TXN, raw, call.metadata, call.deadline)
        if not self._is_in_order(response, floor):
            request = rpc_pb2.TxnRequest.FromString(raw)
            ops = (*request.success, *request.failure)
            # Only a transaction that consists of serializable reads can be stale and be repeated.
            if all(op.request_range.serializable for op in ops):
                for op in ops:
                    op.request_range.serializable = False
                raw = request.SerializeToString()
                response = await self._cluster.call(TXN, raw, call.metadata, call.deadline)
        return self._note(response)

    def _is_in_order(self, response: bytes, floor: int | None) -> bool:
        """Return whether ordering is off, or the response is at least at the revision `floor`."""
        return not self._ordered or (floor is not None and header_of(response).revision >= floor)

    def _note(self, response: bytes) -> bytes:
        """Record the response's revision for ordering, and return the response."""
        if self._ordered:
            self._revision = max(self._revision or 0, header_of(response).revision)
        return response

    async def _cached_range(self, metadata_and_request: tuple[Metadata, bytes]) -> bytes:
        metadata, raw = metadata_and_request
        request = rpc_pb2.RangeRequest.FromString(raw)
        if (cached := self.cache.get(raw)) is not None:
            with contextlib.suppress(GrpcError):  # then the read itself reports the error
                current = await self.checks.get((metadata, request.key, request.range_end))
                if current == header_of(cached):
                    return cached
        self.misses += 1
        response = await self._cluster.call(RANGE, raw, metadata, repeatable=True)
        if request.revision <= 0:  # a compaction removes old revisions without changing the header
            self.cache.put(raw, response)
        return response

    async def _check(
        self, metadata_and_range: tuple[Metadata, bytes, bytes]
    ) -> rpc_pb2.ResponseHeader:
        """Return the member's current header. Raises GrpcError if the range may not be read."""
        # A transaction without comparisons takes its success branch, which is empty here. The
        # member checks the permissions for the failure branch too, but reads no keys.
        metadata, key, end = metadata_and_range
        read = rpc_pb2.RangeRequest(key=key, range_end=end, serializable=True, count_only=True)
        request = rpc_pb2.TxnRequest(failure=[rpc_pb2.RequestOp(request_range=read)])
        raw = request.SerializeToString()
        try:
            return header_of(await self._cluster.call(TXN, raw, metadata, repeatable=True))
        except GrpcError as error:
            if error.status is not Status.RESOURCE_EXHAUSTED:
                raise
        # A member that is over its quota rejects even a transaction that only reads.
        raw = read.SerializeToString()
        return header_of(await self._cluster.call(RANGE, raw, metadata, repeatable=True))
