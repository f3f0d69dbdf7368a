"""A simulated cluster: members that share one log, and apply it only when a test says so."""

from __future__ import annotations

import asyncio
import functools
import itertools
from collections.abc import Callable, Coroutine
from typing import Any, cast

from services.etcd.api import rpc_pb2
from services.etcd.auth.model import ANONYMOUS, AuthInfo
from services.etcd.mvcc.query import RangeQuery
from services.etcd.mvcc.record import key_of
from services.etcd.state.backend import Backend, Settings
from services.etcd.state.results import BarrierCallback, ResultCallback
from services.etcd.state.state_machine import RequestField, StateMachine
from services.etcd.state.wire import entry
from services.etcd.v2.store.errors import V2Error
from services.etcd.v2.store.expiry import Expiry
from services.etcd.v2.store.model import SECOND, Event, Node, Write
from services.etcd.v2.store.service import Outcome, V2Store, Watch

START = 1_700_000_000 * SECOND


def in_loop(test: Callable[..., Coroutine[None, None, None]]) -> Callable[..., None]:
    """Run an asynchronous test in its own event loop."""

    @functools.wraps(test)
    def run(*args: Any, **kwargs: Any) -> None:
        asyncio.run(asyncio.wait_for(test(*args, **kwargs), 120))

    return run


class Member:
    """A `Backend` and its `Consensus`, as far as the v2 store uses them."""

    def __init__(self, cluster: Cluster, member_id: int, settings: Settings) -> None:
        self._cluster = cluster
        self.settings = settings
        self.consensus = self
        self.machine = StateMachine()
        self.cluster_id = 1
        self.member_id = member_id
        self.committed = self.applied = 0
        self.outbox: list[bytes] = []
        """Proposals on their way to the log."""
        self._waiting: dict[int, ResultCallback] = {}
        self._barriers: list[tuple[int, BarrierCallback]] = []
        self.v2 = V2Store(cast(Backend, self), lambda: cluster.time)
        self.expiry = Expiry(self.machine.store.keyspace)

    def now(self) -> float:
        return self._cluster.time / SECOND

    def next_id(self) -> int:
        return next(self._cluster.ids)

    def propose(self, data: bytes, request_id: int, done: ResultCallback) -> None:
        self._waiting[request_id] = done
        self.outbox.append(data)

    def read_barrier(self, done: BarrierCallback) -> None:
        self._barriers.append((len(self._cluster.log), done))

    def send(self) -> None:
        """Append the pending proposals to the log."""
        self._cluster.log += self.outbox
        self.outbox = []

    def apply(self, limit: int | None = None) -> None:
        """Apply a batch of entries, and only then report their results, as the server does."""
        entries = self._cluster.log[self.applied :][:limit]
        results = [self.machine.apply(self.machine.index + 1, 1, data, 0.0) for data in entries]
        self.committed = self.applied = self.machine.index
        for result in results:
            if (done := self._waiting.pop(result.request_id, None)) is not None:
                done(result)
        barriers, self._barriers = self._barriers, []
        for index, reached in barriers:
            if index <= self.applied:
                reached(None)
            else:
                self._barriers.append((index, reached))

    def begin(self, request: Write, info: AuthInfo = ANONYMOUS) -> list[Outcome]:
        """Start a write. The list receives its outcome."""
        outcomes: list[Outcome] = []
        self.v2.write(request, info, outcomes.append)
        return outcomes

    def watch(
        self, path: bytes, recursive: bool = True, since: int = 0, stream: bool = True
    ) -> tuple[Watch, list[Event | V2Error]]:
        """Start a watch. The list receives its events."""
        received: list[Event | V2Error] = []

        def deliver(item: Event | V2Error) -> bool:
            received.append(item)
            return True

        return self.v2.watch(path, recursive, since, stream, deliver), received

    def keys(self) -> list[bytes]:
        """Return all v3 keys."""
        return list(map(key_of, self.machine.store.range(RangeQuery(b"\0", b"\0")).records))


class Cluster:
    """The members, their log and their clock. Requests go to the first member."""

    def __init__(self, size: int = 1, settings: Settings | None = None) -> None:
        self.time = START
        self.log: list[bytes] = []
        self.ids = itertools.count(1)
        self.members = [Member(self, n + 1, settings or Settings()) for n in range(size)]
        self.first = self.members[0]

    async def settle(self, rounds: int = 6) -> None:
        """Let every member send and apply everything, several times."""
        for _ in range(rounds):
            for member in self.members:
                member.send()
            for member in self.members:
                member.apply()
            await asyncio.sleep(0)

    async def write(self, method: str, path: bytes, value: bytes = b"", **options: Any) -> Any:
        """Run a v2 write, and return its outcome."""
        outcomes = self.first.begin(Write(method, path, value, **options))
        await self.settle()
        (outcome,) = outcomes
        return outcome

    def commit(self, field_number: int, payload: bytes) -> None:
        """Append an entry, and apply it on the first member."""
        self.log.append(entry(next(self.ids), ANONYMOUS, field_number, payload))
        self.first.apply()

    def v3_put(self, *keys: bytes, value: bytes = b"v3", lease: int = 0) -> None:
        """Put keys in one revision."""
        puts = [rpc_pb2.PutRequest(key=key, value=value, lease=lease) for key in keys]
        request = rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_put=p) for p in puts])
        self.commit(RequestField.TXN, request.SerializeToString())

    def v3_delete(self, key: bytes, end: bytes = b"") -> None:
        """Delete a key or a range."""
        request = rpc_pb2.DeleteRangeRequest(key=key, range_end=end)
        self.commit(RequestField.DELETE_RANGE, request.SerializeToString())

    def compact(self) -> None:
        """Compact at the first member's revision, and free the old versions."""
        store = self.first.machine.store
        request = rpc_pb2.CompactionRequest(revision=store.revision)
        self.commit(RequestField.COMPACTION, request.SerializeToString())
        while store.sweep():
            pass

    def tick(self, seconds: float = 0.0, leading: bool = True) -> int:
        """Advance the clock, run the first member's expiry, and return the number of proposals."""
        self.time += int(seconds * SECOND)
        due = self.first.expiry.due(self.time, self.first.now(), leading)
        for txn in due:
            self.commit(RequestField.TXN, txn.encode())
        return len(due)


def plain(item: Any) -> Any:
    """Convert a node, an event or an error to values that can be compared."""
    if isinstance(item, V2Error):
        return item.code.number, item.cause, item.index
    if isinstance(item, Event):
        return item.action, plain(item.node), plain(item.previous), item.index
    if isinstance(item, Node):
        children = [plain(child) for child in item.nodes or ()]
        return (
            item.key,
            item.value,
            item.dir,
            item.modified,
            item.created,
            item.expiration,
            children,
        )
    return item
