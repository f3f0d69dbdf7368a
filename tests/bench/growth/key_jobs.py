"""The scenarios for keys. Each fills a store of one shape, and runs every job on it."""

import asyncio
import base64
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from random import Random
from typing import Any

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods
from tests.bench.growth.meter import Meter, expect

Writes = Sequence[tuple[bytes, bytes]]

RANGE: Mapping[str, Any] = {"key": b"k/", "range_end": b"k0"}
_TXN_OPS = 100
_TXN_BYTES = 1 << 20
_VERSIONS_PER_RESUMING_WATCHER = 500


def _in_order(size: int) -> Writes:
    return [(b"k/%08d" % number, b"%0256d" % number) for number in range(size)]


def _long_and_random(size: int) -> Writes:
    rng = Random(1)
    return [(b"k/%0200x" % rng.getrandbits(64), rng.randbytes(16)) for _ in range(size)]


def _rewritten(size: int) -> Writes:
    return [(b"k/%d" % (number % 10), b"%0256d" % number) for number in range(size)]


def _large_values(size: int) -> Writes:
    return [(b"k/%d" % (number % 20), Random(number).randbytes(4 * size)) for number in range(100)]


SHAPES: Mapping[str, Callable[[int], Writes]] = {
    "keys in order": _in_order,
    "long random keys": _long_and_random,
    "ten keys rewritten": _rewritten,
    "large values": _large_values,
}


def transactions(writes: Writes, lease: int = 0) -> Iterator[pb.TxnRequest]:
    """Put the writes into as few transactions as a server accepts."""
    per_txn = min(_TXN_OPS, len(dict(writes)), _TXN_BYTES // len(writes[0][1]) or 1)
    for start in range(0, len(writes), per_txn):
        request = pb.TxnRequest()
        for key, value in writes[start : start + per_txn]:
            request.success.add(request_put=pb.PutRequest(key=key, value=value, lease=lease))
        yield request


async def scenario(shape: Callable[[int], Writes], meter: Meter, size: int) -> None:
    """Write a store, read and watch it in every way, copy it, and empty it."""
    writes = shape(size)
    keys = list(dict(writes))
    with meter.job("write"):
        for request in transactions(writes):
            revision = (await meter.call(methods.TXN, request)).header.revision
    await meter.until(meter.is_idle)
    await _read(meter, keys, revision)
    await _watch(meter, writes, revision)
    await _copy(meter)
    await _empty(meter, len(keys), revision)


async def _read(meter: Meter, keys: list[bytes], revision: int) -> None:
    with meter.job("200 gets at earlier revisions"):
        gets = (
            pb.RangeRequest(key=keys[n % len(keys)], revision=1 + n * revision // 200)
            for n in range(200)
        )
        await meter.call_all(methods.RANGE, gets)
    lists: Mapping[str, Mapping[str, Any]] = {
        "list": {},
        "list of keys only": {"keys_only": True},
        "count": {"count_only": True},
        "list at an earlier revision": {"revision": revision // 2},
        "list by value": {"sort_target": "VALUE", "sort_order": "DESCEND"},
        "newest key": {"sort_target": "MOD", "sort_order": "DESCEND", "limit": 1},
        "list of recent changes": {"min_mod_revision": revision},
    }
    for name, options in lists.items():
        with meter.job(name):
            await meter.call(methods.RANGE, pb.RangeRequest(**RANGE, **options))
    with meter.job("list in pages"):
        request = pb.RangeRequest(**RANGE, limit=500, revision=revision)
        while (page := await meter.call(methods.RANGE, request)).more:
            request.key = page.kvs[-1].key + b"\0"
    with meter.job("list as JSON"):
        body = json.dumps({name: base64.b64encode(key).decode() for name, key in RANGE.items()})
        listed = await meter.http("POST", "/v3/kv/range", body)
    expect(listed.count(b'"create_revision"'), len(keys), "keys")
    with meter.job("transaction that compares every key"):
        compare = pb.Compare(
            **RANGE, target=pb.Compare.VERSION, result=pb.Compare.GREATER, version=0
        )
        await meter.call(methods.TXN, pb.TxnRequest(compare=[compare]))
    with meter.job("hash"):
        await meter.call(methods.HASH, pb.HashRequest())
    with meter.job("hash of the history"):
        await meter.call(methods.HASH_KV, pb.HashKVRequest())
    with meter.job("status, alarms and metrics"):
        await meter.call(methods.STATUS, pb.StatusRequest())
        await meter.call(methods.ALARM_LIST, pb.AlarmRequest())
        await meter.http("GET", "/metrics")


async def _watch(meter: Meter, writes: Writes, revision: int) -> None:
    with meter.job("one watcher far behind"):
        watch = meter.stream(methods.WATCH)
        create = pb.WatchCreateRequest(**RANGE, start_revision=1, prev_kv=True)
        await watch.write(pb.WatchRequest(create_request=create))
        await read_events(watch, len(writes))
    watch.cancel()
    watchers = max(len(writes) // _VERSIONS_PER_RESUMING_WATCHER, 1)
    await meter.call(methods.PUT, pb.PutRequest(key=b"quiet"))
    with meter.job("watchers resume"):
        watch = meter.stream(methods.WATCH)
        starts = (Random(number).randint(1, revision) for number in range(watchers))
        for start in starts:
            create = pb.WatchCreateRequest(key=b"quiet", start_revision=start)
            await watch.write(pb.WatchRequest(create_request=create))
        await read_events(watch, watchers)
    watch.cancel()


async def read_events(watch: Any, count: int) -> None:
    """Read so many events from a watch stream."""
    found = 0
    while found < count:
        found += len((await watch.read()).events)
    expect(found, count, "events")


async def _copy(meter: Meter) -> None:
    snapshot = meter.cluster.directory / "snapshot"
    with meter.job("snapshot"):
        meter.command("etcdctl snapshot save", "snapshot", "save", str(snapshot))
    meter.command("etcdctl snapshot status", "snapshot", "status", str(snapshot))
    target = f"--data-dir={snapshot}.restored"
    meter.command("etcdctl snapshot restore", "snapshot", "restore", str(snapshot), target)
    meter.command("etcdctl get --prefix", "get", "--prefix", "k/", "--command-timeout=10m")
    with meter.job("restart"):
        meter.member.kill()
        meter.cluster.start(meter.member)
        await asyncio.to_thread(meter.cluster.wait_healthy)
    await meter.until(meter.is_idle)


async def _empty(meter: Meter, keys: int, revision: int) -> None:
    with meter.job("compaction in the background"):
        await meter.call(methods.COMPACT, pb.CompactionRequest(revision=revision // 2))
        await meter.until(meter.is_idle)
    watch = meter.stream(methods.WATCH)
    create = pb.WatchCreateRequest(**RANGE, prev_kv=True)
    await watch.write(pb.WatchRequest(create_request=create))
    await watch.read()
    with meter.job("deletion under a watch"):
        await meter.call(methods.DELETE_RANGE, pb.DeleteRangeRequest(**RANGE))
        await read_events(watch, keys)
    watch.cancel()
    revision = (await meter.call(methods.PUT, pb.PutRequest(key=b"last"))).header.revision
    with meter.job("compaction after the deletion"):
        await meter.call(methods.COMPACT, pb.CompactionRequest(revision=revision, physical=True))
    with meter.job("defragmentation"):
        await meter.call(methods.DEFRAGMENT, pb.DefragmentRequest())
