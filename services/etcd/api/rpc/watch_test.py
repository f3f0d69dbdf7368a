"""Watches: the same requests and changes with upstream etcd and with us; and slow callers."""

from __future__ import annotations

import queue
from collections.abc import Callable, Iterator
from typing import Any

import grpc
import pytest

from services.etcd.api import rpc_pb2 as p
from services.etcd.api.backend import Settings
from services.etcd.api.rpc.testkit import Running, SingleNode, serve
from services.etcd.api.rpc.testkit_upstream import ServerPair, Side, comparable, server_pair
from services.etcd.api.state_machine import Fields
from services.etcd.api.wire import entry
from services.etcd.auth.model import NOBODY
from services.etcd.raft.model import ConfState


class Stream:
    """A watch stream of one side; requests go out as they are given."""

    def __init__(self, side: Side, metadata: tuple[tuple[str, str], ...] = ()) -> None:
        self._requests: queue.SimpleQueue[p.WatchRequest | None] = queue.SimpleQueue()
        self._call = side.stream("Watch", iter(self._requests.get, None), metadata)

    def send(self, request: p.WatchRequest) -> None:
        self._requests.put(request)

    def next(self) -> p.WatchResponse:
        response: p.WatchResponse = next(self._call)
        return response

    def close(self) -> None:
        self._requests.put(None)
        self._call.cancel()


class Streams:
    """One stream of each side. `next` takes a response from both and compares."""

    def __init__(self, both: ServerPair) -> None:
        self._theirs, self._ours = Stream(both.theirs), Stream(both.ours)

    def create(self, key: bytes, end: bytes = b"", **fields: Any) -> p.WatchResponse:
        request = p.WatchCreateRequest(key=key, range_end=end, **fields)
        self.send(p.WatchRequest(create_request=request))
        return self.next()

    def cancel(self, number: int) -> p.WatchResponse:
        self.send(p.WatchRequest(cancel_request=p.WatchCancelRequest(watch_id=number)))
        return self.next()

    def progress(self) -> p.WatchResponse:
        self.send(p.WatchRequest(progress_request=p.WatchProgressRequest()))
        return self.next()

    def send(self, request: p.WatchRequest) -> None:
        self._theirs.send(request)
        self._ours.send(request)

    def next(self) -> p.WatchResponse:
        theirs, ours = self._theirs.next(), self._ours.next()
        assert comparable(ours) == comparable(theirs)
        return ours

    def next_numbers(self, count: int) -> list[int]:
        """The watchers that the next responses are for, whatever their order."""
        theirs = sorted(self._theirs.next().watch_id for _ in range(count))
        assert sorted(self._ours.next().watch_id for _ in range(count)) == theirs
        return theirs

    def close(self) -> None:
        self._theirs.close()
        self._ours.close()


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerPair]:
    settings = Settings(progress_interval=0.5)
    folder = tmp_path_factory.mktemp("etcd")
    with server_pair(
        folder, settings, {"experimental-watch-progress-notify-interval": "500ms"}
    ) as pair:
        yield pair


