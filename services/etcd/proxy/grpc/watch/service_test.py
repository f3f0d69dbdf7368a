"""Watches through a real proxy in front of our server."""

import re
from pathlib import Path

import grpc
import pytest

from services.etcd.client.testkit import cluster
from services.etcd.proxy.grpc.testkit import OUR_ETCD, Api, eventually, metric, proxy


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    directory = tmp_path_factory.mktemp("watch")
    options = {"experimental-watch-progress-notify-interval": "300ms"}
    with (
        cluster(directory, program=OUR_ETCD, options=options) as members,
        proxy(directory, f"--endpoints={members[0].endpoint}") as front,
    ):
        yield members[0], front


@pytest.fixture
def api(nodes):
    with Api(nodes[1].endpoint) as client:
        yield client
    eventually(lambda: watchers(nodes[0]) == 0)


def watchers(member):
    return metric(member.endpoint, "etcd_debugging_mvcc_watcher_total")


def revisions(stream, last):
    seen = []
    while not seen or seen[-1] < last:
        seen += [event.kv.mod_revision for event in stream.receive().events]
    return seen


def test_many_watchers_cost_the_store_one(nodes, api):
    streams = [api.duplex("Watch") for _ in range(4)]
    for stream in streams:
        for _ in range(500):
            stream.send(create_request={"key": b"many/", "range_end": b"many0"})
    for stream in streams:
        assert [stream.receive().watch_id for _ in range(500)] == list(range(500))
    api.Put(key=b"many/a", value=b"v")
    for stream in streams:
        got = [stream.receive() for _ in range(500)]
        assert {(r.watch_id, r.events[0].kv.value) for r in got} == {(i, b"v") for i in range(500)}
    assert watchers(nodes[0]) == 1
    assert metric(nodes[1].endpoint, "etcd_grpc_proxy_watchers_coal", "/proxy/metrics") == 1999


def test_watchers_of_old_and_future_revisions_get_their_events_and_merge(nodes, api):
    written = [api.Put(key=b"old").header.revision for _ in range(5)]
    now = api.Put(key=b"other").header.revision
    starts = [now + 2, 0, written[3], written[0], written[3]]
    streams = [api.duplex("Watch") for _ in starts]
    for stream, start in zip(streams, starts, strict=True):
        assert stream.create(b"old", start_revision=start).header.revision == now
    eventually(lambda: watchers(nodes[0]) == 1)
    written += [api.Put(key=b"old").header.revision for _ in range(2)]
    for stream, start in zip(streams, starts, strict=True):
        assert revisions(stream, written[-1]) == [r for r in written if r >= (start or now)]


def test_responses_equal_those_of_the_member(nodes, api):
    requests = [
        {"key": b"same"},
        {"key": b"same", "prev_kv": True, "watch_id": 2},
        {"key": b"same", "filters": ["NOPUT"]},
        {"key": b"same", "filters": ["NODELETE"]},
        {"key": b"same", "watch_id": 2},
        {"key": b"b", "range_end": b"a"},
        {"key": b"", "range_end": b"\0"},
    ]
    with Api(nodes[0].endpoint) as direct:
        ours, theirs = api.duplex("Watch"), direct.duplex("Watch")
        for request in requests:
            assert ours.create(**request) == theirs.create(**request)
        for write in (api.Put, api.Put, api.DeleteRange):
            write(key=b"same")
            got = [sorted(str(s.receive()) for _ in range(4)) for s in (ours, theirs)]
            assert got[0] == got[1]
        api.Put(key=b"same")
        for stream in (ours, theirs):
            assert all(stream.receive().events for _ in range(4))
            stream.send(progress_request={})
        assert ours.receive() == theirs.receive()
        for stream in (ours, theirs):
            stream.send(cancel_request={"watch_id": 77})
            stream.send(cancel_request={"watch_id": 2})
        assert ours.receive() == theirs.receive()


def test_progress_follows_the_history_and_reaches_only_those_who_asked(api):
    first = api.Put(key=b"progress").header.revision
    now = api.Put(key=b"other").header.revision
    stream = api.duplex("Watch")
    stream.create(b"progress", start_revision=first)
    stream.send(progress_request={})
    assert stream.receive().events
    answer = stream.receive()
    assert (answer.watch_id, answer.header.revision) == (-1, now)
    asked = stream.create(b"progress", progress_notify=True).watch_id
    for _ in range(2):
        notice = stream.receive()
        assert (notice.watch_id, notice.header.revision, len(notice.events)) == (asked, now, 0)


def test_compaction_ends_only_the_watchers_that_are_behind(api):
    live, late = api.duplex("Watch"), api.duplex("Watch")
    live.create(b"compact")
    written = [api.Put(key=b"compact").header.revision for _ in range(3)]
    api.Compact(revision=written[2])
    assert late.create(b"compact", start_revision=written[0]).created
    ended = late.receive()
    assert (ended.canceled, ended.compact_revision, ended.watch_id) == (True, written[2], 0)
    written.append(api.Put(key=b"compact").header.revision)
    assert revisions(live, written[-1]) == written


def test_a_large_response_is_fragmented_on_request(api):
    for index in range(3):
        api.Put(key=b"big/%d" % index, value=bytes(1 << 20))
    pieces, whole = api.duplex("Watch"), api.duplex("Watch")
    pieces.create(b"big/", range_end=b"big0", prev_kv=True, fragment=True)
    whole.create(b"big/", range_end=b"big0", prev_kv=True)
    api.DeleteRange(key=b"big/", range_end=b"big0")
    assert [pieces.receive().fragment for _ in range(3)] == [True, True, False]
    assert len(whole.receive().events) == 3


def test_a_client_that_does_not_read_costs_bounded_memory_and_loses_nothing(nodes, api):
    def peak_mib():
        status = Path(f"/proc/{nodes[1].process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10

    with Api(nodes[1].endpoint) as other:
        slow, fast = other.duplex("Watch"), api.duplex("Watch")
        slow.send(create_request={"key": b"slow"})
        eventually(lambda: watchers(nodes[0]) == 1)
        fast.create(b"slow")
        before, written = peak_mib(), []
        for _ in range(100):
            written.append(api.Put(key=b"slow", value=bytes(1 << 19)).header.revision)
            assert fast.receive().events[0].kv.mod_revision == written[-1]
        assert peak_mib() - before < 30
        assert revisions(slow, written[-1]) == written
        eventually(lambda: watchers(nodes[0]) == 1)


def test_a_malformed_request_fails_its_call_only(api):
    call = api.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([b"\xff"]), timeout=30)
    with pytest.raises(grpc.RpcError, match="failed to unmarshal"):
        next(call)
    assert api.duplex("Watch").create(b"k").created
