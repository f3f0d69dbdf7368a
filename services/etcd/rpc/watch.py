"""The Watch service, which multiplexes any number of watchers on one stream.

The watch hub calls a stream's sink synchronously during a commit. The sink sends the events if the
client is keeping up. Otherwise the watcher stalls without buffering anything, and resumes once the
client has drained the stream.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Collection, Coroutine, Iterator
from contextlib import suppress
from typing import Final

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.mvcc.events import Batch
from services.etcd.mvcc.index import TO_THE_END
from services.etcd.mvcc.watcher import Watcher
from services.etcd.rpc.calls import StreamCaller
from services.etcd.rpc.require_leader import fail_on_leader_loss
from services.etcd.rpc.service_base import ServiceBase
from services.etcd.state.wire import delimited, varint_field
from services.lib.transport.errors import CallEnded

HIGH_WATER: Final = 1 << 20
"""The number of buffered response bytes per stream above which its watchers stall."""

FRAGMENT_OVERHEAD: Final = 512 * 1024
"""A response is fragmented once it exceeds the maximum request size by this many bytes."""

_NO_ID: Final = -1
"""The watch ID of a rejection, and of a progress response for the whole stream."""
_MIN_PROGRESS_INTERVAL: Final = 0.1

# The fields of WatchResponse: by number, or for a flag, encoded with the value true.
_WATCH_ID_FIELD: Final = 2
_COMPACT_REVISION_FIELD: Final = 5
_CANCEL_REASON_FIELD: Final = 6
_CREATED: Final = b"\x18\x01"
_CANCELED: Final = b"\x20\x01"
_FRAGMENT: Final = b"\x38\x01"

_WatchCall = StreamCaller[rpc_pb2.WatchRequest]


class WatchService:
    """The Watch service. It also drives the catch-up of lagging watchers."""

    def __init__(self, base: ServiceBase) -> None:
        self._base = base
        self._pumping = False
        # After a snapshot from the leader is loaded, nothing else would start the catch-up.
        base.machine.hub.on_lagging = self.pump

    async def watch(self, call: _WatchCall) -> None:
        """Serve one watch stream until the call ends."""
        self._base.admit(call)
        stream = WatchStream(self, self._base, call)
        hub = self._base.machine.hub
        hub.streams += 1
        with fail_on_leader_loss(self._base, call), self._base.rechecking(call, stream.recheck):
            try:
                await stream.serve()
            finally:
                hub.streams -= 1
                stream.close()

    def pump(self) -> None:
        """Catch up lagging watchers, one step per event loop iteration, until none is behind."""
        if not self._pumping:
            self._pumping = True
            asyncio.get_running_loop().call_soon(self._step)

    def _step(self) -> None:
        self._pumping = False
        if self._base.machine.hub.catch_up():
            self.pump()


class _Watch:
    """One watcher of a stream."""

    __slots__ = ("fragment", "idle", "keys", "progress", "start", "watch_id", "watcher")

    def __init__(
        self, watch_id: int, watcher: Watcher, key: bytes, request: rpc_pb2.WatchCreateRequest
    ) -> None:
        self.watch_id = watch_id
        self.watcher = watcher
        self.keys = key, request.range_end
        self.progress = request.progress_notify
        self.start = request.start_revision
        self.fragment = request.fragment
        self.idle = True
        """Whether no event has been sent since the last progress interval."""


class WatchStream:
    """The state of one Watch call: its watchers and background tasks."""

    def __init__(self, service: WatchService, base: ServiceBase, call: _WatchCall) -> None:
        self._service = service
        self._base = base
        self._hub = base.machine.hub
        self._call = call
        self._watches: dict[int, _Watch] = {}
        self._by_watcher: dict[Watcher, _Watch] = {}
        """The same watches by the hub's watcher, without those that a compaction has ended."""
        self._next_id = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self._draining = False
        self._notifying = False

    # --- requests

    async def serve(self) -> None:
        """Handle the client's requests until the call ends."""
        async for request in self._call:
            kind = request.WhichOneof("request_union")
            if kind == "create_request":
                await self._create(request.create_request)
            elif kind == "cancel_request":
                self._cancel(request.cancel_request.watch_id)
            elif kind == "progress_request":
                self._send_progress()
        # A client that has half-closed the stream still receives events.
        await asyncio.Event().wait()

    def close(self) -> None:
        """Cancel all watchers and background tasks."""
        for watcher in self._by_watcher:
            self._hub.cancel(watcher)
        self._watches.clear()
        self._by_watcher.clear()
        for task in self._tasks:
            task.cancel()

    def recheck(self) -> None:
        """Cancel the watchers of keys that the client may no longer read."""
        reason = delimited(
            _CANCEL_REASON_FIELD, ErrorCode.PERMISSION_DENIED.go_error_string.encode()
        )
        for watch in list(self._watches.values()):
            if not self._base.may_read(self._call, *watch.keys):
                self._cancel(watch.watch_id, reason)

    async def _create(self, request: rpc_pb2.WatchCreateRequest) -> None:
        key = request.key or b"\0"
        try:
            info = await self._base.identify(self._call)
            self._base.machine.auth.check_read(info, key, request.range_end)
        except EtcdError as error:
            self._reject(error.error_code.go_error_string)
            return
        if request.range_end not in (b"", TO_THE_END) and key >= request.range_end:
            self._reject(ErrorCode.EMPTY_WATCHER_RANGE.text)
        elif request.watch_id in self._watches and request.watch_id:  # 0 asks for a free ID.
            self._reject(ErrorCode.DUPLICATE_WATCH_ID.text)
        elif request.start_revision < 0 and self._base.machine.store.compacted <= 0:
            # A negative revision counts as compacted. The hub reports that only if the store has
            # been compacted, and would otherwise send the entire history.
            self._reject(ErrorCode.COMPACTED.text)
        else:
            self._start(request, key)

    def _start(self, request: rpc_pb2.WatchCreateRequest, key: bytes) -> None:
        watch_id = request.watch_id or self._free_id()
        # Send the created response first, because the hub may deliver events immediately.
        self._write(self._base.header_now() + varint_field(_WATCH_ID_FIELD, watch_id) + _CREATED)
        watcher = self._hub.watch(
            key,
            self._sink,
            request.range_end,
            start_revision=request.start_revision,
            prev_kv=request.prev_kv,
            no_put=rpc_pb2.WatchCreateRequest.NOPUT in request.filters,
            no_delete=rpc_pb2.WatchCreateRequest.NODELETE in request.filters,
        )
        watch = _Watch(watch_id, watcher, key, request)
        self._watches[watch_id] = watch
        self._by_watcher[watcher] = watch
        if request.start_revision:
            self._service.pump()
        if request.progress_notify and not self._notifying:
            self._notifying = True
            self._spawn(self._notify())

    def _free_id(self) -> int:
        while self._next_id in self._watches:
            self._next_id += 1
        watch_id = self._next_id
        self._next_id += 1
        return watch_id

    def _reject(self, reason: str) -> None:
        """Reject a create request, with a response that is both created and canceled."""
        prefix = self._base.header_now() + varint_field(_WATCH_ID_FIELD, _NO_ID)
        self._write(
            b"".join(
                (prefix, _CREATED, _CANCELED, delimited(_CANCEL_REASON_FIELD, reason.encode()))
            )
        )

    def _cancel(self, watch_id: int, reason: bytes = b"") -> None:
        watch = self._watches.pop(watch_id, None)
        if watch is not None:
            self._by_watcher.pop(watch.watcher, None)
            self._hub.cancel(watch.watcher)
            prefix = self._base.header_now() + varint_field(_WATCH_ID_FIELD, watch_id)
            self._write(prefix + _CANCELED + reason)

    # --- events

    def _sink(self, watcher: Watcher, batch: Batch) -> bool:
        """Send a batch of events.

        Return False, without sending, if the client is too far behind.
        """
        if self._call.backlog > HIGH_WATER:
            self._wait_for_drain()
            return False
        watch = self._by_watcher[watcher]
        if batch.compacted:
            # The watch ID stays reserved until the client cancels the watch.
            del self._by_watcher[watcher]
            prefix = self._base.header(0) + varint_field(_WATCH_ID_FIELD, watch.watch_id)
            self._write(
                b"".join(
                    (prefix, _CANCELED, varint_field(_COMPACT_REVISION_FIELD, batch.compacted))
                )
            )
            return True
        watch.idle = False
        self._hub.events_sent += len(batch.events)
        prefix = self._base.header(batch.revision) + varint_field(_WATCH_ID_FIELD, watch.watch_id)
        pause = self._base.machine.store.keyspace.pause
        body = batch.encode(watcher.prev_kv, pause)
        if watch.fragment and len(prefix) + len(body) >= self._max_size and len(batch.events) > 1:
            for fragment in fragments(prefix, batch, watcher.prev_kv, self._max_size):
                self._write(fragment)
                pause()
        else:
            self._write(prefix + body)
        return True

    @property
    def _max_size(self) -> int:
        return self._base.backend.settings.max_request_bytes + FRAGMENT_OVERHEAD

    def _write(self, message: bytes) -> None:
        # Drop the message if the client has disconnected. `close` will be called soon.
        if self._call.active:
            self._call.write(message)

    def _wait_for_drain(self) -> None:
        if not self._draining:
            self._draining = True
            self._spawn(self._drain())

    async def _drain(self) -> None:
        with suppress(CallEnded):
            await self._call.drain()
            self._draining = False
            for watcher in self._by_watcher:
                self._hub.resume(watcher)
            self._service.pump()

    # --- progress

    def _progress(self, watches: Collection[_Watch]) -> Batch | None:
        """Return a progress notification, or None if a watch is not synced or starts in the future.

        A client resumes after the notified revision, and would get events from before such a start.
        """
        if any(watch.start > self._base.machine.store.revision + 1 for watch in watches):
            return None
        return self._hub.progress(watch.watcher for watch in watches)

    def _send_progress(self) -> None:
        """Respond to a progress request.

        No response is sent while a watcher is lagging, or has hit a compaction and is not yet
        cancelled.
        """
        batch = self._progress(self._by_watcher.values())
        none_compacted = len(self._watches) == len(self._by_watcher)
        if batch is not None and self._watches and none_compacted:
            self._write(self._base.header(batch.revision) + varint_field(_WATCH_ID_FIELD, _NO_ID))

    async def _notify(self) -> None:
        """Send periodic progress notifications to the idle watchers that requested them."""
        interval = max(self._base.backend.settings.progress_interval, _MIN_PROGRESS_INTERVAL)
        # Add jitter, so that streams that started together are not notified together.
        interval *= 1 + random.random() / 10
        while True:
            await asyncio.sleep(interval)
            for watch in self._watches.values():
                batch = self._progress((watch,))
                if watch.progress and watch.idle and batch is not None:
                    prefix = self._base.header(batch.revision)
                    self._write(prefix + varint_field(_WATCH_ID_FIELD, watch.watch_id))
                watch.idle = True

    def _spawn(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


def fragments(prefix: bytes, batch: Batch, prev_kv: bool, max_size: int) -> Iterator[bytes]:
    """Split a response into fragments below `max_size` bytes. A larger event is sent alone."""
    parts: list[bytes] = []
    size = 0
    for event in batch.events:
        field = event.encode(prev_kv)
        if parts and len(prefix) + len(_FRAGMENT) + size + len(field) >= max_size:
            yield b"".join((prefix, _FRAGMENT, *parts))
            parts = []
            size = 0
        parts.append(field)
        size += len(field)
    yield b"".join((prefix, *parts))
