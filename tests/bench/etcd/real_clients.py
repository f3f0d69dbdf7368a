"""The requests that Kubernetes, fleet and locks send, on both servers with a filled store."""

import asyncio
import shutil
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import quantiles
from typing import Any

from google.protobuf.message import Message

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from services.lib.text.plural import counted
from tests.bench.etcd import kubernetes
from tests.bench.etcd.compare import Case, Settings, alternating, healthy_leader, throughput_row
from tests.bench.etcd.kubernetes import PAGE_KEYS, PREFIX, VALUE_BYTES, Workload
from tests.bench.etcd.light_client import connect
from tests.bench.etcd.load import LoadError, Sample, repeat_call
from tests.faults.processes import LocalCluster, Member, Program
from tests.harness.measurements import Row

MIXED = Case("Kubernetes workload", 64, 3.0, single_node_factor=1.0)
_LISTED_KEYS = 100_000
_WRITE_INTERVAL = 0.005


@dataclass(frozen=True, slots=True)
class _Server:
    leader: Member
    pids: list[int]


class RealClients:
    """The benchmarks. `programs` is ours, then the baseline. All methods raise LoadError."""

    def __init__(
        self,
        programs: tuple[Program, Program],
        settings: Settings,
        work: Path,
        progress: Callable[[str], None],
    ) -> None:
        self._programs = programs
        self._settings = settings
        self._work = work
        self._progress = progress

    def mixed(self, members: int, workload: Workload) -> Row:
        """Run the Kubernetes workload, and check that both servers end with the same objects."""
        self._progress(f"{counted(members, 'node')}: {MIXED.label}")
        samples: list[list[Sample]] = [[], []]
        digests: list[list[str]] = [[], []]
        with self._servers(members, workload.objects) as servers:
            for at in alternating(self._settings.rounds):
                server = servers[at]
                seed = len(samples[at])
                sample, digest = asyncio.run(
                    kubernetes.run_round(server.leader.endpoint, workload, seed, server.pids)
                )
                samples[at].append(sample)
                digests[at].append(digest)
        if digests[0] != digests[1]:
            raise LoadError("the servers have different objects after the same writes")
        return throughput_row(MIXED, members, self._settings, samples)

    def single_requests(self, objects: int) -> list[Row]:
        """Repeat one request at a time. The earlier revision is a quarter of the objects back."""
        with self._servers(1, objects) as servers:
            revision, _ = (
                asyncio.run(_rewrite_quarter(server.leader.endpoint)) for server in servers
            )
            requests = _requests(revision)
            for case, method, request in requests:
                ours, theirs = (
                    asyncio.run(_comparable_response(server.leader.endpoint, method, request))
                    for server in servers
                )
                if ours != theirs:
                    raise LoadError(f"the servers' responses differ: {case.kind}")
            return [self._repeat(servers, *request) for request in requests]

    def _repeat(
        self,
        servers: Sequence[_Server],
        case: Case,
        method: methods.Method[Any, Any],
        request: Message,
    ) -> Row:
        self._progress(f"1 node: {case.label}")
        samples: list[list[Sample]] = [[], []]
        for at in alternating(self._settings.rounds):
            samples[at].append(
                self._h2load(
                    servers[at], method.path, request, case.streams, self._settings.seconds
                )
            )
        return throughput_row(case, 1, self._settings, samples)

    def writes_during_lists(self, objects: int = _LISTED_KEYS) -> list[Row]:
        """Measure the p99 of a write while another client lists all objects again and again."""
        seconds = self._settings.seconds * self._settings.rounds
        rows: list[Row] = []
        with self._servers(1, objects) as servers:
            for form, lister in (("in pages", _list_in_pages), ("at once", self._list_at_once)):
                name = f"p99 of a write while {objects} keys are listed {form}"
                self._progress(name)
                ours, theirs = (
                    asyncio.run(_write_p99(server.leader.endpoint, lister(server, seconds)))
                    for server in servers
                )
                note = f"{self._programs[1].name}: {theirs:.1f} ms"
                rows.append(Row(name, ours, "ms", note=note, target=round(theirs, 1)))
        return rows

    async def _list_at_once(self, server: _Server, seconds: int) -> None:
        request = kubernetes.everything_under(PREFIX)
        await asyncio.to_thread(self._h2load, server, methods.RANGE.path, request, 1, seconds)

    def _h2load(
        self, server: _Server, path: str, request: Message, streams: int, seconds: int
    ) -> Sample:
        repeat = partial(repeat_call, self._settings.h2load, server.leader.client_url)
        return repeat(
            (path, request.SerializeToString()), streams, seconds, server.pids, self._work
        )

    @contextmanager
    def _servers(self, members: int, objects: int) -> Iterator[list[_Server]]:
        shutil.rmtree(self._work, ignore_errors=True)
        with ExitStack() as stack:
            servers: list[_Server] = []
            for program in self._programs:
                cluster = LocalCluster(program, self._work / program.name, members)
                leader = healthy_leader(stack.enter_context(cluster))
                asyncio.run(kubernetes.create_objects(leader.endpoint, objects))
                servers.append(_Server(leader, [member.pid for member in cluster.members]))
            yield servers


