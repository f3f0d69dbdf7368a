"""WebSocket support for the JSON gateway.

Browser scripts need it for bidirectional streams, because over plain HTTP they cannot send more
requests once the response has started.

Every method is available at its gateway path. Each client message is one JSON request, and each
line of the gateway's response is sent as one text message. The connection closes when the response
ends. A client that cannot set headers can pass its token as the subprotocols `Bearer, TOKEN`.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from http import HTTPStatus

from services.lib.runtime.tasks import running
from services.lib.transport.http import (
    Body,
    Headers,
    HttpHandler,
    HttpRequest,
    HttpResponse,
    call_handler,
    text_response,
)
from services.lib.transport.websocket import (
    CloseCode,
    Message,
    Opcode,
    Ping,
    Reader,
    WebSocketError,
    accept_key,
    close_frame,
    frame,
)

_VERSION = "13"
_VERSIONS: Headers = (("sec-websocket-version", _VERSION),)
_BEARER = "Bearer"
_MAX_QUEUED_FRAMES = 16
"""The maximum number of outgoing frames to queue before producers are blocked."""


class WebSocketMiddleware:
    """HTTP middleware that adds WebSockets to `handler`. `limit` is the maximum message size."""

    def __init__(self, handler: HttpHandler, limit: int) -> None:
        self._handler = handler
        self._limit = limit

    async def handle(self, request: HttpRequest) -> HttpResponse:
        """Upgrade to a WebSocket, or pass the request to the wrapped handler."""
        if not _wants_upgrade(request):
            return await self._handler(request)
        if request.method != "GET":
            return _error_response(HTTPStatus.METHOD_NOT_ALLOWED)
        accept = accept_key(request.header("sec-websocket-key"))
        if accept is None or request.header("sec-websocket-version") != _VERSION:
            return _error_response(HTTPStatus.BAD_REQUEST)
        headers: Headers = (
            ("upgrade", "websocket"),
            ("connection", "Upgrade"),
            ("sec-websocket-accept", accept),
        )
        if request.header("sec-websocket-protocol").startswith(_BEARER):
            headers = (*headers, ("sec-websocket-protocol", _BEARER))
        connection = _Connection(self._handler, request, self._limit)
        return HttpResponse(101, headers, tunnel=connection.frames)


def _wants_upgrade(request: HttpRequest) -> bool:
    """Return whether to upgrade. A request with a body is not upgraded (RFC 9110 section 7.8)."""
    return (
        request.version == "1.1"
        and "upgrade" in _tokens(request, "connection")
        and "websocket" in _tokens(request, "upgrade")
        and request.body.ended
    )


def _tokens(request: HttpRequest, name: str) -> set[str]:
    fields = (value for key, value in request.headers if key == name)
    return {token.strip().lower() for value in fields for token in value.split(",")}


def _error_response(status: HTTPStatus) -> HttpResponse:
    response = text_response(status, status.phrase)
    response.headers += _VERSIONS
    return response


class _Connection:
    """One WebSocket connection: a receiving task, a responding task, and their outgoing frames.

    The handler sees one POST request, whose body is fed with the client's messages as they arrive.
    """

    def __init__(self, handler: HttpHandler, request: HttpRequest, limit: int) -> None:
        self._handler = handler
        self._limit = limit
        self._consumed = asyncio.Event()
        create = asyncio.get_running_loop().create_future
        self._body = Body(limit, create, lambda size: self._consumed.set(), messages=True)
        self._request = HttpRequest(
            "POST", request.target, _with_token(request), self._body, request.peer, request.version
        )
        self._frames: asyncio.Queue[bytes | None] = asyncio.Queue()
        # The limit is kept apart from the queue, so that the final None can always be added.
        self._queue_slots = asyncio.Semaphore(_MAX_QUEUED_FRAMES)

    async def frames(self, incoming: Body) -> AsyncGenerator[bytes]:
        """Yield the outgoing frames until either side closes. Implements `http.Tunnel`.

        Raises CallEnded if the peer disconnects.
        """
        async with running(self._receive(incoming), self._respond()) as tasks:
            for task in tasks:
                task.add_done_callback(lambda task: self._frames.put_nowait(None))
            while (data := await self._frames.get()) is not None:
                self._queue_slots.release()
                yield data
            for task in tasks:
                if task.done():
                    task.result()  # Raises the task's exception, if it has one.

    async def _send(self, data: bytes) -> None:
        await self._queue_slots.acquire()
        self._frames.put_nowait(data)

    async def _receive(self, incoming: Body) -> None:
        reader = Reader(self._limit)
        try:
            async for data in incoming:
                for event in reader.feed(data):
                    if isinstance(event, Message):
                        await self._feed_message(event.data)
                    elif isinstance(event, Ping):
                        await self._send(frame(Opcode.PONG, event.data))
                    else:
                        await self._send(close_frame(event.code))
                        return
        except WebSocketError as error:
            await self._send(close_frame(error.code, error.reason))

    async def _feed_message(self, message: bytes) -> None:
        while self._body.size > self._limit:
            self._consumed.clear()
            await self._consumed.wait()
        self._body.feed(message + b"\n", False)

    async def _respond(self) -> None:
        response = await call_handler(self._handler, self._request)
        async for chunk in _chunks(response):
            for line in chunk.split(b"\n"):
                if line:
                    await self._send(frame(Opcode.TEXT, line))
        await self._send(close_frame(CloseCode.NORMAL))


async def _chunks(response: HttpResponse) -> AsyncIterator[bytes]:
    """Yield the response body in chunks. Each chunk consists of complete lines."""
    body = response.body
    if isinstance(body, bytes):
        yield body
        return
    try:
        async for chunk in body:
            yield chunk
    finally:
        if isinstance(body, AsyncGenerator):
            await body.aclose()


def _with_token(request: HttpRequest) -> Headers:
    """Return the headers, with the token of `Bearer, TOKEN` as the authorization if it is given."""
    scheme, comma, token = request.header("sec-websocket-protocol").partition(",")
    if scheme != _BEARER or not comma:
        return request.headers
    rest = tuple(field for field in request.headers if field[0] != "authorization")
    return (*rest, ("authorization", token.strip()))
