"""Differential tests: the store and upstream etcd must respond identically to the same requests."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path
from threading import Event

import grpc
import pytest

from services.etcd.api import rpc_pb2 as pb
from services.etcd.api import rpc_pb2_grpc as rpc
from services.etcd.client.testkit import cluster
from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.mvcc.events import Batch
from services.etcd.mvcc.query import RangeQuery
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.txn import WriteTxn
from services.etcd.mvcc.watch_hub import WatchHub
from services.etcd.mvcc.watcher import Watcher
from services.etcd.state.wire import range_from_proto

STEPS = 250
TIMEOUT = 20.0
KEYS = [b"k%02d" % n for n in range(18)] + [b"\0", b"\xff\xff", b"p/a", b"p/b\xff"]
ENDS = [*KEYS, b"", b"", b"\0", b"p0", b"l"]
VALUES = [b"", b"a", b"b" * 3, b"c" * 300]


class StorePair:
    """A local store and an upstream etcd member that receive the same random requests."""

    def __init__(self, channel: grpc.Channel, seed: int) -> None:
        self.random = random.Random(seed)
        self.kv = rpc.KVStub(channel)
        self.maintenance = rpc.MaintenanceStub(channel)
        self.watches = rpc.WatchStub(channel)
        self.leases = rpc.LeaseStub(channel)
        self.store = Store()
        self.hub = WatchHub(self.store)

    def step(self) -> None:
        """Run one random operation on both sides."""
        actions = (self.put, self.put, self.put, self.delete, self.txn, self.range, self.range)
        self.random.choice((*actions, self.compact if self.random.random() < 0.2 else self.put))()

    def key(self) -> bytes:
        return self.random.choice(KEYS)

    def end(self) -> bytes:
        return self.random.choice(ENDS)

    def put(self) -> None:
        request = pb.PutRequest(key=self.key(), value=self.random.choice(VALUES), prev_kv=True)
        theirs = self.kv.Put(request, timeout=TIMEOUT)
        txn = self.store.begin()
        previous = txn.put(request.key, request.value)
        assert txn.end() == theirs.header.revision
        assert (previous or b"") == theirs.prev_kv.SerializeToString()

    def delete(self) -> None:
        request = pb.DeleteRangeRequest(key=self.key(), range_end=self.end(), prev_kv=True)
        if self.random.random() < 0.7:
            request.range_end = b""
        theirs = self.kv.DeleteRange(request, timeout=TIMEOUT)
        txn = self.store.begin()
        deleted = txn.delete_range(request.key, request.range_end)
        assert txn.end() == theirs.header.revision
        assert deleted == [pair.SerializeToString() for pair in theirs.prev_kvs]
        assert len(deleted) == theirs.deleted

    def txn(self) -> None:
        """Run a transaction of puts and deletions on distinct keys, mixed with range requests."""
        operations = []
        for key in self.random.sample(KEYS, self.random.randrange(1, 8)):
            draw = self.random.random()
            if draw < 0.5:
                put = pb.PutRequest(key=key, value=self.random.choice(VALUES), prev_kv=True)
                operations.append(pb.RequestOp(request_put=put))
            elif draw < 0.8:
                deletion = pb.DeleteRangeRequest(key=key, prev_kv=True)
                operations.append(pb.RequestOp(request_delete_range=deletion))
            else:
                operations.append(pb.RequestOp(request_range=self.query()))
        theirs = self.kv.Txn(pb.TxnRequest(success=operations), timeout=TIMEOUT)
        txn = self.store.begin()
        for operation, response in zip(operations, theirs.responses, strict=True):
            self.compare_operation(txn, operation, response)
        assert txn.end() == theirs.header.revision

    def compare_operation(
        self, txn: WriteTxn, operation: pb.RequestOp, response: pb.ResponseOp
    ) -> None:
        if operation.HasField("request_put"):
            put = operation.request_put
            previous = txn.put(put.key, put.value)
            assert (previous or b"") == response.response_put.prev_kv.SerializeToString()
        elif operation.HasField("request_delete_range"):
            deleted = txn.delete_range(operation.request_delete_range.key)
            pairs = response.response_delete_range.prev_kvs
            assert deleted == [pair.SerializeToString() for pair in pairs]
        else:
            self.compare_range(txn, operation.request_range, response.response_range)

    def query(self) -> pb.RangeRequest:
        """Return a range request for the current revision, with random options."""
        rng = self.random

        def bound() -> int:
            return rng.choice((0, 0, 0, rng.randrange(self.store.revision + 2)))

        return pb.RangeRequest(
            key=self.key(),
            range_end=self.end(),
            limit=rng.choice((0, 0, 1, 3, 100)),
            sort_order=rng.choice(pb.RangeRequest.SortOrder.values()),
            sort_target=rng.choice(pb.RangeRequest.SortTarget.values()),
            keys_only=rng.random() < 0.2,
            count_only=rng.random() < 0.2,
            min_mod_revision=bound(),
            max_mod_revision=bound(),
            min_create_revision=bound(),
            max_create_revision=bound(),
        )

    def range(self) -> None:
        """Compare a range request at a random current, historical or future revision."""
        request = self.query()
        newest = self.store.revision
        request.revision = self.random.choice((0, newest, self.random.randrange(newest + 2)))
        try:
            theirs = self.kv.Range(request, timeout=TIMEOUT)
        except grpc.RpcError as error:
            expected_error = {
                "etcdserver: mvcc: required revision has been compacted": CompactedError,
                "etcdserver: mvcc: required revision is a future revision": FutureRevisionError,
            }[error.details() or ""]
            with pytest.raises(expected_error):
                self.store.range(RangeQuery(request.key, revision=request.revision))
            return
        self.compare_range(self.store, request, theirs)

    def compare_range(
        self, reader: Store | WriteTxn, request: pb.RangeRequest, theirs: pb.RangeResponse
    ) -> None:
        ours = reader.range(range_from_proto(request).query)
        assert ours.records == [pair.SerializeToString() for pair in theirs.kvs]
        assert (ours.count, ours.more) == (theirs.count, theirs.more)
        if theirs.header.revision:
            assert ours.revision == theirs.header.revision

    def compact(self) -> None:
        # Avoid revision 0. After a compaction at 0, upstream etcd responds to every HashKV request
        # for the current revision with the hash cached for that compaction.
        self.compact_at(self.random.randrange(1, self.store.revision + 2))

    def compact_at(self, revision: int) -> None:
        # With `physical`, upstream etcd computes the compaction hash before it responds.
        request = pb.CompactionRequest(revision=revision, physical=True)
        try:
            self.kv.Compact(request, timeout=TIMEOUT)
        except grpc.RpcError:
            with pytest.raises((CompactedError, FutureRevisionError)):
                self.store.compact(revision)
        else:
            self.store.compact(revision)
            self.store.sweep(self.random.randrange(50) + 1)

    def compare_hashes(self) -> None:
        """Compare HashKV at every revision, including compacted revisions."""
        for revision in range(self.store.revision + 1):
            request = pb.HashKVRequest(revision=revision)
            try:
                theirs = self.maintenance.HashKV(request, timeout=TIMEOUT)
            except grpc.RpcError:
                with pytest.raises(CompactedError):
                    self.store.hash_kv(revision)
                continue
            ours = self.store.hash_kv(revision)
            assert (ours.hash, ours.compacted) == (theirs.hash, theirs.compact_revision), revision

    def compare_watch(self, request: pb.WatchCreateRequest) -> None:
        """Watch both sides from a past revision, and compare all events up to the present."""
        ours: list[bytes] = []

        def sink(watcher: Watcher, batch: Batch) -> bool:
            if batch.compacted:
                ours.append(b"compacted %d" % batch.compacted)
            response = pb.WatchResponse.FromString(batch.encode(watcher.prev_kv))
            ours.extend(event.SerializeToString() for event in response.events)
            return True

        watcher = self.hub.watch(
            request.key,
            sink,
            request.range_end,
            start_revision=request.start_revision,
            prev_kv=request.prev_kv,
            no_put=pb.WatchCreateRequest.NOPUT in request.filters,
            no_delete=pb.WatchCreateRequest.NODELETE in request.filters,
        )
        while self.hub.catch_up(7):
            pass
        self.hub.cancel(watcher)
        assert ours == watch_theirs(self.watches, request)


def watch_theirs(stub: rpc.WatchStub, create: pb.WatchCreateRequest) -> list[bytes]:
    """Return upstream etcd's events up to its first progress response, when it has caught up."""
    done = Event()

    def requests() -> Iterator[pb.WatchRequest]:
        yield pb.WatchRequest(create_request=create)
        # etcd ignores progress requests while the watcher is unsynced, so keep sending them.
        while not done.wait(0.02):
            yield pb.WatchRequest(progress_request=pb.WatchProgressRequest())

    events: list[bytes] = []
    stream = stub.Watch(requests(), timeout=TIMEOUT)
    for response in stream:
        if response.compact_revision:
            events.append(b"compacted %d" % response.compact_revision)
        if response.compact_revision or response.watch_id == -1:
            break
        events += [event.SerializeToString() for event in response.events]
    done.set()
    stream.cancel()
    return events


