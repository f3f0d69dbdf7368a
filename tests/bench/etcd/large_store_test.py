"""A large store is listed, deleted, compacted and defragmented, while a client writes."""

import asyncio
import json
import time
import urllib.request

import pytest

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from tests.bench.etcd.fill import fill
from tests.faults.processes import LocalCluster, our_server
from tests.faults.stubs import Stub, channel

pytestmark = pytest.mark.time_limit(1500)

KEYS, TIMEOUT = 500_000, 300
RANGE = {"key": b"fill/", "range_end": b"fill0"}


def list_as_json(url):
    body = b'{"key": "ZmlsbC8=", "range_end": "ZmlsbDA="}'
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{url}/v3/kv/range", body, TIMEOUT) as response:
        return len(json.load(response)["kvs"])


async def use(leader, stub):
    assert await asyncio.to_thread(list_as_json, leader.client_url) == KEYS
    yield "list"
    by_value = pb.RangeRequest(**RANGE, sort_target="VALUE", sort_order="DESCEND", limit=1)
    assert (await stub.call(methods.RANGE, by_value, TIMEOUT)).count == KEYS
    yield "sort"
    watch = stub.watch()
    await watch.write(pb.WatchRequest(create_request={**RANGE, "fragment": True}))
    await watch.read()
    deleting = stub.call(methods.DELETE_RANGE, pb.DeleteRangeRequest(**RANGE), TIMEOUT)
    assert (await deleting).deleted == KEYS
    events = 0
    while events < KEYS:
        events += len((await watch.read()).events)
    yield "delete"
    revision = (await stub.call(methods.PUT, pb.PutRequest(key=b"last"), TIMEOUT)).header.revision
    compaction = pb.CompactionRequest(revision=revision, physical=True)
    await stub.call(methods.COMPACT, compaction, TIMEOUT)
    yield "compact"
    await stub.call(methods.DEFRAGMENT, pb.DefragmentRequest(), TIMEOUT)
    assert (await stub.call(methods.STATUS, pb.StatusRequest(), TIMEOUT)).dbSize < 1 << 20
    yield "defragment"


async def status(member):
    async with channel(member.endpoint) as connection:
        return await Stub(connection).call(methods.STATUS, pb.StatusRequest(), TIMEOUT)


async def scenario(cluster):
    await fill(cluster.endpoints[0], KEYS, value_size=16)
    before = [await status(member) for member in cluster.members]
    leads = [report.leader == report.header.member_id for report in before]
    leader, follower = (cluster.members[leads.index(value)] for value in (True, False))
    async with channel(leader.endpoint) as first, channel(follower.endpoint) as second:
        done, waits = asyncio.Event(), []

        async def write():
            while not done.is_set():
                start = time.monotonic()
                await Stub(second).call(methods.PUT, pb.PutRequest(key=b"other"), TIMEOUT)
                waits.append(time.monotonic() - start)
                await asyncio.sleep(0.02)

        writer = asyncio.create_task(write())
        async for step in use(leader, Stub(first)):
            print(f"{step}: {len(waits)} writes, the slowest in {max(waits, default=0):.2f} s")
            waits.clear()
        done.set()
        await writer
    after = [await status(member) for member in cluster.members]
    assert {report.raftTerm for report in (*before, *after)} == {before[0].raftTerm}


def test_no_election_happens_and_no_write_fails(tmp_path):
    with LocalCluster(our_server(), tmp_path, 3) as cluster:
        cluster.wait_healthy()
        asyncio.run(scenario(cluster))
