"""The Watch service. All watches of a client share one stream, which is reopened on failure.

    async with client.watch("config/", prefix=True, start_revision=7) as watch:
        async for batch in watch:
            for event in batch.events: ...

Without a start revision, a watch begins when the server has created it: see `Watch.created`.

Each watch buffers at most `MAX_WAITING` batches. When the buffer is full, the watch is cancelled on
the server. Once the reader has drained the buffer, the watch resumes from the next revision, so a
slow reader loses no events.
"""

from __future__ import annotations

import asyncio
import itertools
from collections import deque

import grpc.aio

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import methods, retry
from services.etcd.client.calls import Calls, Stream
from services.etcd.client.errors import INVALID_TOKEN, EtcdError
from services.etcd.client.results import Header, WatchBatch
from services.etcd.client.watch_state import BROADCAST, WatchSpec, WatchState
from services.lib.runtime import tasks

MAX_WAITING = 1024
"""The maximum number of unread batches that are buffered per watch."""

WatchStream = Stream[pb.WatchRequest, pb.WatchResponse]


class Watch:
    """A watch: an async iterator of `WatchBatch`. Close it, or use it with `async with`."""

    def __init__(self, owner: Watches, spec: WatchSpec) -> None:
        self.state = WatchState(spec)
        self.suspended = False
        """Whether the watch is cancelled on the server because its buffer became full."""
        self._owner = owner
        self._buffer: deque[WatchBatch] = deque()
        self._arrived = asyncio.Event()
        self._created = asyncio.Event()
        self._finished = False

    async def created(self) -> None:
        """Wait until the server has created the watch, or until the watch has ended.

        Every later change is delivered. Without a start revision, an earlier one may be missed.
        """
        await self._created.wait()

    async def next(self) -> WatchBatch | None:
        """Return the next batch, or None once the watch has ended.

        Unlike iteration, this returns a final batch that carries an error instead of raising it.
        """
        while not self._buffer:
            if self._finished:
                return None
            if self.suspended:
                self._owner.resume(self)
            self._arrived.clear()
            await self._arrived.wait()
        return self._buffer.popleft()

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> WatchBatch:
        """Return the next batch.

        Raises:
            CompactedError: the start revision has been compacted.
            ServerError: the server cancelled the watch.
        """
        batch = await self.next()
        if batch is None:
            raise StopAsyncIteration
        if batch.error is not None:
            raise batch.error
        return batch

    async def __aenter__(self) -> Watch:
        return self

    async def __aexit__(self, *raised: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the watch. A reader that is waiting for a batch sees the end of the iteration."""
        self._owner.forget(self)
        self.finish()

    def deliver(self, batch: WatchBatch) -> bool:
        """Buffer a batch for the reader. Return False if the buffer is now full."""
        self._buffer.append(batch)
        self._arrived.set()
        return len(self._buffer) < MAX_WAITING

    def begun(self) -> None:
        """Record that the server has created the watch."""
        self._created.set()

    def finish(self) -> None:
        """Record that no more batches will be delivered."""
        self._finished = True
        self._arrived.set()
        self._created.set()


class Watches:
    """The multiplexer for all watches of a client, on one shared stream."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._watches: dict[int, Watch] = {}
        self._ids = itertools.count(1)
        self._outbox: asyncio.Queue[pb.WatchRequest] | None = None
        self._runner: asyncio.Task[None] | None = None
        self._tasks = tasks.Owner()

    def watch(self, spec: WatchSpec) -> Watch:
        """Create a watch. It starts as soon as there is a connection."""
        watch = Watch(self, spec)
        self.resume(watch)
        return watch

    def resume(self, watch: Watch) -> None:
        """Register a watch under a new ID, starting at the first revision it has not seen."""
        watch.suspended = False
        watch_id = next(self._ids)
        self._watches[watch_id] = watch
        self._send(watch.state.create_request(watch_id))
        if self._runner is None:
            self._runner = self._tasks.start(self._run())

    def forget(self, watch: Watch) -> None:
        """Cancel a watch on the server. Close the stream if no watches remain."""
        for watch_id in [key for key, value in self._watches.items() if value is watch]:
            del self._watches[watch_id]
            cancel = pb.WatchCancelRequest(watch_id=watch_id)
            self._send(pb.WatchRequest(cancel_request=cancel))
        if not self._watches and self._runner is not None:
            self._runner.cancel()
            self._runner = None

    def request_progress(self) -> None:
        """Request an immediate progress notification for all watches."""
        self._send(pb.WatchRequest(progress_request=pb.WatchProgressRequest()))

    async def close(self) -> None:
        """Close all watches."""
        for watch in set(self._watches.values()):
            watch.close()
        await self._tasks.cancel()

    def _send(self, request: pb.WatchRequest) -> None:
        """Queue a request on the current stream. Drop it if no stream is open."""
        if self._outbox is not None:
            self._outbox.put_nowait(request)

    async def _run(self) -> None:
        attempt = 0
        while self._watches:
            try:
                stream = await self._calls.stream(methods.WATCH, require_leader=True)
            except EtcdError as error:
                self._fail(error)
                return
            outbox = self._new_outbox()
            writer = asyncio.create_task(_write(stream, outbox), name="etcd-watch-writer")
            try:
                if await self._read(stream):
                    attempt = 0
            except grpc.aio.AioRpcError as error:
                if not self._calls.may_reopen(stream.link, error):
                    self._fail(self._calls.ended(error))
                    return
            finally:
                if self._outbox is outbox:  # After `forget`, a new runner may have replaced it.
                    self._outbox = None
                stream.call.cancel()
                await tasks.cancel(writer)
            attempt += 1
            await asyncio.sleep(retry.pause_before(attempt))

    def _new_outbox(self) -> asyncio.Queue[pb.WatchRequest]:
        """Create the request queue for a new stream, with a create request for every watch."""
        self._outbox = asyncio.Queue()
        for watch_id, watch in self._watches.items():
            self._outbox.put_nowait(watch.state.create_request(watch_id))
        return self._outbox

    async def _read(self, stream: WatchStream) -> bool:
        """Dispatch responses until the stream ends or must be reopened. Return whether any came."""
        received = False
        while True:
            response = await stream.call.read()
            if not isinstance(response, pb.WatchResponse):
                break
            received = True
            if not self._dispatch(response):
                break
        return received

    def _dispatch(self, response: pb.WatchResponse) -> bool:
        """Route a response to its watches. Return False if the stream's auth token has expired."""
        to_all = response.watch_id == BROADCAST
        ids = list(self._watches) if to_all else [response.watch_id]
        is_token_valid = [self._dispatch_to(watch_id, response) for watch_id in ids]
        return all(is_token_valid)

    def _dispatch_to(self, watch_id: int, response: pb.WatchResponse) -> bool:
        """Pass a response to one watch. Return False if the stream needs a new auth token."""
        watch = self._watches.get(watch_id)
        if watch is None:  # closed while the response was in flight
            return True
        batch = watch.state.accept(response)
        if batch is None:  # There is nothing to deliver, but the server has created the watch.
            watch.begun()
        elif batch.error is None:
            if not watch.deliver(batch):
                self.forget(watch)
                watch.suspended = True
        elif batch.error.message == INVALID_TOKEN and self._calls.renew_token():
            return False
        else:
            del self._watches[watch_id]
            watch.deliver(batch)
            watch.finish()
        return True

    def _fail(self, error: EtcdError) -> None:
        self._runner = None
        for watch in set(self._watches.values()):
            watch.deliver(WatchBatch(Header(), (), error))
            watch.finish()
        self._watches.clear()


async def _write(stream: WatchStream, outbox: asyncio.Queue[pb.WatchRequest]) -> None:
    while True:
        await stream.call.write(await outbox.get())