@pytest.fixture()
def streams(both: ServerPair) -> Iterator[Streams]:
    both.same("DeleteRange", p.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
    pair = Streams(both)
    yield pair
    pair.close()


def put(both: ServerPair, key: bytes, value: bytes = b"v") -> None:
    both.same("Put", p.PutRequest(key=key, value=value))


def delete(both: ServerPair, key: bytes, end: bytes = b"") -> None:
    both.same("DeleteRange", p.DeleteRangeRequest(key=key, range_end=end))


def test_events_of_a_key(both: ServerPair, streams: Streams) -> None:
    assert streams.create(b"k").created
    put(both, b"other")
    put(both, b"k")
    assert streams.next().events[0].kv.value == b"v"
    put(both, b"k", b"w")
    streams.next()
    delete(both, b"k")
    assert streams.next().events[0].type == 1


def test_a_transaction_is_one_response(both: ServerPair, streams: Streams) -> None:
    streams.create(b"a", b"z")
    ops = [p.RequestOp(request_put=p.PutRequest(key=k)) for k in (b"b", b"a", b"zz")]
    both.same("Txn", p.TxnRequest(success=ops))
    assert [event.kv.key for event in streams.next().events] == [b"b", b"a"]
    delete(both, b"a", b"z")
    assert len(streams.next().events) == 2


def test_previous_values(both: ServerPair, streams: Streams) -> None:
    streams.create(b"k", prev_kv=True)
    put(both, b"k")
    assert not streams.next().events[0].HasField("prev_kv")
    put(both, b"k", b"w")
    assert streams.next().events[0].prev_kv.value == b"v"
    delete(both, b"k")
    assert streams.next().events[0].prev_kv.value == b"w"


def test_filters(both: ServerPair, streams: Streams) -> None:
    streams.create(b"k", filters=[p.WatchCreateRequest.NOPUT])
    streams.create(b"k", filters=[p.WatchCreateRequest.NODELETE])
    put(both, b"k")
    assert streams.next().watch_id == 1
    delete(both, b"k")
    assert streams.next().watch_id == 0


def test_history(both: ServerPair, streams: Streams) -> None:
    start = both.revision + 1
    for value in (b"1", b"2", b"3"):
        put(both, b"k", value)
    delete(both, b"k")
    streams.create(b"k", start_revision=start, prev_kv=True)
    assert len(streams.next().events) == 4
    put(both, b"k")
    streams.next()


def test_start_in_the_future(both: ServerPair, streams: Streams) -> None:
    streams.create(b"k", start_revision=both.revision + 2)
    put(both, b"k", b"too early")
    put(both, b"k", b"in time")
    assert streams.next().events[0].kv.value == b"in time"


def test_compacted(both: ServerPair, streams: Streams) -> None:
    start = both.revision
    put(both, b"k")
    both.same("Compact", p.CompactionRequest(revision=both.revision, physical=True))
    streams.create(b"k", start_revision=start)
    answer = streams.next()
    assert answer.canceled and answer.compact_revision == both.revision
    put(both, b"k")
    # Nothing came of the put: the next thing said is the answer to this.
    assert streams.create(b"k").created


def test_a_compacted_watch_keeps_its_number_until_it_is_cancelled(
    both: ServerPair, streams: Streams
) -> None:
    put(both, b"k")
    both.same("Compact", p.CompactionRequest(revision=both.revision, physical=True))
    # Below all revisions there are, which is compacted.
    assert streams.create(b"k", start_revision=-1).watch_id == 0
    assert streams.next().compact_revision == both.revision
    assert streams.create(b"k", watch_id=0).watch_id == 1
    # No progress is told meanwhile: the next thing said is the answer to the cancellation.
    streams.send(p.WatchRequest(progress_request=p.WatchProgressRequest()))
    assert streams.cancel(0).canceled
    assert streams.progress().watch_id == -1


@pytest.mark.parametrize(
    ("key", "end"),
    [(b"", b""), (b"", b"\0"), (b"\0", b"\0"), (b"a", b"\0"), (b"b", b"a"), (b"a", b"a")],
    ids=repr,
)
def test_odd_ranges(both: ServerPair, streams: Streams, key: bytes, end: bytes) -> None:
    answer = streams.create(key, end)
    put(both, b"c")
    if not answer.canceled and end:
        streams.next()
    streams.create(b"x")


def test_numbers(both: ServerPair, streams: Streams) -> None:
    assert streams.create(b"a", watch_id=1).watch_id == 1
    assert streams.create(b"b").watch_id == 0
    assert streams.create(b"c").watch_id == 2
    assert streams.create(b"d", watch_id=2).canceled
    assert streams.cancel(1).canceled
    assert streams.create(b"e", watch_id=1).watch_id == 1
    assert streams.create(b"e", watch_id=-5).watch_id == -5
    put(both, b"e")
    assert streams.next_numbers(2) == [-5, 1]


def test_cancelling(both: ServerPair, streams: Streams) -> None:
    streams.create(b"k")
    streams.create(b"k")
    streams.cancel(0)
    # Of what does not exist there is no answer.
    streams.send(p.WatchRequest(cancel_request=p.WatchCancelRequest(watch_id=7)))
    put(both, b"k")
    assert streams.next().watch_id == 1


def test_progress_on_request(both: ServerPair, streams: Streams) -> None:
    # Without watchers there is no answer.
    streams.send(p.WatchRequest(progress_request=p.WatchProgressRequest()))
    streams.create(b"k")
    put(both, b"other")
    assert streams.progress().watch_id == -1
    streams.create(b"l")
    assert streams.progress().header.revision == both.revision


def test_progress_by_itself(both: ServerPair, streams: Streams) -> None:
    streams.create(b"k")
    streams.create(b"k", progress_notify=True)
    put(both, b"other")
    answer = streams.next()
    assert (answer.watch_id, len(answer.events)) == (1, 0)
    assert answer.header.revision == both.revision
    assert streams.next().watch_id == 1


def test_empty_request(both: ServerPair, streams: Streams) -> None:
    streams.send(p.WatchRequest())
    assert streams.create(b"k").created


def test_fragments(both: ServerPair, streams: Streams) -> None:
    """Events of one revision that are too large for one response."""
    for key in (b"a", b"b", b"c", b"d", b"e"):
        put(both, key, b"v" * 700_000)
    streams.create(b"a", b"z", fragment=True, prev_kv=True)
    delete(both, b"a", b"z")
    pieces = [streams.next() for _ in range(3)]
    assert [(len(piece.events), piece.fragment) for piece in pieces] == [
        (2, True),
        (2, True),
        (1, False),
    ]


# ---- what cannot be compared


@pytest.fixture()
def running() -> Iterator[Running]:
    with serve() as node:
        yield node


def test_slow_caller_costs_no_memory_and_misses_nothing(running: Running) -> None:
    side = Side(running.target)
    stream = Stream(side)
    stream.send(p.WatchRequest(create_request=p.WatchCreateRequest(key=b"k")))
    assert stream.next().created
    count = 200
    for number in range(count):
        value = b"%d" % number + bytes(100_000)
        side.call("Put", p.PutRequest(key=b"k", value=value))
    hub = running.node.machine.hub
    assert hub.slow == 1
    seen: list[bytes] = []
    while len(seen) < count:
        seen += [event.kv.value.rstrip(b"\0") for event in stream.next().events]
    assert seen == [b"%d" % number for number in range(count)]
    side.call("Put", p.PutRequest(key=b"k", value=b"after"))
    assert stream.next().events[0].kv.value == b"after"
    assert hub.slow == 0
    stream.close()


def test_watchers_follow_a_snapshot(running: Running) -> None:
    """A member that was behind gets the state whole; its watchers hear what they missed."""
    side = Side(running.target)
    stream = Stream(side)
    stream.send(p.WatchRequest(create_request=p.WatchCreateRequest(key=b"k")))
    assert stream.next().created
    ahead = SingleNode()
    for value in (b"1", b"2"):
        request_id = ahead.next_id()
        put = p.PutRequest(key=b"k", value=value).SerializeToString()
        ahead.machine.apply(request_id, 2, entry(request_id, NOBODY, Fields.PUT, put), 0.0)
    chunks = list(ahead.machine.dump(ConfState((ahead.member_id,))))
    running.call(lambda: running.node.machine.load(chunks))
    seen: list[bytes] = []
    while len(seen) < 2:
        seen += [event.kv.value for event in stream.next().events]
    assert seen == [b"1", b"2"]
    stream.close()


NEEDS_LEADER = (("hasleader", "true"),)


def failure(call: Callable[[], object]) -> tuple[grpc.StatusCode, str]:
    with pytest.raises(grpc.RpcError) as caught:
        call()
    return caught.value.code(), caught.value.details() or ""


def test_no_leader(running: Running) -> None:
    running.node.leader = 0
    stream = Stream(Side(running.target), NEEDS_LEADER)
    assert failure(stream.next) == (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
    stream.close()


def test_leader_lost(running: Running) -> None:
    side = Side(running.target)
    streams = [Stream(side, NEEDS_LEADER), Stream(side)]
    for stream in streams:
        stream.send(p.WatchRequest(create_request=p.WatchCreateRequest(key=b"k")))
        assert stream.next().created

    def lose() -> None:
        for callback in list(running.node.leader_lost):
            callback()

    running.call(lose)
    assert failure(streams[0].next) == (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
    side.call("Put", p.PutRequest(key=b"k"))
    assert streams[1].next().events
    assert not running.node.leader_lost
    for stream in streams:
        stream.close()


def test_watchers_go_with_their_stream(running: Running) -> None:
    side = Side(running.target)
    first, second = Stream(side), Stream(side)
    for stream in (first, second):
        stream.send(p.WatchRequest(create_request=p.WatchCreateRequest(key=b"k")))
        stream.next()
    first.close()
    # The end of the stream travels ahead of this request, on the same connection.
    side.call("Put", p.PutRequest(key=b"k"))
    assert second.next().events
    assert len(running.node.machine.hub) == 1
    second.close()