@pytest.fixture()
def channel(tmp_path: Path) -> Iterator[grpc.Channel]:
    """Start a new upstream etcd member and yield a gRPC channel to it."""
    with (
        cluster(tmp_path) as members,
        grpc.insecure_channel(members[0].endpoint) as connection,
    ):
        yield connection


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(3))
def test_history(channel: grpc.Channel, seed: int) -> None:
    pair = StorePair(channel, seed)
    for number in range(STEPS):
        pair.step()
        if number % 50 == 49:
            pair.compare_hashes()
    assert pair.store.compacted > 0


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(3, 5))
def test_historical_watches(channel: grpc.Channel, seed: int) -> None:
    pair = StorePair(channel, seed)
    for _ in range(STEPS):
        pair.step()
    pair.compact_at(max(pair.store.compacted + 1, pair.store.revision - 60))
    filters = [[], [pb.WatchCreateRequest.NOPUT], [pb.WatchCreateRequest.NODELETE]]
    for start in range(pair.store.compacted - 1, pair.store.revision + 3, 4):
        for prev_kv in (False, True):
            request = pb.WatchCreateRequest(
                key=b"\0",
                range_end=pair.random.choice((b"\0", b"k05", b"l")),
                start_revision=max(start, 1),
                prev_kv=prev_kv,
                filters=pair.random.choice(filters),
            )
            pair.compare_watch(request)


