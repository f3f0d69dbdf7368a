"""The server side of an HTTP/1.1 connection, with keep-alive, pipelining and chunked responses.

Requests are handled one at a time. Only a handler that is a coroutine, or a response that is a
stream, costs a task. The session offers the socket layer the same interface as the HTTP/2
`Connection`, including `receive`, `data_to_send`, `finished`, `abort`, `drain` and
`set_socket_ready`.
"""

from __future__ import annotations

from asyncio import Future, Task
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from services.lib.runtime.tasks import relay
from services.lib.transport.dispatch import handler_error
from services.lib.transport.errors import CallEnded, HttpError
from services.lib.transport.http import (
    Body,
    HttpRequest,
    HttpResponse,
    PendingResponse,
    Reply,
    call_handler,
)
from services.lib.transport.http1 import Parser
from services.lib.transport.http1_head import NOT_HTTP, RequestHead
from services.lib.transport.http1_response import (
    CHUNKED_CODING,
    CLOSE,
    CONTINUE,
    KEEP_ALIVE,
    rejection,
    response_head,
)
from services.lib.transport.peer import Peer
from services.lib.transport.router import Router

_MAX_READ_AHEAD: Final = 256 << 10
"""Reading pauses when more than this many bytes of a body or of pipelined requests are unread."""
_MAX_WRITE_AHEAD: Final = 64 << 10
"""Requests and streams wait when more than this many bytes have not been passed to the socket."""
_SMALL_BODY: Final = 64 << 10
"""A body of up to this length is received before the handler starts."""
_REQUESTS_PER_TURN: Final = 64
"""The number of pipelined requests after which other connections get their turn."""