def _requests(earlier: int) -> list[tuple[Case, methods.Method[Any, Any], Message]]:
    page = kubernetes.everything_under(PREFIX)
    page.limit = PAGE_KEYS
    old_page = rpc_pb2.RangeRequest(revision=earlier)
    old_page.MergeFrom(page)
    return [
        (Case("page at an earlier revision", 16, 2.0), methods.RANGE, old_page),
        (Case("page at the current revision", 16, 2.0), methods.RANGE, page),
        (Case("transaction", 1, 1.3), methods.TXN, _repeatable_write()),
        (Case("transaction", 64, 2.0), methods.TXN, _repeatable_write()),
        (Case("lease grant", 64, 2.0), methods.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(TTL=3600)),
    ]


def _repeatable_write() -> rpc_pb2.TxnRequest:
    """Return a conditional write whose condition always holds: no key has revision 1."""
    key = b"/bench/conditional"
    request = kubernetes.conditional_write(key, 1)
    request.compare[0].result = rpc_pb2.Compare.NOT_EQUAL
    request.success.add(request_put=rpc_pb2.PutRequest(key=key, value=b"v" * VALUE_BYTES))
    return request


async def _rewrite_quarter(endpoint: str) -> int:
    """Put every fourth object, and return the revision before that."""
    async with connect(endpoint) as client:
        listed = [page async for page in kubernetes.pages(client, PREFIX)]
        for page in listed:
            for kv in page.kvs[::4]:
                put = rpc_pb2.PutRequest(key=kv.key, value=kv.value.upper())
                await client.call(methods.PUT, put)
    return listed[0].header.revision


async def _comparable_response(
    endpoint: str, method: methods.Method[Any, Any], request: Message
) -> object:
    """Make a call, and return its response without the IDs that each server chooses."""
    async with connect(endpoint) as client:
        response = await client.call(method, request)
    if method is methods.TXN and not response.succeeded:
        raise LoadError("the transaction's comparison failed")
    response.header.CopyFrom(rpc_pb2.ResponseHeader(revision=response.header.revision))
    if method is methods.LEASE_GRANT:
        response.ClearField("ID")
    return response


async def _list_in_pages(server: _Server, seconds: int) -> None:
    deadline = time.monotonic() + seconds
    async with connect(server.leader.endpoint) as client:
        while time.monotonic() < deadline:
            async for page in kubernetes.pages(client, PREFIX):
                if not page.kvs:
                    raise LoadError("a page is empty")


async def _write_p99(endpoint: str, listing: Awaitable[None]) -> float:
    """Return the p99 in ms. Writes start at a fixed rate, so a stall delays many of them."""
    request = _repeatable_write()
    async with connect(endpoint) as client:

        async def timed_write() -> float:
            started = time.monotonic()
            await client.call(methods.TXN, request)
            return (time.monotonic() - started) * 1000

        lister = asyncio.ensure_future(listing)
        writes: list[asyncio.Task[float]] = []
        while not lister.done():
            writes.append(asyncio.create_task(timed_write()))
            await asyncio.sleep(_WRITE_INTERVAL)
        await lister
        return quantiles(await asyncio.gather(*writes), n=100, method="inclusive")[-1]
