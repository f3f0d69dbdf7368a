import asyncio
from random import Random

import pytest

from services.etcd.v2.store import layout
from services.etcd.v2.store.model import SECOND, Write
from services.etcd.v2.store.testkit import Cluster, in_loop


def number(event):
    return int(event.node.key.rpartition(b"/")[2])


@in_loop
async def test_concurrent_posts_to_one_member_are_named_after_their_index():
    cluster = Cluster()
    calls = [cluster.first.begin(Write("POST", b"/q/%d" % (n // 2))) for n in range(200)]
    await cluster.settle()
    assert [(number(event), event.index) for (event,) in calls] == [(n, n) for n in range(2, 202)]
    assert len(cluster.log) == 200


@pytest.mark.parametrize("seed", range(2))
@in_loop
async def test_slow_members_get_their_turn_and_names_increase(seed):
    random, cluster = Random(seed), Cluster(3)
    leader, *followers = cluster.members
    slow = [member.begin(Write("POST", b"/q")) for member in followers * 5]
    calls = list(slow)
    for _ in range(300):
        if all(slow):
            break
        if calls[-1] or len(calls) == len(slow):
            calls += [leader.begin(Write("POST", b"/q")) for _ in range(4)]
        leader.send()
        leader.apply()
        cluster.v3_delete(b"/q/", b"/q0")
        for follower in followers:
            if random.random() < 0.3:
                follower.send()
                follower.apply()
        await asyncio.sleep(0.001)
    assert all(slow)
    while not all(calls) or layout.TURNS in b"".join(leader.keys()):
        await cluster.settle()

    events = sorted((event for (event,) in calls), key=lambda event: event.index)
    numbers = [number(event) for event in events]
    assert numbers == sorted(set(numbers))
    assert all(number(event) <= event.index for event in events)
    assert len(cluster.log) < 6 * len(calls) + 300
    alone = await cluster.write("POST", b"/q")
    assert number(alone) == alone.index


@in_loop
async def test_the_turn_of_a_failed_member_is_ended():
    cluster = Cluster()
    cluster.v3_put(layout.TURNS + b"dead")
    outcomes = cluster.first.begin(Write("POST", b"/q"))
    await cluster.settle()
    assert not outcomes
    cluster.time += 2 * SECOND
    while not outcomes:
        await cluster.settle()
    assert number(outcomes[0]) == outcomes[0].index


@in_loop
async def test_names_continue_after_an_import_and_skip_those_that_are_taken():
    cluster = Cluster()
    cluster.v3_put(layout.SEQUENCE, b"/q/%020d" % 501, value=b"%020d" % 500)
    assert [number(await cluster.write("POST", b"/q")) for _ in range(2)] == [502, 503]
