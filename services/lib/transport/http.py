"""The HTTP request and response types, shared by HTTP/1.1 and HTTP/2.

A handler has the signature `async def handler(request: HttpRequest) -> HttpResponse`. It reads the
request body at once with `await request.body.read()`, or in chunks with `async for`. A response
body is either bytes or, for a streaming response, an asynchronous iterator. A response with status
101 and a `tunnel` upgrades the connection to another protocol (HTTP/1.1 only).

A coroutine needs a task, which costs more than a simple request. A handler on a hot path is
therefore a plain function that returns an `HttpResponse`, or a `PendingResponse` that it resolves
from a callback. Both are awaitable, so callers need not know the difference.

The types are plain classes, because mypyc does not compile the constructor of a dataclass.
"""

from __future__ import annotations

import asyncio
import logging
from asyncio import Future
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator
from typing import Any, Final
from urllib.parse import unquote_to_bytes

from services.lib.transport.errors import CallEnded, HttpError
from services.lib.transport.hpack_table import Field
from services.lib.transport.peer import Peer

log = logging.getLogger("strake.etcd.transport")

Headers = tuple[tuple[str, str], ...]


class Body:
    """A request body that can be read while it is still being received.

    With `messages`, each chunk is a WebSocket message. Such a body does not end while the
    connection is open, so `read` returns only the next message.

    `future` creates the future on which a reader waits for more. `consumed` is told how many bytes
    the handler has read, so that the connection can let the client send more.
    """

    __slots__ = (
        "_chunks",
        "_consumed",
        "_ended",
        "_error",
        "_future",
        "_limit",
        "_messages",
        "_waiter",
        "size",
    )

    def __init__(
        self,
        limit: int,
        future: Callable[[], Any],
        consumed: Callable[[int], None],
        *,
        messages: bool = False,
    ) -> None:
        self._messages = messages
        self._chunks: deque[bytes] = deque()
        self._limit = limit
        self._future = future
        self._consumed = consumed
        self._ended = False
        self._error: CallEnded | HttpError | None = None
        self._waiter: Future[None] | None = None
        self.size = 0
        """The number of buffered bytes that the handler has not read yet."""

    def feed(self, data: bytes, ended: bool) -> None:
        """Append received bytes. `ended` marks the end of the body."""
        if data:
            self._chunks.append(data)
            self.size += len(data)
        self._ended = self._ended or ended
        self._wake()

    def abort(self) -> None:
        """Record that the peer disconnected, so that readers raise `CallEnded`."""
        self.fail(CallEnded("the client disconnected"))

    def fail(self, error: CallEnded | HttpError) -> None:
        """Make readers raise `error` after the bytes that have been received."""
        self._error = error
        self._wake()

    @property
    def failed(self) -> bool:
        """Whether the rest of the body will never arrive."""
        return self._error is not None

    @property
    def ended(self) -> bool:
        """Whether the complete body has been received."""
        return self._ended

    def take(self) -> bytes:
        """Return the buffered bytes without waiting. If `ended`, they are the whole body."""
        chunks = self._chunks
        data = chunks[0] if len(chunks) == 1 else b"".join(chunks)
        chunks.clear()
        self.size = 0
        self._consumed(len(data))
        return data

    async def read(self) -> bytes:
        """Read the complete body.

        Raises:
            HttpError: the body exceeds the size limit, or is malformed.
            CallEnded: the peer disconnected.
        """
        if self._messages:
            return await self._next_chunk()
        data = await self.read_up_to(self._limit + 1)
        if len(data) > self._limit:
            raise HttpError(413, f"request body larger than {self._limit} bytes")
        return data

    async def read_up_to(self, size: int) -> bytes:
        """Read until the body ends or at least `size` bytes have arrived. Raises as `read`."""
        data = bytearray()
        while chunk := await self._next_chunk():
            data += chunk
            if len(data) >= size:
                break
        return bytes(data)

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        chunk = await self._next_chunk()
        if not chunk:
            raise StopAsyncIteration
        return chunk

    async def _next_chunk(self) -> bytes:
        """Wait for more of the body. The result is empty at its end."""
        while True:
            if self._chunks:
                chunk = self._chunks.popleft()
                self.size -= len(chunk)
                self._consumed(len(chunk))
                return chunk
            # The stored error's traceback would keep the readers' data until a garbage collection.
            if isinstance(self._error, HttpError):
                raise HttpError(self._error.status, self._error.message)
            if self._error is not None:
                raise CallEnded(self._error.message)
            if self._ended:
                return b""
            waiter = self._future()
            self._waiter = waiter
            await waiter

    def _wake(self) -> None:
        waiter, self._waiter = self._waiter, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)


