"""`V2Store`, the entry point for v2 requests on one member."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Final

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import AuthInfo
from services.etcd.mvcc.keyspace import Change
from services.etcd.mvcc.tombstone import Tombstone
from services.etcd.state.backend import Backend
from services.etcd.v2.store import model
from services.etcd.v2.store.errors import V2Error
from services.etcd.v2.store.events import events_of
from services.etcd.v2.store.in_order import Sequencer
from services.etcd.v2.store.layout import PREFIX
from services.etcd.v2.store.model import Event, Write, clean
from services.etcd.v2.store.tree import set_ttl
from services.etcd.v2.store.watches import Deliver, Watch, Watches
from services.etcd.v2.store.writer import Done, Outcome, PendingWrite, Writer

__all__ = ["Deliver", "Done", "Outcome", "V2Store", "Watch"]

_COUNTERS: Final = (
    ("sets", model.SET),
    ("delete", model.DELETE),
    ("update", model.UPDATE),
    ("create", model.CREATE),
    ("compareAndSwap", model.COMPARE_AND_SWAP),
    ("compareAndDelete", model.COMPARE_AND_DELETE),
)


class V2Store:
    """The v2 operations. They check no permissions, and must be called from the event loop.

    A `done` callback is called once, possibly before the method returns. It receives the event, a
    V2Error if the store rejects the request, or an EtcdError if the cluster cannot serve it.
    """

    def __init__(self, backend: Backend, clock: Callable[[], int] = time.time_ns) -> None:
        self._store = backend.machine.store
        self._clock = clock
        self._writer = Writer(backend, clock)
        self._sequencer = Sequencer(self._writer)
        self._watches = Watches(backend.machine, clock)
        self._compacted = self._store.compacted
        self._expired = 0
        self.reads: dict[tuple[str, bool], int] = {}
        """The number of reads, by kind ("get" or "getRecursive") and success."""
        self.writes = self._writer.counts
        """The number of writes, by action and success."""
        self.watch_requests = 0
        self._store.subscribe(self._on_commit, self._watches.on_load)

    def get(self, path: bytes, recursive: bool = False) -> Event:
        """Read a node from this member's state. Raises V2Error."""
        tree = self._writer.tree()
        reads = self.reads
        kind = "getRecursive" if recursive else "get"
        try:
            node = tree.find(clean(path))
        except V2Error:
            reads[kind, False] = reads.get((kind, False), 0) + 1
            raise
        reads[kind, True] = reads.get((kind, True), 0) + 1
        if node.expiration:
            set_ttl(node, self._clock())
        if node.dir:
            tree.fill(node, recursive, self._clock())
        return Event(model.GET, node, None, tree.revision)

    def quorum_get(self, path: bytes, recursive: bool, done: Done) -> None:
        """Read a node linearizably."""
        self._writer.consensus.read_barrier(partial(self._after_barrier, path, recursive, done))

    def _after_barrier(
        self, path: bytes, recursive: bool, done: Done, error_code: ErrorCode | None
    ) -> None:
        outcome: Outcome
        try:
            outcome = self.get(path, recursive) if error_code is None else EtcdError(error_code)
        except V2Error as error:
            outcome = error
        done(outcome)

    def write(self, request: Write, info: AuthInfo, done: Done) -> None:
        """Run a write. `info` must allow access to the metadata keys as well as to the path."""
        write = PendingWrite(self._writer, request, info, done)
        if request.method == "POST":
            self._sequencer.add(write)
        else:
            write.start()

    def watch(
        self, path: bytes, recursive: bool, since: int, stream: bool, deliver: Deliver
    ) -> Watch:
        """Watch a path from the index `since` on, or with 0 from now on. Raises V2Error.

        `deliver` is not called before this method returns. It may run during a commit, so it must
        not use the store except to cancel a watch. If it returns False, it gets nothing more until
        `Watch.resume`. A V2Error ends the watch, and without `stream` so does the first event.
        """
        self.watch_requests += 1
        return self._watches.add(clean(path), recursive, since, stream, deliver)

    def stats(self) -> dict[str, int]:
        """Return the counters of `/v2/stats/store`. Requests count on the member that got them."""
        stats = {
            "getsSuccess": sum(count for (_, ok), count in self.reads.items() if ok),
            "getsFail": sum(count for (_, ok), count in self.reads.items() if not ok),
        }
        for name, action in _COUNTERS:
            stats[name + "Success"] = self.writes.get((action, True), 0)
            stats[name + "Fail"] = self.writes.get((action, False), 0)
        stats["expireCount"] = self._expired
        stats["watchers"] = self._watches.count
        return stats

    def _on_commit(self, revision: int, changes: Sequence[Change]) -> None:
        keyspace = self._store.keyspace
        if keyspace.compacted != self._compacted:
            # Responses are read from the history after the whole batch of entries is applied. A
            # compaction in that batch must not free their versions before then.
            self._compacted = keyspace.compacted
            pin = ExitStack()
            pin.enter_context(keyspace.pin())
            asyncio.get_running_loop().call_soon(pin.close)
        self._watches.on_commit(revision, changes)
        # Count expiries. Their transactions end by deleting a metadata key.
        key, record, _ = changes[-1]
        if isinstance(record, Tombstone) and key.startswith(PREFIX):
            events = events_of(keyspace, revision, [change[1] for change in changes], now=0)
            self._expired += sum(event.action == model.EXPIRE for event in events)
