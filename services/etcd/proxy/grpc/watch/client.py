"""A client's Watch stream: its watchers, and the responses that it has not read yet.

The queue refers to batches that all clients share, and a response is encoded only when the client
can take it. When the queue is full, the hub stalls the client's watchers. They keep only their
revision, and catch up from the cluster once the client has read the queue.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from services.etcd.api import rpc_pb2
from services.etcd.proxy.grpc.upstream import credentials
from services.etcd.proxy.grpc.watch.batch import Batch, Form
from services.etcd.state.wire import varint_field
from services.lib.transport.errors import CallEnded
from services.lib.transport.stream_calls import StreamCall

KeyRange = tuple[bytes, bytes]
"""A key and a range end, as the cluster sees them."""

_MAX_QUEUED = 4 << 20
_HIGH_WATER = 256 << 10
"""The encoded bytes that may wait in the transport."""
_ENTRY_BYTES = 1024
"""The approximate memory of a queue entry, without its events."""
_POINTER_BYTES = 8


@dataclass(eq=False, slots=True)
class Watcher:
    """One watcher of a client."""

    client: Client
    watch_id: int
    keys: KeyRange
    next_revision: int
    """The first revision that has not been queued for the client."""
    form: Form
    progress_notify: bool
    id_field: bytes = b""
    """The watch ID, encoded as a field of WatchResponse."""

    def __post_init__(self) -> None:
        self.id_field = varint_field(2, self.watch_id)


class Client:
    """The output side of one Watch call. Responses keep the order in which they are queued."""

    def __init__(self, call: StreamCall, on_drained: Callable[[Client], None]) -> None:
        self.call = call
        self.token = credentials(call.metadata)
        self.watchers: dict[int, Watcher] = {}
        self.stalled: dict[Watcher, None] = {}
        self.header = rpc_pb2.ResponseHeader()
        """The latest header from the cluster, for responses that the proxy makes itself."""
        self._on_drained = on_drained
        self._queue: deque[tuple[int, Iterator[bytes]]] = deque()
        """The entries, each with its approximate bytes. `_queued` is their total."""
        self._queued = 0
        self._draining: asyncio.Task[None] | None = None

    @property
    def full(self) -> bool:
        """Whether the client is too far behind to be sent more events."""
        return self._queued > _MAX_QUEUED

    async def wait_for_room(self) -> None:
        """Wait while the queue is full."""
        if self.full and self._draining is not None:
            await asyncio.wait([self._draining])

    def send(self, *responses: bytes) -> None:
        """Queue serialised responses."""
        self._enqueue(sum(map(len, responses)), iter(responses))

    def send_events(self, batch: Batch, size: int, watchers: Iterable[Watcher]) -> None:
        """Queue for each watcher the events that it has not seen. `size` is the batch's bytes."""
        self.header = batch.header
        # Watchers that need the batch from the same revision on share one queue entry.
        by_start: dict[int, list[Watcher]] = {}
        for watcher in watchers:
            if watcher.next_revision <= batch.last:
                start = max(watcher.next_revision, batch.first)
                by_start.setdefault(start, []).append(watcher)
                watcher.next_revision = batch.last + 1
        for start, group in by_start.items():
            part = batch if start == batch.first else batch.since(start)
            self._enqueue(size + _POINTER_BYTES * len(group), _responses(part, group))

    def close(self) -> None:
        """Drop the queue."""
        self._queue.clear()
        if self._draining is not None:
            self._draining.cancel()

    def _enqueue(self, size: int, responses: Iterator[bytes]) -> None:
        self._queue.append((size + _ENTRY_BYTES, responses))
        self._queued += size + _ENTRY_BYTES
        if self._draining is not None or not self.call.active:
            return
        all_written = self._write()
        if not all_written:
            self._draining = asyncio.create_task(self._drain())

    def _write(self) -> bool:
        """Pass responses to the transport until it is full. Return whether the queue is empty."""
        call = self.call
        while self._queue:
            # `responses` is an iterator, so an entry that was written in part continues there.
            size, responses = self._queue[0]
            for response in responses:
                call.write(response)
                if call.backlog > _HIGH_WATER:
                    return False
            self._queue.popleft()
            self._queued -= size
        return True

    async def _drain(self) -> None:
        with contextlib.suppress(CallEnded):
            await self.call.drain()
            while not self._write():
                await self.call.drain()
            self._draining = None
            self._on_drained(self)


def _responses(batch: Batch, watchers: list[Watcher]) -> Iterator[bytes]:
    for watcher in watchers:
        for body in batch.bodies(watcher.form):
            yield body + watcher.id_field  # protobuf allows fields in any order
