"""Plain HTTP requests over HTTP/2, such as the JSON gateway and `/health` on a gRPC port."""

from __future__ import annotations

from asyncio import Future, Task

from services.lib.runtime.tasks import relay
from services.lib.transport.dispatch import handler_error
from services.lib.transport.errors import CallEnded, ErrorCode
from services.lib.transport.hpack_table import Field
from services.lib.transport.http import (
    Body,
    HttpRequest,
    HttpResponse,
    call_handler,
    header_fields,
)
from services.lib.transport.request_headers import RouteTarget
from services.lib.transport.stream_context import StreamContext
from services.lib.transport.streams import Stream


class HttpExchange(Stream):
    """An HTTP/2 stream that runs an `HttpHandler` for one request."""

    __slots__ = ("_body", "_buffered", "_context", "_headers_sent", "_target", "_task", "_writers")

    eager = True

    def __init__(self, context: StreamContext, sid: int, target: RouteTarget) -> None:
        super().__init__(sid, target.headers.content_length)
        self._context = context
        self._target = target
        dispatcher = context.dispatcher
        future = dispatcher.loop.create_future
        self._body = Body(dispatcher.limits.body, future, self._consumed)
        self._headers_sent = False
        self._buffered = 0
        self._task: Task[None] | None = None
        """The task that `aborted` cancels. It is cleared before the end of the response is sent."""
        self._writers: list[Future[None]] = []

    def opened(self, ended: bool) -> None:
        super().opened(ended)
        self._body.feed(b"", ended)
        self._context.start_throttle.submit(self._start)

    def _start(self) -> None:
        if self.active:
            self._task = self._context.dispatcher.spawn(self._run(), self._on_task_done)

    def received(self, payload: bytes, ended: bool) -> None:
        super().received(payload, ended)
        self._body.feed(payload, ended)
        self._report_buffered()

    def aborted(self, code: int) -> None:
        super().aborted(code)
        self._body.abort()
        self._report_buffered()
        if self._task is not None:
            self._task.cancel()

    def writable(self) -> None:
        writers, self._writers = self._writers, []
        for waiter in writers:
            if not waiter.done():
                waiter.set_result(None)

    def _consumed(self, size: int) -> None:
        if self.active:
            self._report_buffered()
            self._context.windows.consumed(self.sid, size)

    def _report_buffered(self) -> None:
        """Report to flow control how many received bytes this stream now buffers."""
        buffered = self._body.size if self.active else 0
        self._context.windows.add_buffered(buffered - self._buffered)
        self._buffered = buffered

    def _request(self) -> HttpRequest:
        headers = self._target.headers
        fields = headers.fields
        if headers.authority:
            fields = ((b"host", headers.authority), *(f for f in fields if f[0] != b"host"))
        return HttpRequest(
            method=headers.method.decode("latin-1"),
            target=headers.path.decode("latin-1"),
            headers=tuple((k.decode("latin-1"), v.decode("latin-1")) for k, v in fields),
            body=self._body,
            peer=self._context.peer,
            version="2",
        )

    async def _run(self) -> None:
        request = self._request()
        response = await call_handler(self._target.route, request)
        if not request.body.ended:
            await self._wait_for_request_end()
        headers: tuple[Field, ...] = (
            (b":status", b"%d" % response.status),
            *header_fields(request.response_headers + response.headers),
        )
        if isinstance(response.body, bytes):
            self._send_complete(request, response, headers)
            return
        self._send_headers(headers)
        await relay(response.body, self._send)
        self._task = None
        self._end(b"")

    async def _wait_for_request_end(self) -> None:
        """Wait a few milliseconds for the rest of the request, which is usually in flight.

        Responding before the request has ended resets the stream. Some clients report that as a
        failure, and the reset also hides protocol errors in the rest of the request.
        """
        waiter = self._context.dispatcher.loop.create_future()
        self._writers.append(waiter)
        self._context.dispatcher.call_shortly(self.writable)
        await waiter

    def _send_complete(
        self, request: HttpRequest, response: HttpResponse, headers: tuple[Field, ...]
    ) -> None:
        assert isinstance(response.body, bytes)
        self._task = None
        empty = not response.body or request.method == "HEAD"
        if response.status not in (204, 304):
            headers = (*headers, (b"content-length", b"%d" % len(response.body)))
        self._send_headers(headers, end=empty)
        if not empty:
            self._end(response.body)

    def _send_headers(self, headers: tuple[Field, ...], end: bool = False) -> None:
        self._headers_sent = True
        if end:
            self.active = False
        self._context.sender.send_headers(self, headers, end)
        self._report_buffered()

    def _end(self, data: bytes) -> None:
        self.active = False
        self._context.sender.send_data(self, data, end=True)
        self._report_buffered()

    async def _send(self, chunk: bytes) -> None:
        sender = self._context.sender
        dispatcher = self._context.dispatcher
        if not self.active:
            raise CallEnded("the client disconnected")
        sender.send_data(self, chunk)
        while sender.backlog(self) > dispatcher.limits.stream_high_water:
            waiter = dispatcher.loop.create_future()
            self._writers.append(waiter)
            await waiter

    def _on_task_done(self, task: Task[None]) -> None:
        self._task = None
        handler_error(task)  # logs an unexpected exception
        if not self.active:
            return
        self.active = False
        if self._headers_sent:
            self._context.sender.reset(self, ErrorCode.INTERNAL_ERROR)
        else:
            self._context.sender.send_headers(self, ((b":status", b"500"),), end=True)
        self._report_buffered()
