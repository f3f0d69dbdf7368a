"""A server under test, and the cost of one job on it."""

import asyncio
import resource
import subprocess
import sys
import time
import urllib.request
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import IO, Any, NamedTuple

import grpc

from services.etcd.client.methods import Method, Q, R
from services.lib.proc import run
from tests.bench.etcd.load import LoadError
from tests.bench.growth import stall_probe
from tests.faults.processes import LocalCluster

TIMEOUT_S = 600
_CLIENTS = 32
_IDLE_S = 0.3
_IDLE_SHARE = 0.1
_CPUCLOCK_SCHED = 2


class Cost(NamedTuple):
    """The CPU time of a job, and the server's longest stall during it, in seconds."""

    cpu: float
    stall: float = 0.0


class Meter:
    """One member, with what a scenario needs to use it. `costs` has the finished jobs."""

    def __init__(
        self,
        cluster: LocalCluster,
        etcdctl: Sequence[str],
        channel: grpc.aio.Channel,
        probe: tuple[IO[str], IO[str]],
    ) -> None:
        self.cluster = cluster
        self.member = cluster.members[0]
        self.costs: dict[str, Cost] = {}
        self.peak_memory = 0.0
        """In MB."""
        self.metadata: tuple[tuple[str, str], ...] = ()
        self._etcdctl = etcdctl
        self._channel = channel
        self._probe = probe

    @contextmanager
    def job(self, name: str) -> Iterator[None]:
        """Record the server's cost of the block. If the block restarts it, that is the start."""
        self._longest_stall()
        pid = self.member.pid
        before = self._cpu()
        yield
        stall = self._longest_stall()
        status = Path(f"/proc/{self.member.pid}/status").read_text()
        kilobytes = int(status.partition("VmHWM:")[2].split()[0])
        self.peak_memory = max(self.peak_memory, kilobytes / 1000)
        is_restarted = pid != self.member.pid
        self.costs[name] = Cost(self._cpu()) if is_restarted else Cost(self._cpu() - before, stall)

    def command(self, name: str, *words: str, rounds: int = 1) -> None:
        """Record the least CPU time of an etcdctl command. Raises ProgramError."""
        argv = [*self._etcdctl, f"--endpoints={self.member.endpoint}", *words]
        times = []
        for _ in range(rounds):
            before = _children_cpu()
            run(argv, env=self.cluster.program.env, timeout=TIMEOUT_S)
            times.append(_children_cpu() - before)
        self.costs[name] = Cost(min(times))

    async def call(self, method: Method[Q, R], request: Q) -> R:
        """Make a unary call. Raises AioRpcError."""
        call = self._channel.unary_unary(*method.wire)
        response: R = await call(
            request, timeout=TIMEOUT_S, metadata=self.metadata, wait_for_ready=True
        )
        return response

    async def call_all(self, method: Method[Q, R], requests: Iterable[Q]) -> None:
        """Make many calls, several at a time. Raises AioRpcError."""
        remaining = iter(requests)

        async def work() -> None:
            for request in remaining:
                await self.call(method, request)

        await asyncio.gather(*(work() for _ in range(_CLIENTS)))

    def stream(self, method: Method[Q, R]) -> Any:
        """Open a streaming call."""
        return self._channel.stream_stream(*method.wire)(timeout=TIMEOUT_S, wait_for_ready=True)

    async def http(self, method: str, path: str, body: str = "") -> bytes:
        """Make an HTTP request, and return the body of its response. Raises HTTPError."""
        url = self.member.client_url + path
        request = urllib.request.Request(url, body.encode() or None, method=method)

        def fetch() -> bytes:
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with opener.open(request, timeout=TIMEOUT_S) as response:
                return bytes(response.read())

        return await asyncio.to_thread(fetch)

    async def until(self, is_done: Callable[[], Awaitable[bool]]) -> None:
        """Wait for a background job. Raises TimeoutError."""
        async with asyncio.timeout(TIMEOUT_S):
            while not await is_done():
                await asyncio.sleep(_IDLE_S)

    async def is_idle(self) -> bool:
        """Return whether the server uses next to no CPU."""
        before = self._cpu()
        await asyncio.sleep(_IDLE_S)
        return self._cpu() - before < _IDLE_S * _IDLE_SHARE

    def _cpu(self) -> float:
        # This is clock_getcpuclockid(3). /proc counts only in steps of 10 ms.
        return time.clock_gettime(~self.member.pid << 3 | _CPUCLOCK_SCHED)

    def _longest_stall(self) -> float:
        requests, responses = self._probe
        print(file=requests, flush=True)
        return float(responses.readline())


@asynccontextmanager
async def attach(cluster: LocalCluster, etcdctl: Sequence[str]) -> AsyncIterator[Meter]:
    """Measure the first member of a running cluster."""
    endpoint = cluster.endpoints[0]
    argv = [sys.executable, "-I", stall_probe.__file__, endpoint]
    options = [("grpc.max_receive_message_length", -1), ("grpc.max_reconnect_backoff_ms", 200)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as probe:
        assert probe.stdin and probe.stdout
        async with grpc.aio.insecure_channel(endpoint, options) as channel:
            yield Meter(cluster, etcdctl, channel, (probe.stdin, probe.stdout))


def expect(found: int, wanted: int, what: str) -> None:
    """Raise LoadError if a job has not done all its work."""
    if found != wanted:
        raise LoadError(f"the server returned {found} {what} instead of {wanted}")


def _children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
