"""Test fixture: an in-memory single-node cluster that serves the API on a real TCP port."""

from __future__ import annotations

import asyncio
import itertools
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.api.rpc_pb2 import LeaseRevokeRequest
from services.etcd.auth.model import ANONYMOUS
from services.etcd.auth.tokens import SimpleTokens, TokenProvider
from services.etcd.mvcc.errors import LeaseNotFoundError
from services.etcd.mvcc.lessor import Lessor
from services.etcd.mvcc.store import Store
from services.etcd.raft.model import ConfState
from services.etcd.rpc.gateway import Gateway
from services.etcd.rpc.gateway_websocket import WebSocketMiddleware
from services.etcd.rpc.method_table import Services
from services.etcd.state.backend import LeaseView, Settings, SnapshotStream
from services.etcd.state.membership import Member
from services.etcd.state.results import BarrierCallback, ResultCallback
from services.etcd.state.state_machine import RequestField, StateMachine
from services.etcd.state.wire import entry
from services.lib.transport.limits import Limits
from services.lib.transport.methods import MethodTable
from services.lib.transport.server import Server

TICK = 0.05
MIN_TTL = 2


class SingleNode:
    """A fake `Backend` that commits and applies each proposal in the next event loop iteration.

    It also implements the `Consensus`, `Leases` and `Membership` interfaces itself.
    """

    def __init__(
        self, settings: Settings | None = None, tokens: TokenProvider | None = None
    ) -> None:
        self.settings = settings or Settings()
        self.consensus = self.leases = self.membership = self
        store = Store(Lessor(min_ttl=MIN_TTL))
        self.machine = StateMachine(store, tokens or SimpleTokens())
        self.cluster_id = 0xCDF818194E3A8C32
        self.member_id = 0x8E9E05C52164694D
        self.term = 2
        self.leader = self.member_id
        self.committed = self.applied = 0
        self.leader_lost: list[Callable[[], None]] = []
        self._ids = itertools.count(1)
        me = Member(self.member_id, ("http://localhost:2380",), False, "default", ("http://x",))
        self.machine.cluster.add(me)
        self.machine.cluster.set_version("3.5.0")
        self.machine.store.lessor.promote(self.now())

    def now(self) -> float:
        return time.monotonic()

    def next_id(self) -> int:
        return 7587870094393041408 + next(self._ids)

    def propose(self, data: bytes, request_id: int, done: ResultCallback) -> None:
        self.committed += 1
        index = self.committed

        def apply() -> None:
            self.applied = index
            done(self.machine.apply(index, self.term, data, self.now()))

        asyncio.get_running_loop().call_soon(apply)

    def read_barrier(self, done: BarrierCallback) -> None:
        asyncio.get_running_loop().call_soon(done, None)

    def wait_applied(self, index: int, done: BarrierCallback) -> None:
        asyncio.get_running_loop().call_soon(
            done, None if index <= self.applied else ErrorCode.TIMEOUT_WAIT_APPLIED
        )

    def on_leader_lost(self, callback: Callable[[], None]) -> Callable[[], None]:
        self.leader_lost.append(callback)
        return lambda: self.leader_lost.remove(callback)

    async def renew(self, lease_id: int) -> int:
        try:
            return self.machine.store.lessor.renew(lease_id, self.now()).ttl
        except LeaseNotFoundError:
            raise EtcdError(ErrorCode.LEASE_NOT_FOUND) from None

    async def view(self, lease_id: int, keys: bool) -> LeaseView:
        try:
            view = self.machine.store.lessor.time_to_live(lease_id, self.now())
        except LeaseNotFoundError:
            raise EtcdError(ErrorCode.LEASE_NOT_FOUND) from None
        return LeaseView(lease_id, int(view.remaining), view.ttl, view.keys if keys else ())

    async def add(self, peer_urls: tuple[str, ...], learner: bool) -> Member:
        member = Member(self.next_id(), peer_urls, learner)
        self.machine.cluster.check_add(member)
        self.machine.cluster.add(member)
        return member

    async def remove(self, member_id: int) -> None:
        self.machine.cluster.check_remove(member_id)
        self.machine.cluster.remove(member_id)

    async def update(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        self.machine.cluster.check_update(member_id, peer_urls)
        self.machine.cluster.update(member_id, peer_urls)

    async def promote(self, member_id: int) -> None:
        self.machine.cluster.check_promote(member_id)
        self.machine.cluster.promote(member_id)

    async def move_leader(self, target: int) -> None:
        raise EtcdError(ErrorCode.BAD_LEADER_TRANSFEREE)

    async def defragment(self) -> None:
        while self.machine.store.sweep():
            pass

    async def snapshot(self) -> SnapshotStream:
        data = b"".join(self.machine.dump(ConfState((self.member_id,))))

        async def chunks() -> AsyncIterator[bytes]:
            yield data

        return SnapshotStream(len(data), chunks())

    async def run(self) -> None:
        """Expire leases and sweep the store periodically, until cancelled."""
        while True:
            for lease_id in self.machine.store.lessor.expired(self.now()):
                request_id = self.next_id()
                payload = LeaseRevokeRequest(ID=lease_id).SerializeToString()
                data = entry(request_id, ANONYMOUS, RequestField.LEASE_REVOKE, payload)
                self.propose(data, request_id, lambda result: None)
            self.machine.store.sweep()
            await asyncio.sleep(TICK)


@dataclass
class RunningNode:
    """A node that runs in its own thread, with its own event loop."""

    node: SingleNode
    port: int
    loop: asyncio.AbstractEventLoop

    @property
    def target(self) -> str:
        """The `host:port` address for clients."""
        return f"127.0.0.1:{self.port}"

    def call(self, function: Callable[[], object]) -> None:
        """Run a function on the node's event loop, and wait for it to finish."""

        async def run() -> None:
            function()

        asyncio.run_coroutine_threadsafe(run(), self.loop).result(60)


@contextmanager
def serve(
    settings: Settings | None = None, tokens: TokenProvider | None = None
) -> Iterator[RunningNode]:
    """Run a node on a free port for the duration of the block."""
    ready = threading.Event()
    started: list[RunningNode] = []
    stop = asyncio.Event()

    async def main() -> None:
        node = SingleNode(settings, tokens)
        services = Services(node)
        limits = Limits()
        gateway = WebSocketMiddleware(Gateway(services, limits.message).handle, limits.message)
        server = Server(MethodTable(services.methods()), gateway.handle, limits)
        _, port = await server.listen("127.0.0.1", 0)
        started.append(RunningNode(node, port, asyncio.get_running_loop()))
        ready.set()
        background = asyncio.create_task(node.run())
        await stop.wait()
        background.cancel()
        with suppress(asyncio.CancelledError):
            await background
        await server.stop(0)

    thread = threading.Thread(target=asyncio.run, args=(main(),))
    thread.start()
    try:
        assert ready.wait(60), "the node did not start"
        yield started[0]
    finally:
        started[0].loop.call_soon_threadsafe(stop.set)
        thread.join(60)
