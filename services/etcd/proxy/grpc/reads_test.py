"""The cache's limits, and serializable ordering against a member that lags."""

import asyncio
from types import SimpleNamespace

from services.etcd.api import rpc_pb2
from services.etcd.proxy.grpc.reads import RANGE, RangeCache, Reads, header_of
from services.lib.transport.errors import GrpcError, Status

CALL = SimpleNamespace(metadata=(), deadline=None)


def test_the_cache_evicts_the_least_recently_used():
    cache = RangeCache(max_entries=2, max_bytes=10)
    cache.put(b"a", b"1")
    cache.put(b"b", b"2")
    cache.get(b"a")
    cache.put(b"c", b"3")
    assert [cache.get(key) for key in (b"a", b"b", b"c")] == [b"1", None, b"3"]
    cache.put(b"d", b"too large to keep")
    assert len(cache) == 0


class LaggingMember:
    """Is at revision 5 for serializable reads, and at 9 for linearizable ones."""

    async def call(self, path, raw, *_, **__):
        if path == RANGE:
            reads = [rpc_pb2.RangeRequest.FromString(raw)]
        else:
            txn = rpc_pb2.TxnRequest.FromString(raw)
            reads = [op.request_range for op in (*txn.success, *txn.failure)]
        revision = 5 if all(read.serializable for read in reads) else 9
        return rpc_pb2.RangeResponse(header={"revision": revision}).SerializeToString()


def test_ordering_repeats_a_stale_read_as_a_linearizable_one():
    read = rpc_pb2.RangeRequest(key=b"k", serializable=True)
    txn = rpc_pb2.TxnRequest(success=[{"request_range": read}]).SerializeToString()

    async def revisions(ordered):
        reads = Reads(LaggingMember(), ordered)
        responses = [await reads.range(read.SerializeToString(), CALL) for _ in range(2)]
        return [header_of(each).revision for each in (*responses, await reads.txn(txn, CALL))]

    assert asyncio.run(revisions(False)) == [5, 5, 5]
    assert asyncio.run(revisions(True)) == [9, 9, 9]


class FullMember(LaggingMember):
    """Rejects all transactions, as etcd 3.4 does when it is over its quota."""

    async def call(self, path, raw, *_, **__):
        if path != RANGE:
            raise GrpcError(Status.RESOURCE_EXHAUSTED, "database space exceeded")
        return await super().call(path, raw)


def test_permissions_can_be_checked_on_a_full_member():
    async def check():
        return await Reads(FullMember(), False).checks.get(((), b"k", b""))

    assert asyncio.run(check()).revision == 5
