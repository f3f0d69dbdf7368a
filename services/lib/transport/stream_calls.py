"""gRPC calls that are handled by a coroutine: streaming calls and unbatched unary calls.

A handler reads messages with `async for message in call` or with `receive`. It sends messages with
`send`, which waits while the client reads too slowly, or with `write`, which never waits and leaves
it to the handler to check `backlog`. When the call ends for any reason, the handler's task is
cancelled and the callbacks passed to `add_done_callback` run.
"""

from __future__ import annotations

import time
from asyncio import Future, Task
from collections import deque
from collections.abc import AsyncIterator, Callable
from typing import Any

from services.lib.transport import grpc
from services.lib.transport.calls import Call, unmarshal_error_message
from services.lib.transport.dispatch import handler_error
from services.lib.transport.errors import CallEnded, GrpcError, Status
from services.lib.transport.hpack_table import Field
from services.lib.transport.request_headers import RouteTarget
from services.lib.transport.sender import OK_TRAILERS
from services.lib.transport.stream_context import StreamContext


class StreamCall(Call):
    """A gRPC call whose handler runs as an asyncio task."""

    __slots__ = (
        "_assembler",
        "_buffered",
        "_done_callbacks",
        "_headers_sent",
        "_inbox",
        "_queued",
        "_reader",
        "_task",
        "_writers",
    )

    eager = True

    def __init__(self, context: StreamContext, sid: int, target: RouteTarget) -> None:
        super().__init__(context, sid, target)
        self._assembler = self._new_assembler()
        self._inbox: deque[tuple[bytes, int]] = deque()
        """The messages that the handler has not read yet, each with its size on the wire."""
        self._buffered = 0
        """The number of bytes that was last reported to flow control."""
        self._queued = 0
        """The sum of the sizes in `_inbox`."""
        self._headers_sent = False
        self._reader: Future[None] | None = None
        self._writers: list[Future[None]] = []
        self._task: Task[None] | None = None
        self._done_callbacks: list[Callable[[], None]] = []

    # --- handler API

    @property
    def backlog(self) -> int:
        """The number of written bytes that are blocked by flow control or by the socket."""
        return self.context.sender.backlog(self)

    async def receive(self) -> Any | None:
        """Return the next message, or None after the client has half-closed the stream.

        Raises:
            CallEnded: the call has ended.
            GrpcError: the message is malformed.
        """
        while not self._inbox:
            if not self.receiving:
                return None
            self._check_active()
            reader = self.context.dispatcher.loop.create_future()
            self._reader = reader
            await reader
        payload, size = self._inbox.popleft()
        self._queued -= size
        self._report_buffered()
        self.context.windows.consumed(self.sid, size)
        method = self.route.method
        try:
            return method.parse(payload)
        except method.malformed as error:
            raise GrpcError(Status.INTERNAL, unmarshal_error_message(method, error)) from None

    def __aiter__(self) -> AsyncIterator[Any]:
        return self

    async def __anext__(self) -> Any:
        message = await self.receive()
        if message is None:
            raise StopAsyncIteration
        return message

    def write(self, message: Any) -> None:
        """Send a message without waiting for the client to read it.

        Raises:
            CallEnded: the call has ended.
        """
        self._check_active()
        route = self.route
        payload = route.method.serialise(message)
        sender = self.context.sender
        if not self._headers_sent:
            self._headers_sent = True
            sender.send_headers(self, route.response_headers)
        route.stats.messages_out += 1
        sender.send_data(self, route.frame(payload))

    async def send(self, message: Any) -> None:
        """Send a message, then wait if `backlog` exceeds the high-water mark.

        Raises:
            CallEnded: the call has ended.
        """
        self.write(message)
        if self.backlog > self.context.dispatcher.limits.stream_high_water:
            await self.drain()

    async def drain(self) -> None:
        """Wait until `backlog` has dropped to half the high-water mark.

        Raises:
            CallEnded: the call has ended.
        """
        while self.backlog > self.context.dispatcher.limits.stream_high_water // 2:
            self._check_active()
            waiter = self.context.dispatcher.loop.create_future()
            self._writers.append(waiter)
            await waiter
        self._check_active()

    def add_done_callback(self, callback: Callable[[], None]) -> None:
        """Run `callback` once when the call ends, or immediately if it has already ended."""
        if self.active:
            self._done_callbacks.append(callback)
        else:
            callback()

    def finish(self) -> None:
        """End the call with status OK. A handler can simply return instead."""
        if not self.active:
            return
        self.route.stats.ok += 1
        self._record_latency()
        self._clear_deadline()
        self._send_trailers(OK_TRAILERS)
        self._clean_up()

    def fail(self, status: Status, message: str = "") -> None:
        if self.active:
            super().fail(status, message)
            self._clean_up()

    # --- Stream callbacks

    def opened(self, ended: bool) -> None:
        super().opened(ended)
        self.route.client.calls += 1
        self.route.stats.started += 1
        self.started_at = time.perf_counter()
        self.context.start_throttle.submit(self._start)

    def _start(self) -> None:
        if self.active:
            self._task = self.context.dispatcher.spawn(self._run(), self._on_task_done)

    def received(self, payload: bytes, ended: bool) -> None:
        super().received(payload, ended)
        if not self.active:
            return  # the call has ended, but its response is still queued
        assembler = self._assembler
        try:
            messages = assembler.feed(payload)
            if ended and assembler.buffered:
                raise GrpcError(Status.INTERNAL, "unexpected EOF")
        except GrpcError as error:
            self._fail_with(error)
            return
        self._inbox.extend(messages)
        self._queued += sum(size for _, size in messages)
        self.route.stats.messages_in += len(messages)
        self._report_buffered()
        if not ended:
            self.context.windows.request_window(self.sid, assembler.missing)
        if messages or ended:
            self._wake_reader()

    def aborted(self, code: int) -> None:
        super().aborted(code)
        self._clean_up()

    def writable(self) -> None:
        writers, self._writers = self._writers, []
        for waiter in writers:
            if not waiter.done():
                waiter.set_result(None)

    # --- internals

    async def _run(self) -> None:
        method = self.route.method
        if method.kind.one_request:
            result = await method.handler(await self._single_request(), self)
        else:
            result = await method.handler(self)
        if method.kind.one_response and self.active:
            self.write(result)
        self._task = None  # Otherwise `finish` would cancel this very task.
        self.finish()

    async def _single_request(self) -> Any:
        request = await self.receive()
        if request is None:
            raise GrpcError(Status.INTERNAL, "cardinality violation: no request message")
        # Only a unary call waits for the end of the request. A server stream starts at once.
        if self.route.method.kind.one_response and await self.receive() is not None:
            text = "cardinality violation: more than one request message"
            raise GrpcError(Status.INTERNAL, text)
        return request

    def _on_task_done(self, task: Task[None]) -> None:
        self._task = None
        error = handler_error(task)
        if error is not None:
            self._fail_with(error)

    def _send_trailers(self, trailers: tuple[Field, ...]) -> None:
        if self._headers_sent:
            self.active = False
            self.context.sender.send_headers(self, trailers, end=True)
        else:
            super()._send_trailers(trailers)

    def _new_assembler(self) -> grpc.Assembler:
        return grpc.Assembler(self.context.dispatcher.limits.message, self.route.gzip)

    def _report_buffered(self) -> None:
        """Report to flow control how many received bytes this stream now buffers."""
        buffered = self._assembler.buffered + self._queued
        self.context.windows.add_buffered(buffered - self._buffered)
        self._buffered = buffered

    def _check_active(self) -> None:
        if not self.active:
            raise CallEnded("the call has ended")

    def _wake_reader(self) -> None:
        reader, self._reader = self._reader, None
        if reader is not None and not reader.done():
            reader.set_result(None)

    def _clean_up(self) -> None:
        """Release the buffers, run the done callbacks and cancel the handler's task."""
        self._inbox.clear()
        self._queued = 0
        self._assembler = self._new_assembler()
        self._report_buffered()
        done, self._done_callbacks = self._done_callbacks, []
        for callback in done:
            callback()
        if self._task is not None and not self._task.done():
            self._task.cancel()
