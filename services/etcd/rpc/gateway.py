"""The JSON gateway: serves each gRPC method at an HTTP path, as grpc-gateway does for etcd.

A request is a JSON object. Field names are as in the .proto files or in camelCase, bytes are
base64, and 64-bit integers are strings or numbers. Unknown fields are ignored. Responses use the
same mapping and omit fields that have default values. Streaming methods return one `{"result": …}`
object per line.

An error has its text in both `error` and `message`, as in upstream's release builds. Debian's build
sets only `message`.
"""

from __future__ import annotations

import asyncio
import codecs
import json
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Any, NoReturn

from services.etcd.rpc.json_responses import to_json
from services.etcd.rpc.json_syntax import syntax_error
from services.etcd.rpc.json_values import from_json
from services.etcd.rpc.method_table import Rpc, Services
from services.etcd.state.requests import parser
from services.lib.transport.calls import DEADLINE_MESSAGE
from services.lib.transport.errors import CallEnded, GrpcError, Status
from services.lib.transport.grpc import Metadata, message_too_large, parse_timeout
from services.lib.transport.http import Body, Headers, HttpRequest, HttpResponse
from services.lib.transport.methods import Kind
from services.lib.transport.peer import Peer

PREFIXES = ("/v3/", "/v3beta/")

_JSON: Headers = (("content-type", "application/json"),)
_RESPONSE_HEADERS: Headers = (*_JSON, ("grpc-metadata-content-type", "application/grpc"))
_HIGH_WATER = 1 << 20
"""The limit in bytes on a stream's unsent responses, and on each request that it receives."""


def _reject_constant(name: str) -> NoReturn:
    """Reject `NaN` and `Infinity`, which Python accepts but are not valid JSON."""
    raise ValueError(name)


_JSON_DECODER = json.JSONDecoder(parse_constant=_reject_constant)
_SPACE = " \t\r\n"
_METADATA = "grpc-metadata-"

_CONVERTED_AT_ONCE = 128 << 10
"""The size of the largest response that is converted to JSON without a worker thread."""
_HTTP_STATUS = {
    Status.CANCELLED: 408,
    Status.INVALID_ARGUMENT: 400,
    Status.DEADLINE_EXCEEDED: 504,
    Status.NOT_FOUND: 404,
    Status.ALREADY_EXISTS: 409,
    Status.PERMISSION_DENIED: 403,
    Status.UNAUTHENTICATED: 401,
    Status.RESOURCE_EXHAUSTED: 429,
    Status.FAILED_PRECONDITION: 400,
    Status.ABORTED: 409,
    Status.OUT_OF_RANGE: 400,
    Status.UNIMPLEMENTED: 501,
    Status.UNAVAILABLE: 503,
}
"""The HTTP status for each gRPC status. All others map to 500."""


class Gateway:
    """The HTTP handler for paths under `PREFIXES`."""

    def __init__(self, services: Services, max_size: int) -> None:
        self._max_size = max_size
        """The maximum size of a request as a protobuf message, in bytes."""
        self._routes = {route: rpc for rpc in services.rpcs for route in rpc.routes}

    async def handle(self, request: HttpRequest) -> HttpResponse:
        """Translate an HTTP request into a call of the matching gRPC method."""
        rpc = self._routes.get(request.path.replace("/v3beta/", "/v3/", 1))
        if rpc is None:
            return error_response(GrpcError(Status.NOT_FOUND, "Not Found"))
        if request.method != "POST":
            return error_response(GrpcError(Status.UNIMPLEMENTED, "Method Not Allowed"))
        messages = _MessageReader(rpc, request.body)
        try:
            timeout = _timeout(request.headers)
            first = await messages.next() or b""
        except ValueError as error:
            return error_response(GrpcError(Status.INVALID_ARGUMENT, str(error)))
        except RecursionError:
            return error_response(
                GrpcError(Status.INVALID_ARGUMENT, "exceeded max recursion depth")
            )
        if len(first) > self._max_size:
            return error_response(message_too_large(len(first), self._max_size))
        call = GatewayCall(rpc, first, messages, _metadata(request.headers), request.peer)
        if rpc.kind in (Kind.BATCH, Kind.UNARY):
            return await _unary(rpc, call, timeout)
        return HttpResponse(200, _RESPONSE_HEADERS, _streamed(rpc, call))


