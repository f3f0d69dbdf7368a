import asyncio
import time

import pytest

from services.etcd.api import rpc_pb2
from services.etcd.auth.model import ANONYMOUS
from services.etcd.rpc.service_base import ServiceBase
from services.etcd.server.testkit import NAMES, in_group, until
from services.etcd.state.state_machine import RequestField
from services.etcd.v2.store.expiry import Expiry
from services.etcd.v2.store.model import SECOND, Write
from services.etcd.v2.store.service import V2Store
from services.etcd.v2.store.testkit import Cluster, in_loop


@in_loop
async def test_the_leader_expires_a_key_on_time():
    cluster = Cluster()
    await cluster.write("PUT", b"/a", ttl=5)
    assert cluster.tick(4.5) == 0
    assert cluster.first.v2.get(b"/a").node.ttl == 1
    assert cluster.tick(0.5) == 1
    assert not cluster.first.keys()
    assert cluster.tick(100) == 0


@in_loop
async def test_a_follower_waits_longer_and_distrusts_its_wall_clock():
    cluster = Cluster()
    await cluster.write("PUT", b"/a", ttl=5)
    ahead = Expiry(cluster.first.machine.store.keyspace)
    assert not ahead.due(cluster.time + 3600 * SECOND, 0.0, False)
    assert not ahead.due(cluster.time + 3604 * SECOND, 4.0, False)
    assert ahead.due(cluster.time + 3607 * SECOND, 7.0, False)
    assert [cluster.tick(seconds, leading=False) for seconds in (0, 5.5, 0.5)] == [0, 0, 1]


@in_loop
async def test_the_leader_distrusts_the_clock_of_a_write_that_it_has_witnessed():
    cluster = Cluster()
    leader = Expiry(cluster.first.machine.store.keyspace)
    leader.has_caught_up = True
    await cluster.write("PUT", b"/a", ttl=5)
    assert not leader.due(cluster.time + 3600 * SECOND, 0.0, True)
    assert not leader.due(cluster.time + 3604 * SECOND, 4.0, True)
    assert leader.due(cluster.time + 3605 * SECOND, 5.0, True)


@in_loop
async def test_a_restarted_follower_expires_at_once_when_it_becomes_the_leader():
    cluster = Cluster()
    await cluster.write("PUT", b"/a", ttl=500)
    cluster.compact()
    assert cluster.tick(600, leading=False) == 0
    assert cluster.tick() == 1


@in_loop
async def test_an_expiry_that_lost_to_a_write_deletes_nothing():
    cluster = Cluster()
    for path in (b"/refreshed", b"/overwritten"):
        await cluster.write("PUT", path, ttl=1)
    await cluster.write("PUT", b"/dir", dir=True, ttl=1)
    late = cluster.first.expiry.due(cluster.time + SECOND, 0.0, True)
    await cluster.write("PUT", b"/refreshed", refresh=True, ttl=9)
    await cluster.write("PUT", b"/dir", prev_exist=True)
    cluster.v3_put(b"/overwritten")
    for txn in late:
        cluster.commit(RequestField.TXN, txn.encode())
    assert len(late) == len(cluster.first.v2.get(b"/").node.nodes) == 3


@in_loop
async def test_a_lost_proposal_is_repeated():
    cluster = Cluster()
    await cluster.write("PUT", b"/a", ttl=0)
    assert cluster.first.expiry.due(cluster.time, 0.0, True)
    assert [cluster.tick(1), cluster.tick(1)] == [0, 1]


@in_loop
async def test_metadata_that_v3_left_behind_is_inert_and_gets_removed():
    cluster = Cluster()
    for n in range(150):
        await cluster.write("PUT", b"/%d" % n, ttl=5)
    cluster.tick()
    cluster.v3_delete(b"/", b"0")
    cluster.v3_put(b"/0")
    cluster.compact()
    assert cluster.first.v2.get(b"/0").node.expiration == 0
    _, events = cluster.first.watch(b"/")
    assert cluster.tick(10) == 2
    assert cluster.first.keys() == [b"/0"]
    assert not events


@pytest.mark.costly
def test_a_cluster_expires_a_key_after_a_restart_with_authentication(tmp_path):
    async def test(group):
        node = group.follower[1]
        written = asyncio.get_running_loop().create_future()
        base = ServiceBase(node)
        steps = {
            1100: rpc_pb2.AuthUserAddRequest(name="root", options={"no_password": True}),
            1200: rpc_pb2.AuthRoleAddRequest(name="root"),
            1104: rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"),
        }
        for field, request in steps.items():
            await base.propose_and_wait(None, field, request.SerializeToString())
        V2Store(node).write(Write("PUT", b"/a", ttl=2), ANONYMOUS, written.set_result)
        expiration = (await written).node.expiration
        await base.propose_and_wait(None, 1000, b"")
        await group.stop()
        for name in NAMES:
            await group.start(name)
        await group.ready()
        machine = group.leader.machine
        await until(lambda: machine.auth.enabled and machine.store.get(b"/a") is None)
        assert time.time_ns() >= expiration

    in_group(tmp_path, test)