class HttpRequest:
    """An HTTP request. Header names are lowercase."""

    def __init__(
        self, method: str, target: str, headers: Headers, body: Body, peer: Peer, version: str
    ) -> None:
        self.method: Final = method
        self.target: Final = target
        """The request target as sent: path and query, not percent-decoded."""
        self.headers: Final = headers
        self.body: Final = body
        self.peer: Final = peer
        self.version: Final = version
        """`1.0`, `1.1` or `2`."""
        self.response_headers: Headers = ()
        """Headers that middleware adds to whichever response the request gets."""
        path, _, query = target.partition("?")
        if "%" in path or not path.isascii():
            path = unquote_to_bytes(path.encode("latin-1")).decode(errors="surrogateescape")
        self.path: Final = path
        """The path, percent-decoded. Bytes that are not UTF-8 become surrogate escapes."""
        self.query: Final = query
        """The query string, not percent-decoded."""

    def header(self, name: str, default: str = "") -> str:
        """Return the value of the first header field called `name`, or `default`."""
        for key, value in self.headers:
            if key == name:
                return value
        return default


Tunnel = Callable[[Body], AsyncGenerator[bytes]]
"""The handler of an upgraded connection: it reads the client's bytes and yields bytes to send."""


class HttpResponse:
    """An HTTP response. The server adds `content-length` and `date` where they apply."""

    def __init__(
        self,
        status: int = 200,
        headers: Headers = (),
        body: bytes | AsyncIterator[bytes] = b"",
        tunnel: Tunnel | None = None,
    ) -> None:
        self.status = status
        self.headers = headers
        self.body = body
        self.tunnel = tunnel

    def __await__(self) -> Generator[Any, None, HttpResponse]:
        yield from ()
        return self


class PendingResponse:
    """A response that a callback provides later. The work goes on if the client disconnects."""

    __slots__ = ("_callback", "_response")

    def __init__(self) -> None:
        self._response: HttpResponse | None = None
        self._callback: Callable[[HttpResponse], object] | None = None

    def resolve(self, response: HttpResponse) -> None:
        """Provide the response."""
        self._response = response
        if self._callback is not None:
            self._callback(response)

    def notify(self, callback: Callable[[HttpResponse], object]) -> None:
        """Call `callback` with the response, at once if it has been provided."""
        self._callback = callback
        if self._response is not None:
            callback(self._response)

    def __await__(self) -> Generator[Any, None, HttpResponse]:
        future: Future[HttpResponse] = asyncio.get_running_loop().create_future()
        self.notify(lambda response: None if future.done() else future.set_result(response))
        return future.__await__()


Reply = Awaitable[HttpResponse]
"""What a handler returns: an `HttpResponse`, a `PendingResponse` or a coroutine."""
HttpHandler = Callable[[HttpRequest], Reply]

_shielded: set[asyncio.Task[None]] = set()
"""The event loop holds only weak references to tasks."""


def shielded(reply: Reply) -> PendingResponse:
    """Run a handler's coroutine to its end, even if the client disconnects."""
    pending = PendingResponse()

    async def run() -> None:
        pending.resolve(await settle(reply))

    task = asyncio.get_running_loop().create_task(run())
    _shielded.add(task)
    task.add_done_callback(_shielded.discard)
    return pending


def text_response(status: int, text: str) -> HttpResponse:
    """Return a `text/plain` response whose body is one line."""
    headers = (
        ("content-type", "text/plain; charset=utf-8"),
        ("x-content-type-options", "nosniff"),
    )
    return HttpResponse(status, headers, text.encode() + b"\n")


def call_handler(handler: HttpHandler | None, request: HttpRequest) -> Reply:
    """Call `handler`, and turn its exceptions into responses. Return 404 without a handler."""
    if handler is None:
        return text_response(404, "404 page not found")
    try:
        reply = handler(request)
    except Exception as error:  # noqa: BLE001  (it is logged)
        return _error_response(error)
    return reply if isinstance(reply, _TASKLESS) else settle(reply)


_TASKLESS: Final = (HttpResponse, PendingResponse)


async def settle(reply: Reply) -> HttpResponse:
    """Wait for a reply, and turn an exception into a response."""
    try:
        return await reply
    except Exception as error:  # noqa: BLE001  (it is logged)
        return _error_response(error)


def _error_response(error: Exception) -> HttpResponse:
    if isinstance(error, HttpError):
        return text_response(error.status, error.message)
    if not isinstance(error, CallEnded):
        log.error("a handler failed", exc_info=error)
    return text_response(500, "internal error")


def check_header(name: str, value: str) -> None:
    """Raise ValueError if a name or value has a delimiter, which would allow header injection."""
    # A name may start with a colon, as HTTP/2's pseudo-headers do.
    text = name + value
    if "\r" in text or "\n" in text or "\0" in text or ":" in name[1:] or not name.isascii():
        raise ValueError(f"header {name!r} contains invalid characters")


def header_fields(headers: Headers) -> tuple[Field, ...]:
    """Encode headers for HTTP/2, as lowercase names and Latin-1 values. Raises ValueError."""
    for name, value in headers:
        check_header(name, value)
    return tuple(
        (name.lower().encode(), value.encode("latin-1", "replace")) for name, value in headers
    )
