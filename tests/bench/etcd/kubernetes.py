"""A workload in the shape of a Kubernetes API server's traffic.

Each resource has a connection, a watch with previous values, and several writers. A write is a
transaction on the object's `mod_revision`: 75 % update, 10 % create with a lease, 10 % delete, and
5 % are stale and get the object instead. Meanwhile the resources are listed in pages at a fixed
revision, and the history is compacted once.

The work is seeded, and every response is checked. Writers share no keys, so each server must end
with the same objects. Only their revisions depend on the timing.
"""

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from random import Random

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from tests.bench.etcd.fill import fill
from tests.bench.etcd.light_client import LightClient, connect
from tests.bench.etcd.load import LoadError, Sample, cpu_seconds

PREFIX = b"/registry/"
PAGE_KEYS = 500
VALUE_BYTES = 1024
_RESOURCES = tuple(PREFIX + b"kind-%d/" % number for number in range(8))
_WRITERS_PER_RESOURCE = 8
_CREATIONS_PER_LEASE = 10
_POLL = 0.002
_TIMEOUT = 300.0


@dataclass(frozen=True, slots=True)
class Workload:
    """The number of objects, and the work of one round."""

    objects: int = 20_000
    writes: int = 32_000
    lists: int = 32


async def create_objects(endpoint: str, objects: int) -> None:
    """Fill an empty store. Raises AioRpcError."""
    for prefix in _RESOURCES:
        await fill(
            endpoint, objects // len(_RESOURCES), VALUE_BYTES, prefix + b"object-%08d", clients=1
        )


def everything_under(prefix: bytes) -> rpc_pb2.RangeRequest:
    """Return the request for all keys with a prefix that ends in a slash."""
    return rpc_pb2.RangeRequest(key=prefix, range_end=prefix[:-1] + b"0")


def conditional_write(key: bytes, revision: int) -> rpc_pb2.TxnRequest:
    """Return a transaction that gets a key unless it is at `revision`. Add the write to it."""
    request = rpc_pb2.TxnRequest()
    request.compare.add(key=key, target=rpc_pb2.Compare.MOD, mod_revision=revision)
    request.failure.add().request_range.key = key
    return request


async def pages(client: LightClient, prefix: bytes) -> AsyncIterator[rpc_pb2.RangeResponse]:
    """List a prefix at the revision of its first page. Raises LoadError if the counts disagree."""
    request = everything_under(prefix)
    request.limit = PAGE_KEYS
    page = await client.call(methods.RANGE, request)
    request.revision = page.header.revision
    yield page
    while remaining := page.count - len(page.kvs):
        request.key = page.kvs[-1].key + b"\0"
        page = await client.call(methods.RANGE, request)
        _expect(page.count == remaining, "a list changed between its pages")
        yield page


async def run_round(
    endpoint: str, workload: Workload, seed: int, pids: Sequence[int]
) -> tuple[Sample, str]:
    """Run one round. Return the rate of writes, and a digest of the objects afterwards.

    Raises:
        LoadError: a call failed, or a response was wrong.
        TimeoutError: a response or an event did not arrive.
    """
    async with asyncio.timeout(_TIMEOUT), AsyncExitStack() as stack:
        resources = [
            _Resource(await stack.enter_async_context(connect(endpoint)), prefix)
            for prefix in _RESOURCES
        ]
        writers = [writer for resource in resources for writer in await resource.start(seed)]
        share = workload.writes // len(writers)
        writes = share * len(writers)
        cpu = sum(map(cpu_seconds, pids))
        started = time.monotonic()
        await asyncio.gather(
            _list_and_compact(resources, workload.lists, writes),
            *(writer.run(share) for writer in writers),
        )
        while any(len(resource.watched) < len(resource.written) for resource in resources):
            await asyncio.sleep(_POLL)
        elapsed = time.monotonic() - started
        cpu = sum(map(cpu_seconds, pids)) - cpu
        for resource in resources:
            _expect(resource.watched == sorted(resource.written), "a watch got the wrong events")
        digest = await _digest(resources[0].client)
    return Sample(writes / elapsed, cpu / writes * 1e6), digest