async def _unary(rpc: Rpc, call: GatewayCall, timeout: float | None) -> HttpResponse:
    try:
        async with asyncio.timeout(timeout):
            if rpc.kind is Kind.BATCH:
                rpc.handler([call])
                response = await call.response
            else:
                response = await rpc.handler(call.request, call)
    except TimeoutError:
        return error_response(GrpcError(Status.DEADLINE_EXCEEDED, DEADLINE_MESSAGE))
    except GrpcError as error:
        return error_response(error)
    return HttpResponse(200, _RESPONSE_HEADERS, await _as_json(rpc, response))


async def _streamed(rpc: Rpc, call: GatewayCall) -> AsyncIterator[bytes]:
    work = rpc.handler(call) if rpc.kind is Kind.BIDI else rpc.handler(call.request, call)
    task = asyncio.get_running_loop().create_task(work)
    task.add_done_callback(call.task_done)
    try:
        async for response in call.responses():
            yield b'{"result":%b}\n' % await _as_json(rpc, response)
    except GrpcError as error:
        yield _dump({"error": _stream_error(error)}) + b"\n"
    finally:
        task.cancel()
        call.finish()


class GatewayCall:
    """An adapter that presents a gateway request to the services as a gRPC call."""

    def __init__(
        self, rpc: Rpc, first: bytes, more: _MessageReader, metadata: Metadata, peer: Peer
    ) -> None:
        loop = asyncio.get_running_loop()
        self.metadata = metadata
        self.peer = peer
        self.request: Any = rpc.parse(first)
        self.response: asyncio.Future[bytes] = loop.create_future()
        self.backlog = 0
        self.active = True
        self._first = first
        self._more = more
        self._parse = rpc.request.FromString
        self._queue: asyncio.Queue[bytes | GrpcError | None] = asyncio.Queue()
        """The responses of a stream, followed by its error, or by None if it succeeded."""
        self._drained = asyncio.Event()
        self._done: list[Callable[[], None]] = []

    # --- unary calls

    def reply(self, response: bytes) -> None:
        """End the call with this serialised response."""
        if not self.response.done():
            self.response.set_result(response)

    def reply_in_parts(self, parts: Sequence[bytes]) -> None:
        """End the call with a response that has not been joined."""
        self.reply(b"".join(parts))

    def fail(self, status: Status, message: str = "") -> None:
        """End the call with an error status."""
        error = GrpcError(status, message)
        self._queue.put_nowait(error)
        if not self.response.done():
            self.response.set_exception(error)
            # Streams receive the error through the queue and never await this future. Mark the
            # exception as retrieved, so that asyncio does not log it.
            self.response.exception()

    # --- streams

    async def __aiter__(self) -> AsyncIterator[Any]:
        yield self._parse(self._first)
        # Invalid JSON ends the request stream. Responses to earlier requests are still sent.
        with suppress(ValueError, RecursionError):
            while (message := await self._more.next()) is not None:
                yield self._parse(message)

    def write(self, message: bytes) -> None:
        """Send a response without waiting. Raises CallEnded."""
        if not self.active:
            raise CallEnded("the call has ended")
        self.backlog += len(message)
        self._queue.put_nowait(message)

    async def send(self, message: bytes) -> None:
        """Send a response, and wait if the send buffer is full. Raises CallEnded."""
        self.write(message)
        if self.backlog > _HIGH_WATER:
            await self.drain()

    async def drain(self) -> None:
        """Wait until the send buffer is at most half full. Raises CallEnded."""
        while self.active and self.backlog > _HIGH_WATER // 2:
            self._drained.clear()
            await self._drained.wait()
        if not self.active:
            raise CallEnded("the call has ended")

    def add_done_callback(self, callback: Callable[[], None]) -> None:
        """Register a callback to run when the call ends."""
        self._done.append(callback)

    async def responses(self) -> AsyncIterator[bytes]:
        """Yield the responses that the handler sends. Raises GrpcError if the call fails."""
        while (item := await self._queue.get()) is not None:
            if isinstance(item, GrpcError):
                raise item
            self.backlog -= len(item)
            self._drained.set()
            yield item

    def task_done(self, task: asyncio.Task[None]) -> None:
        """End the response stream with the outcome of the finished handler task."""
        error = None if task.cancelled() else task.exception()
        if isinstance(error, CallEnded):
            error = None
        elif error is not None and not isinstance(error, GrpcError):
            error = GrpcError(Status.UNKNOWN, "internal error")
        self._queue.put_nowait(error)

    def finish(self) -> None:
        """Mark the call as ended and run the done callbacks."""
        self.active = False
        self._drained.set()
        done, self._done = self._done, []
        for callback in done:
            callback()