class Http1Session:
    """An HTTP/1.1 connection with one client."""

    def __init__(self, router: Router, peer: Peer, wake: Callable[[], None], now: float) -> None:
        self.dispatcher = router.dispatcher
        self.peer = peer
        self.draining = False
        self.closed = False
        self._handler = router.http
        self._wake = wake
        self._parser = Parser(self.dispatcher.limits)
        # Every body needs these callbacks, and a bound method is slow to create.
        self._on_body_wait: Callable[[], Any] = self._await_body
        self._on_consumed: Callable[[int], None] = self._consumed
        self._no_body = self._new_body()
        self._no_body.feed(b"", ended=True)
        self._served = False
        """Whether a handler has been started on this connection."""
        self._input_ended = False
        self._active_at = now
        """The time from which the idle timeout is measured."""
        self._incomplete_bytes = 0

        # The current request. `_request` is set once its handler has started.
        self._head: RequestHead | None = None
        self._request: HttpRequest | None = None
        self._body = self._no_body
        self._task: Task[None] | None = None
        self._owes_continue = False
        """Whether the client waits for `100 Continue`. It is sent when the handler first reads."""
        self._streaming = False
        """Whether a response that is a stream or a tunnel has begun."""
        self._advancing = False
        """Whether `_advance` is running, and so will go on to the next request by itself."""

        self._out: list[bytes] = []
        self._queued = 0
        self._socket_ready = True
        self._blocked = False
        """Whether a request or a stream waits for the output to be written."""
        self._writer: Future[None] | None = None

    # --- interface to the socket layer

    def receive(self, data: bytes, now: float) -> None:
        """Process bytes from the peer."""
        if self.closed:
            return
        # Only input after a complete head restarts the idle timeout, so a head cannot trickle in.
        if self._head is not None:
            self._active_at = now
        self._incomplete_bytes += len(data)
        self._parser.feed(data)
        self._advance()
        if not self.reading():
            self._wake()

    def end_input(self) -> None:
        """Answer the requests that have arrived, since the peer has shut down its sending side.

        This cannot be told from a disconnect, so a handler's task is cancelled after a moment.
        """
        self._input_ended = True
        self._advance()

    def data_to_send(self) -> bytes:
        """Return and clear the pending output."""
        data = b"".join(self._out)
        self._out = []
        self._queued = 0
        self._schedule_resume()
        return data

    def finished(self) -> bool:
        """Return whether the socket can be closed once the pending output is written."""
        return self.closed or (self.draining and self._request is None)

    def expects_input(self) -> bool:
        """Return whether the peer may still be sending a request."""
        return not self._input_ended and (self._parser.in_body or self._parser.buffered > 0)

    def incomplete_bytes(self) -> int:
        """Return how much has arrived of a request that is incomplete and not yet answered."""
        incomplete = self._head is None or self._parser.in_body
        return self._incomplete_bytes if incomplete and not self._streaming else 0

    def reading(self) -> bool:
        """Return whether the socket should be read, which is the case unless input piles up."""
        if self.closed or (self._head is None and not self._blocked):
            return True
        return self._parser.buffered + self._body.size <= _MAX_READ_AHEAD

    def abort(self) -> None:
        """Mark the session as closed and cancel the running handler."""
        self._close()
        self._body.abort()
        if self._task is not None:
            # Cancelling a task before its first step would leave the handler never awaited.
            self.dispatcher.loop.call_soon(self._task.cancel)

    def discard_input(self) -> None:
        """Free the input after `abort`. The session itself stays until a garbage collection."""
        self._parser.clear()
        self._head = None
        self._request = None
        self._body = self._no_body

    def drain(self) -> None:
        """Close the connection after the current request, if there is one."""
        self.draining = True
        self._wake()

    def finish_drain(self) -> None:
        """Do nothing: only HTTP/2 has a second phase of graceful shutdown."""

    def set_socket_ready(self, ready: bool) -> None:
        """Record whether the socket's write buffer can take more data."""
        self._socket_ready = ready
        self._schedule_resume()

    def timed_out(self, now: float) -> bool:
        """Return whether the idle timeout has passed while the session waited for a request."""
        waiting = self._request is None or (self._parser.in_body and not self._streaming)
        return (waiting or self.closed) and now - self._active_at > self.dispatcher.limits.http_idle

    # --- requests

    def _advance(self) -> None:
        """Process the buffered input, as far as possible without waiting."""
        self._advancing = True
        try:
            starts_left = _REQUESTS_PER_TURN
            while not self.closed and self._step(may_start=starts_left > 0):
                starts_left -= 1
        except HttpError as error:
            self._reject(error)
        self._advancing = False
        if self._input_ended and self._task is not None:
            self.dispatcher.call_shortly(self.abort)

    def _step(self, may_start: bool) -> bool:
        """Continue with the current request or start the next. Return whether it has finished."""
        parser = self._parser
        head = self._head
        if head is None:
            if parser.buffered and not (may_start and self._writable()):
                # A pipelined request must wait. `_resume` goes on after the next write.
                self._blocked = True
                if self._socket_ready:
                    self._wake()
                return False
            head = parser.read_head() if parser.buffered else None
            self._head = head
            if head is None:
                if self._input_ended:
                    self._reject(HttpError(400, "") if parser.buffered else None)
                return False
            self._body = self._new_body() if parser.in_body else self._no_body
            self._owes_continue = head.fields.expects_continue
        if parser.in_body:
            self._read_body()
        if self._request is None:
            is_small_body = 0 < head.fields.length <= _SMALL_BODY and not self._owes_continue
            if is_small_body and parser.in_body and not self._input_ended:
                return False
            self._start(head)
        return self._head is None  # `_finish` has cleared it if the response is complete.

    def _read_body(self) -> None:
        if self._body.failed:
            return
        try:
            data = self._parser.read_body()
            self._body.feed(data, not self._parser.in_body)
            if self._input_ended and self._parser.in_body:
                raise HttpError(400, "unexpected EOF")
        except HttpError as error:
            if self._streaming:
                self.abort()
            else:
                self._body.fail(error)

    def _new_body(self) -> Body:
        return Body(self.dispatcher.limits.body, self._on_body_wait, self._on_consumed)

    def _await_body(self) -> Any:
        if self._owes_continue and not self._streaming:
            self._owes_continue = False
            self._emit(CONTINUE)
        return self.dispatcher.loop.create_future()

    def _consumed(self, size: int) -> None:
        """Have the socket read again, if the input had piled up."""
        if self._parser.buffered + self._body.size + size > _MAX_READ_AHEAD:
            self._wake()

    def _start(self, head: RequestHead) -> None:
        self._served = True
        request = self._request = HttpRequest(
            head.method, head.target, head.fields.headers, self._body, self.peer, head.version
        )
        reply = call_handler(self._handler, request)
        if isinstance(reply, HttpResponse):
            self._respond(reply)
        elif isinstance(reply, PendingResponse):
            reply.notify(self._respond)
        else:
            self._task = self.dispatcher.spawn(self._await_reply(reply), self._on_task_done)

    async def _await_reply(self, reply: Reply) -> None:
        response = await reply
        self._task = None
        self._respond(response)

    def _on_task_done(self, task: Task[None]) -> None:
        """Close the connection if the task ended before its response did."""
        # A task that has got as far as its response, or its stream's end, is no longer `_task`.
        if handler_error(task) is not None or task is self._task:
            self._close()

    def _finish(self, keep_alive: bool) -> None:
        self._head = None
        self._request = None
        self._task = None
        self._body = self._no_body
        self._streaming = False
        self._incomplete_bytes = self._parser.buffered
        self._active_at = self.dispatcher.loop.time()
        if not keep_alive or self._parser.in_body:
            self._close()
        elif not self._advancing and (self._parser.buffered or self._input_ended):
            self._blocked = True  # `_resume` goes on with the remaining input after the next write.
        self._wake()

    def _reject(self, error: HttpError | None) -> None:
        """Close the connection, after a response to `error` if the client speaks HTTP."""
        if error is not None:
            if error.status != NOT_HTTP:
                self._emit(rejection(error))
            elif self._served:  # It has sent a valid request before.
                self._emit(rejection(HttpError(400, "")))
        self._close()

    def _close(self) -> None:
        self.closed = True
        self._wake()

    # --- responses

    def _respond(self, response: HttpResponse) -> None:
        head = self._head
        request = self._request
        if self.closed or head is None or request is None:
            return
        status = response.status
        body = response.body
        headers = request.response_headers + response.headers
        keep_alive = head.fields.keep_alive and not self.draining
        if response.tunnel is not None:
            self._emit(response_head(head.version, status, headers, ""))
            self._body = self._new_body()
            self._parser.tunnel()
            self._stream(response.tunnel(self._body), chunked=False, keep_alive=False)
            self._read_body()
        elif isinstance(body, bytes):
            keep_alive = keep_alive and not self._parser.in_body
            has_body = status != 204 and status != 304
            length = f"Content-Length: {len(body)}\r\n" if has_body else ""
            framing = length + _connection_line(head.version, keep_alive)
            self._emit(response_head(head.version, status, headers, framing))
            if has_body and head.method != "HEAD":
                self._emit(body)
            self._finish(keep_alive)
        else:
            chunked = head.version == "1.1"
            framing = (_connection_line("1.1", keep_alive) + CHUNKED_CODING) if chunked else ""
            self._emit(response_head(head.version, status, headers, framing))
            self._stream(body, chunked, keep_alive and chunked)

    def _stream(self, chunks: AsyncIterator[bytes], chunked: bool, keep_alive: bool) -> None:
        self._streaming = True
        work = self._send_stream(chunks, chunked, keep_alive)
        self._task = self.dispatcher.spawn(work, self._on_task_done)
        if self._input_ended:
            self.dispatcher.call_shortly(self.abort)

    async def _send_stream(
        self, chunks: AsyncIterator[bytes], chunked: bool, keep_alive: bool
    ) -> None:
        await relay(chunks, self._send_chunk if chunked else self._send)
        if chunked:
            await self._send(b"0\r\n\r\n")
        self._finish(keep_alive)

    async def _send_chunk(self, data: bytes) -> None:
        await self._send(b"%x\r\n%b\r\n" % (len(data), data))

    async def _send(self, data: bytes) -> None:
        if self.closed:
            raise CallEnded("the client disconnected")
        if self._head is not None and self._head.method != "HEAD":
            self._emit(data)
        while not self._writable():
            writer = self._writer = self.dispatcher.loop.create_future()
            self._blocked = True
            await writer

    # --- output

    def _emit(self, data: bytes) -> None:
        if not self._out:
            self._wake()
        self._out.append(data)
        self._queued += len(data)

    def _writable(self) -> bool:
        return self._socket_ready and self._queued <= _MAX_WRITE_AHEAD

    def _schedule_resume(self) -> None:
        if self._blocked and self._socket_ready:
            self.dispatcher.loop.call_soon(self._resume)

    def _resume(self) -> None:
        self._blocked = False
        writer, self._writer = self._writer, None
        if writer is not None and not writer.done():
            writer.set_result(None)
        self._advance()
        if not self._blocked:
            self._wake()  # The socket layer resumes reading if it had paused.


def _connection_line(version: str, keep_alive: bool) -> str:
    """Return the `Connection` header line, unless it would state the version's default."""
    if version == "1.0":
        return KEEP_ALIVE if keep_alive else ""
    return "" if keep_alive else CLOSE