class _Resource:
    """The objects under one prefix, with the revisions of their writes and of their events."""

    def __init__(self, client: LightClient, prefix: bytes) -> None:
        self.client = client
        self.prefix = prefix
        self.attempts = 0
        self.written: list[int] = []
        self.watched: list[int] = []
        self._watching = asyncio.Event()

    async def start(self, seed: int) -> list[_Writer]:
        """List and watch the objects, and divide them among writers."""
        objects = [
            (kv.key, kv.mod_revision)
            async for page in pages(self.client, self.prefix)
            for kv in page.kvs
        ]
        create = rpc_pb2.WatchCreateRequest(
            key=self.prefix, range_end=everything_under(self.prefix).range_end, prev_kv=True
        )
        self.client.start(
            methods.WATCH, rpc_pb2.WatchRequest(create_request=create), self._on_watch
        )
        await self._watching.wait()
        return [
            _Writer(self, objects[number::_WRITERS_PER_RESOURCE], Random(f"{seed}/{number}"))
            for number in range(_WRITERS_PER_RESOURCE)
        ]

    def _on_watch(self, message: bytes) -> None:
        self._watching.set()
        for event in rpc_pb2.WatchResponse.FromString(message).events[:]:
            self.watched.append(event.kv.mod_revision)


class _Writer:
    """A controller that makes one write at a time. `objects` are its keys and their revisions."""

    def __init__(self, resource: _Resource, objects: list[tuple[bytes, int]], rng: Random) -> None:
        self._resource = resource
        self._objects = objects
        self._rng = rng
        self._creations = 0
        self._lease = 0

    async def run(self, writes: int) -> None:
        for _ in range(writes):
            self._resource.attempts += 1
            choice = self._rng.random()
            if choice < 0.1 or not self._objects:
                await self._create()
                continue
            key, revision = self._objects.pop(self._rng.randrange(len(self._objects)))
            if choice < 0.2:
                await self._delete(key, revision)
            elif choice < 0.25:
                await self._conflict(key, revision)
            else:
                self._objects.append((key, await self._commit(self._put(key, revision))))

    async def _create(self) -> None:
        if self._creations % _CREATIONS_PER_LEASE == 0:
            grant = rpc_pb2.LeaseGrantRequest(TTL=3600)
            self._lease = (await self._resource.client.call(methods.LEASE_GRANT, grant)).ID
        self._creations += 1
        key = self._resource.prefix + b"object-%016x" % self._rng.getrandbits(64)
        self._objects.append((key, await self._commit(self._put(key, 0, self._lease))))

    async def _delete(self, key: bytes, revision: int) -> None:
        request = conditional_write(key, revision)
        request.success.add().request_delete_range.key = key
        await self._commit(request)

    async def _conflict(self, key: bytes, revision: int) -> None:
        response = await self._resource.client.call(methods.TXN, self._put(key, revision - 1))
        found = [kv.mod_revision for kv in response.responses[0].response_range.kvs]
        _expect(found == [revision], "a stale write did not return the current object")
        self._objects.append((key, revision))

    def _put(self, key: bytes, revision: int, lease: int = 0) -> rpc_pb2.TxnRequest:
        request = conditional_write(key, revision)
        put = request.success.add().request_put
        put.key = key
        put.value = self._rng.randbytes(8).ljust(VALUE_BYTES, b"v")
        put.lease = lease
        return request

    async def _commit(self, request: rpc_pb2.TxnRequest) -> int:
        response = await self._resource.client.call(methods.TXN, request)
        _expect(response.succeeded, "a write at the current revision was refused")
        revision = response.header.revision
        self._resource.written.append(revision)
        return revision


async def _list_and_compact(resources: Sequence[_Resource], lists: int, writes: int) -> None:
    """List the resources in turn, spread evenly over the writes, and compact halfway."""
    for number in range(lists):
        while sum(resource.attempts for resource in resources) < writes * number / lists:
            await asyncio.sleep(_POLL)
        listed = resources[number % len(resources)]
        async for page in pages(listed.client, listed.prefix):
            _expect(len(page.kvs) == min(page.count, PAGE_KEYS), "a page is incomplete")
        if number == lists // 2:
            while not all(resource.watched for resource in resources):
                await asyncio.sleep(_POLL)
            seen = min(resource.watched[-1] for resource in resources)
            await listed.client.call(methods.COMPACT, rpc_pb2.CompactionRequest(revision=seen))


async def _digest(client: LightClient) -> str:
    digest = hashlib.sha256()
    async for page in pages(client, PREFIX):
        for kv in page.kvs:
            digest.update(b"%b %d %d %b" % (kv.key, kv.version, bool(kv.lease), kv.value))
    return digest.hexdigest()


def _expect(condition: bool, problem: str) -> None:
    if not condition:
        raise LoadError(problem)