class _MessageReader:
    """An incremental reader of the JSON request messages in an HTTP body.

    A bidirectional stream can carry any number of messages. Other methods take one message, and any
    data after it is ignored.
    """

    def __init__(self, rpc: Rpc, body: Body) -> None:
        self._rpc = rpc
        self._body = body
        self._chunks = body.__aiter__()
        self._text = ""
        self._decode = codecs.getincrementaldecoder("utf-8")().decode
        self._ended = False

    async def next(self) -> bytes | None:
        """Return the next message, encoded, or None at the end. Raises ValueError if invalid."""
        if self._rpc.kind is not Kind.BIDI and not self._ended:
            self._text = (await self._body.read()).decode("utf-8")
            self._ended = True
        while True:
            self._text = self._text.lstrip(_SPACE)
            if self._ended and not self._text:
                return None
            try:
                value, end = _JSON_DECODER.raw_decode(self._text)
            except (ValueError, RecursionError) as error:
                if self._ended:
                    raise ValueError(syntax_error(self._text) or str(error)) from None
                await self._more()
                continue
            self._text = self._text[end:]
            return from_json(self._rpc.request, value)

    async def _more(self) -> None:
        """Read more of the body, until a chunk contains `}` and may complete an object."""
        pieces = [self._text]
        size = len(self._text)
        async for chunk in self._chunks:
            pieces.append(self._decode(chunk))
            size += len(chunk)
            if size > _HIGH_WATER:
                raise ValueError("the message is too large")
            if b"}" in chunk:
                break
        else:
            self._ended = True
        self._text = "".join(pieces)


def _timeout(headers: Headers) -> float | None:
    """Return the `grpc-timeout` header in seconds, or None if absent. Raises ValueError."""
    value = dict(headers).get("grpc-timeout")
    if not value:
        return None
    try:
        return parse_timeout(value.encode())
    except GrpcError:
        raise ValueError(f"invalid grpc-timeout: {value}") from None


def _metadata(headers: Headers) -> Metadata:
    """Convert HTTP headers to the gRPC metadata that the services receive."""
    found: list[tuple[str, str]] = []
    for name, value in headers:
        if name.startswith(_METADATA):
            found.append((name.removeprefix(_METADATA), value))
        elif name == "authorization":
            found.append((name, value))
    # This entry marks a gateway request, whose client certificate does not identify a user.
    return (*found, ("grpcgateway-accept", "application/json"))


async def _as_json(rpc: Rpc, response: bytes) -> bytes:
    """Convert a response. A large one takes seconds, in which the member must go on serving."""

    def convert() -> bytes:
        return to_json(parser(rpc.response, deep=False)(response))

    return await asyncio.to_thread(convert) if len(response) > _CONVERTED_AT_ONCE else convert()


def _dump(value: dict[str, Any]) -> bytes:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def error_response(error: GrpcError) -> HttpResponse:
    """Return the gateway's response for a failed call."""
    body = {"error": error.message, "code": int(error.status), "message": error.message}
    return HttpResponse(_HTTP_STATUS.get(error.status, 500), _JSON, _dump(body))


def _stream_error(error: GrpcError) -> dict[str, Any]:
    status = _HTTP_STATUS.get(error.status, 500)
    return {
        "grpc_code": int(error.status),
        "http_code": status,
        "message": error.message,
        "http_status": HTTPStatus(status).phrase,
    }
