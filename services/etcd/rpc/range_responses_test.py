import asyncio
import base64
import json
import random
from types import SimpleNamespace
from urllib.request import urlopen

import grpc
import pytest

from services.etcd.api import rpc_pb2, rpc_pb2_grpc
from services.etcd.rpc.kv import KvService
from services.etcd.rpc.range_responses import MAX_WAITING, STEP_RECORDS
from services.etcd.rpc.service_base import ServiceBase
from services.etcd.rpc.testkit import SingleNode, serve
from services.etcd.state.wire import read_range

KEYS = [b"k%05d" % number for number in range(2 * STEP_RECORDS + 10)]
REQUEST = rpc_pb2.RangeRequest(key=b"k", range_end=b"l", limit=len(KEYS) - 1, serializable=True)


def fill(store):
    txn = store.begin()
    for key in KEYS:
        txn.put(key, key * 10)
    txn.end()


def check(response):
    assert (response.header.revision, response.count, response.more) == (2, len(KEYS), True)
    assert [(kv.key, kv.value) for kv in response.kvs] == [(key, key * 10) for key in KEYS[:-1]]


def test_writes_and_compactions_between_the_steps_do_not_show():
    responses = []
    call = SimpleNamespace(
        request=read_range(REQUEST.SerializeToString()),
        metadata=(),
        reply=responses.append,
        reply_in_parts=lambda parts: responses.append(b"".join(parts)),
    )

    async def read_beside_a_writer():
        node = SingleNode()
        store = node.machine.store
        fill(store)
        KvService(ServiceBase(node)).range([call] * (MAX_WAITING + 1))
        await asyncio.sleep(0)
        assert len(responses) == 1, "only the call beyond the limit is answered at once"
        txn = store.begin()
        txn.delete_range(b"k", b"l")
        store.compact(txn.end())
        for _ in range(10 * MAX_WAITING):
            store.sweep()
            await asyncio.sleep(0)

    asyncio.run(read_beside_a_writer())
    assert responses == responses[:1] * (MAX_WAITING + 1)
    check(rpc_pb2.RangeResponse.FromString(responses[0]))


def test_a_list_at_an_old_revision_reads_each_block_a_few_times():
    request = rpc_pb2.RangeRequest(key=b"k", range_end=b"l", revision=2, serializable=True)
    responses, pauses = [], []
    call = SimpleNamespace(
        request=read_range(request.SerializeToString()),
        metadata=(),
        reply_in_parts=lambda parts: responses.append(b"".join(parts)),
    )

    async def read():
        node = SingleNode()
        store = node.machine.store
        for prefix, count in ((b"k", 30_000), (b"later", 70_000)):
            txn = store.begin()
            for number in range(count):
                txn.put(prefix + b"%05d" % number, b"")
            txn.end()
        store.set_pause_callback(lambda: pauses.append(None))
        KvService(ServiceBase(node)).range([call])
        for _ in range(100):
            await asyncio.sleep(0)

    asyncio.run(read())
    assert len(rpc_pb2.RangeResponse.FromString(responses[0]).kvs) == 30_000
    assert len(pauses) < 100


@pytest.mark.parametrize("seed", range(20))
def test_a_whole_list_shows_the_store_at_the_revision_in_its_header(seed):
    rng = random.Random(seed)
    request = rpc_pb2.RangeRequest(key=b"k", range_end=rng.choice([b"l", b"\0"]), serializable=True)
    responses = []
    call = SimpleNamespace(
        request=read_range(request.SerializeToString()),
        metadata=(),
        reply=responses.append,
        reply_in_parts=lambda parts: responses.append(b"".join(parts)),
    )
    contents = {key: key * 10 for key in KEYS}
    history = {2: sorted(contents.items())}

    def write(store):
        txn = store.begin()
        for key in rng.sample(KEYS, 20):
            txn.delete_range(key, b"")
            contents.pop(key, None)
            contents[key + b"+"] = rng.randbytes(4)
            txn.put(key + b"+", contents[key + b"+"])
        revision = txn.end()
        history[revision] = sorted(contents.items())
        if rng.random() < 0.2:
            store.compact(revision)
            store.sweep()

    async def list_beside_a_writer():
        node = SingleNode()
        fill(node.machine.store)
        KvService(ServiceBase(node)).range([call] * 2)
        assert not responses
        for _ in range(16):
            write(node.machine.store)
            await asyncio.sleep(0)

    asyncio.run(list_beside_a_writer())
    assert len(responses) == 2
    for response in map(rpc_pb2.RangeResponse.FromString, responses):
        assert [(kv.key, kv.value) for kv in response.kvs] == history[response.header.revision]
        assert (response.count, response.more) == (len(response.kvs), False)


@pytest.fixture(scope="module")
def target():
    with serve() as running:
        running.call(lambda: fill(running.node.machine.store))
        yield running.target


@pytest.mark.parametrize("compression", [None, grpc.Compression.Gzip])
def test_a_client_gets_one_message(target, compression):
    with grpc.insecure_channel(target, compression=compression) as channel:
        check(rpc_pb2_grpc.KVStub(channel).Range(REQUEST, timeout=60))


def test_the_gateway_gets_one_document(target):
    body = b'{"key": "aw==", "range_end": "bA=="}'
    with urlopen(f"http://{target}/v3/kv/range", body, timeout=60) as response:
        assert [base64.b64decode(kv["key"]) for kv in json.load(response)["kvs"]] == KEYS