def test_leases(channel: grpc.Channel) -> None:
    pair = StorePair(channel, 0)
    lessor = pair.store.lessor
    for lease, ttl in ((7, 100), (2**62, 1), (9, 5000)):
        granted = pair.leases.LeaseGrant(pb.LeaseGrantRequest(ID=lease, TTL=max(ttl, 2)))
        assert lessor.grant(lease, max(ttl, 2), 0.0) == granted.TTL
    for key, lease in ((b"b", 7), (b"a", 7), (b"c", 2**62), (b"a", 9), (b"b", 0), (b"d", 7)):
        pair.kv.Put(pb.PutRequest(key=key, value=b"v", lease=lease), timeout=TIMEOUT)
        txn = pair.store.begin()
        txn.put(key, b"v", lease)
        txn.end()
    pair.kv.DeleteRange(pb.DeleteRangeRequest(key=b"c"))
    txn = pair.store.begin()
    txn.delete_range(b"c")
    txn.end()
    for lease in (7, 9, 2**62):
        ttl_request = pb.LeaseTimeToLiveRequest(ID=lease, keys=True)
        theirs = pair.leases.LeaseTimeToLive(ttl_request, timeout=TIMEOUT)
        ours = lessor.time_to_live(lease, 0.0)
        assert (ours.ttl, ours.keys) == (theirs.grantedTTL, tuple(sorted(theirs.keys)))
    revoked = pair.leases.LeaseRevoke(pb.LeaseRevokeRequest(ID=7), timeout=TIMEOUT)
    txn = pair.store.begin()
    txn.revoke(7)
    assert txn.end() == revoked.header.revision
    pair.compare_hashes()
    pair.compare_range(
        pair.store, request := pb.RangeRequest(key=b"\0", range_end=b"\0"), pair.kv.Range(request)
    )
