import pytest

from services.etcd.raft.model import ConfState
from services.etcd.v2.store.errors import V2Error
from services.etcd.v2.store.testkit import Cluster, in_loop, plain


def summary(events):
    return [(event.action, event.node.key) for event in events]


@in_loop
async def test_a_watch_without_stream_ends_with_its_first_event_from_the_index_on():
    cluster = Cluster()
    cluster.v3_put(b"/a")
    _, past = cluster.first.watch(b"/a", False, since=1, stream=False)
    _, future = cluster.first.watch(b"/a", False, since=4, stream=False)
    assert not past
    for _ in range(3):
        await cluster.write("PUT", b"/a")
    assert [event.index for event in past + future] == [2, 4]
    assert cluster.first.v2.stats()["watchers"] == 0


@in_loop
async def test_hidden_nodes_reach_only_watches_at_or_below_the_hidden_name():
    cluster = Cluster()
    watched = [(b"/", True), (b"/a/_h", False), (b"/a/_h", True), (b"/a/_h/k", False)]
    received = [cluster.first.watch(path, recursive)[1] for path, recursive in watched]
    await cluster.write("PUT", b"/a/_h/k")
    assert list(map(len, received)) == [0, 0, 1, 1]


@pytest.mark.parametrize("action", ["delete", "expire"])
@in_loop
async def test_the_removal_of_a_directory_wakes_the_watches_of_its_nodes(action):
    cluster = Cluster()
    await cluster.write("PUT", b"/d", dir=True, ttl=5)
    await cluster.write("PUT", b"/d/sub/_k", ttl=50)
    paths = [b"/d", b"/d/sub", b"/d/sub/_k", b"/d/absent", b"/d2"]
    received = [cluster.first.watch(path, False)[1] for path in paths]
    if action == "delete":
        await cluster.write("DELETE", b"/d", recursive=True)
    cluster.tick(5)
    assert list(map(summary, received)) == [[(action, b"/d")]] * 3 + [[]] * 2
    _, past = cluster.first.watch(b"/d/absent", False, since=1)
    await cluster.settle()
    assert summary(past) == [(action, b"/d")]


@in_loop
async def test_a_past_event_shows_the_ttl_at_its_time():
    cluster = Cluster()
    await cluster.write("PUT", b"/a", b"v", ttl=100)
    cluster.tick(10.5)
    await cluster.write("DELETE", b"/a", prev_value=b"v")
    cluster.tick(1000)
    _, events = cluster.first.watch(b"/a", since=1)
    await cluster.settle()
    assert summary(events) == [("set", b"/a"), ("compareAndDelete", b"/a")]
    assert (events[0].node.ttl, events[1].previous.ttl) == (100, 90)


@in_loop
async def test_history_lasts_until_compaction():
    cluster = Cluster()
    cluster.v3_put(b"/a")
    for _ in range(2500):
        cluster.v3_put(b"/other")
    cluster.v3_put(b"/a")
    _, events = cluster.first.watch(b"/a", since=2)
    await cluster.settle(10)
    assert [event.index for event in events] == [2, 2503]
    cluster.compact()
    with pytest.raises(V2Error) as raised:
        cluster.first.watch(b"/a", since=2)
    assert plain(raised.value) == (401, "the requested history has been cleared [2504/2]", 2503)
    cluster.v3_put(b"/a")
    assert events[-1].previous.modified == 2503


@in_loop
async def test_a_slow_watch_resumes_where_it_stalled_or_learns_of_the_compaction():
    cluster, events = Cluster(), []
    watch = cluster.first.v2.watch(b"/", True, 0, True, lambda event: bool(events.append(event)))
    cluster.v3_put(b"/a", b"/b", b"/c")
    cluster.v3_delete(b"/a", b"/c")
    cluster.v3_put(b"/d")
    for count in range(1, 5):
        assert len(events) == count
        watch.resume()
        await cluster.settle()
    assert [event.node.key for event in events] == [b"/a", b"/b", b"/c", b"/a", b"/b"]
    cluster.compact()
    watch.resume()
    await cluster.settle()
    assert plain(events[5])[0] == 401
    assert cluster.first.v2.stats()["watchers"] == 0


@in_loop
async def test_ten_thousand_watches_share_their_events():
    cluster = Cluster()
    cluster.v3_put(b"/a")
    received = [cluster.first.watch(b"/a", since=n % 3)[1] for n in range(10_000)]
    await cluster.settle()
    cluster.v3_put(b"/a")
    assert [len(events) for events in received] == [2 if n % 3 else 1 for n in range(10_000)]
    assert len({id(events[-1]) for events in received}) == 1


@pytest.mark.parametrize("compacted", [False, True])
@in_loop
async def test_a_snapshot_from_the_leader_loses_no_event_silently(compacted):
    cluster = Cluster(2)
    follower = cluster.members.pop()
    _, events = follower.watch(b"/")
    await cluster.write("PUT", b"/a", prev_exist=False)
    if compacted:
        cluster.compact()
    follower.machine.load(cluster.first.machine.dump(ConfState((1, 2))))
    await cluster.settle()
    assert [plain(event)[0] for event in events] == [401 if compacted else "create"]


@in_loop
async def test_a_failing_watch_is_ended_without_disturbing_the_commit():
    cluster = Cluster()
    cluster.first.v2.watch(b"/a", False, 0, True, lambda event: 1 / 0)
    _, events = cluster.first.watch(b"/a")
    await cluster.write("PUT", b"/a")
    assert (len(events), cluster.first.v2.stats()["watchers"]) == (1, 1)
