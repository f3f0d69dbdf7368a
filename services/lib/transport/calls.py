"""The base class of gRPC calls, and batched unary calls.

A `UnaryCall` carries the parsed `request`. The handler completes the call with `reply` or `fail`,
immediately or later. Both do nothing if the call has already completed, was cancelled, exceeded its
deadline or lost its connection, so handlers do not have to check first.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

from services.lib.transport import grpc
from services.lib.transport.call_stats import ClientStats, MethodStats
from services.lib.transport.dispatch import Dispatcher
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.hpack_table import Field
from services.lib.transport.methods import Method
from services.lib.transport.peer import Peer
from services.lib.transport.request_headers import RouteTarget
from services.lib.transport.sender import OK_TRAILERS, RESPONSE_HEADERS
from services.lib.transport.stream_context import StreamContext
from services.lib.transport.streams import Stream

log = logging.getLogger("strake.etcd.transport")

DEADLINE_MESSAGE: Final = "context deadline exceeded"
_ACCEPT: Field = (b"grpc-accept-encoding", b"gzip")
_MIN_COMPRESS_SIZE: Final = 256
"""Messages shorter than this are not worth compressing."""


class Batch:
    """The unary calls that wait to be passed to one handler in the next tick."""

    __slots__ = ("_calls", "_dispatcher", "_handler")

    def __init__(self, dispatcher: Dispatcher, handler: Callable[[list[UnaryCall]], None]) -> None:
        self._calls: list[UnaryCall] = []
        self._dispatcher = dispatcher
        self._handler = handler

    def add(self, call: UnaryCall) -> None:
        """Add a call whose request has been received and parsed."""
        if not self._calls:
            self._dispatcher.schedule(self.run)
        self._calls.append(call)

    def run(self) -> None:
        """Pass the calls that are still active to the handler.

        An exception from the handler is a bug. It is logged, and the unanswered calls of the batch
        fail with INTERNAL. It does not propagate, so the other batches of the tick still run.
        """
        arrived = self._calls
        self._calls = []
        try:
            self._handler([call for call in arrived if call.active])
        except Exception:
            log.exception("a handler failed")
            for call in arrived:
                call.fail(Status.INTERNAL, "internal error")


def unmarshal_error_message(method: Method, error: Exception) -> str:
    """Return grpc-go's status message for a request that cannot be unmarshalled."""
    if method.kind.one_request and method.kind.one_response:
        return f"grpc: error unmarshalling request: {error}"
    return f"grpc: failed to unmarshal the received message: {error}"


class Route:
    """Call settings derived from the request headers, shared by calls with equal headers."""

    __slots__ = (
        "base_headers",
        "batch",
        "client",
        "error",
        "gzip",
        "has_default_headers",
        "metadata",
        "method",
        "response_headers",
        "stats",
    )

    def __init__(self, content_type: bytes) -> None:
        # `Router` sets these four. They may be missing if `error` is set.
        self.method: Method
        self.stats: MethodStats
        self.batch: Batch
        self.client: ClientStats
        self.metadata: grpc.Metadata = ()
        self.gzip = False
        """Whether messages may be gzip-compressed, in both directions."""
        self.error: GrpcError | None = None
        """The error to respond with if the headers alone rule the call out."""
        self.base_headers = (RESPONSE_HEADERS[0], (b"content-type", content_type))
        self.response_headers: tuple[Field, ...] = self.base_headers
        """The response headers, including `grpc-encoding` if messages may be compressed."""
        self.has_default_headers = self.base_headers == RESPONSE_HEADERS
        """Whether the response headers are the default ones, which `send_unary` requires."""

    def frame(self, payload: bytes) -> bytes:
        """Return a length-prefixed message, compressed if gzip is on and the payload is long."""
        return grpc.frame_message(payload, self.gzip and len(payload) >= _MIN_COMPRESS_SIZE)


class Call(Stream):
    """The base class of all gRPC calls."""

    __slots__ = ("context", "deadline", "route", "started_at")

    def __init__(self, context: StreamContext, sid: int, target: RouteTarget) -> None:
        super().__init__(sid, target.headers.content_length)
        self.context = context
        self.route: Route = target.route
        self.deadline: float | None = None
        """The client's deadline, on the event loop's clock."""
        self.started_at = 0.0
        """The `perf_counter` value at the start of the call, or 0 if the call is not timed."""
        if target.timeout is not None:
            self._watch_deadline(target.timeout)

    # --- handler API

    @property
    def method(self) -> Method:
        """The method that was called."""
        return self.route.method

    @property
    def metadata(self) -> grpc.Metadata:
        """The request metadata, in order. Keys are lowercase, and `-bin` values are bytes."""
        return self.route.metadata

    @property
    def peer(self) -> Peer:
        """The client's address and TLS identity."""
        return self.context.peer

    def fail(self, status: Status, message: str = "") -> None:
        """End the call with an error status. Do nothing if the call has already ended."""
        if not self.active:
            return
        self._clear_deadline()
        self._record_latency()
        self.route.stats.fail(status)
        self._send_trailers(_error_fields(status, message))

    def expired(self) -> None:
        """Fail the call with DEADLINE_EXCEEDED."""
        self.deadline = None
        self.fail(Status.DEADLINE_EXCEEDED, DEADLINE_MESSAGE)

    # --- internals

    def _send_trailers(self, trailers: tuple[Field, ...]) -> None:
        """Send a Trailers-Only response, which ends a call that has sent no headers yet."""
        self.active = False
        self.context.sender.send_headers(self, (*self.route.base_headers, *trailers), end=True)

    def _fail_with(self, error: GrpcError) -> None:
        self.fail(error.status, error.message)

    def _watch_deadline(self, timeout: float) -> None:
        dispatcher = self.context.dispatcher
        deadline = dispatcher.now + timeout
        self.deadline = deadline
        dispatcher.watch_deadline(self, deadline)

    def _clear_deadline(self) -> None:
        if self.deadline is not None:
            self.context.dispatcher.deadlines.discard(self, self.deadline)
            self.deadline = None

    def aborted(self, code: int) -> None:
        if self.active:
            self._clear_deadline()
            self._record_latency()
            self.route.stats.fail(Status.CANCELLED)
        super().aborted(code)

    def _record_latency(self) -> None:
        observe = self.route.stats.observe_latency
        if observe is not None and self.started_at:
            observe(time.perf_counter() - self.started_at)


def _error_fields(status: Status, message: str) -> tuple[Field, ...]:
    code = (b"grpc-status", b"%d" % status)
    return (code, (b"grpc-message", grpc.encode_status_message(message))) if message else (code,)


class RejectedCall(Call):
    """A call that is rejected for its headers, such as an unknown method or a bad timeout."""

    __slots__ = ()

    eager = True

    def opened(self, ended: bool) -> None:
        super().opened(ended)
        error = self.route.error
        assert error is not None
        self._send_trailers((*_error_fields(error.status, error.message), _ACCEPT))

    def aborted(self, code: int) -> None:
        self.active = False


class UnaryCall(Call):
    """A call of a batched method."""

    __slots__ = ("_assembler", "_buffered", "request")

    def __init__(self, context: StreamContext, sid: int, target: RouteTarget) -> None:
        # Hot path: set all fields here to save the calls of the base classes' `__init__`.
        self.sid = sid
        self.content_length = target.headers.content_length
        self.receiving = True
        self.active = True
        self.context = context
        self.route = target.route
        self.deadline = None
        self.started_at = 0.0
        self.request: Any = None
        """The parsed request message. It holds the raw bytes until the client half-closes."""
        self._assembler: grpc.Assembler | None = None
        self._buffered = 0
        if target.timeout is not None:
            self._watch_deadline(target.timeout)

    def reply(self, response: Any) -> None:
        """Send the response with status OK. Do nothing if the call has already ended."""
        if not self.active:
            return
        route = self.route
        payload = route.method.serialise(response)
        self._succeed()
        sender = self.context.sender
        if route.has_default_headers:
            sender.send_unary(self, payload)
            return
        sender.send_headers(self, route.response_headers)
        sender.send_data(self, route.frame(payload))
        sender.send_headers(self, OK_TRAILERS, end=True)

    def reply_in_parts(self, parts: Sequence[bytes]) -> None:
        """Like `reply`, for a large response that is serialised. The parts are not copied."""
        if not self.active:
            return
        self._succeed()
        sender = self.context.sender
        sender.send_headers(self, self.route.response_headers)
        if self.route.gzip:
            sender.send_data(self, self.route.frame(b"".join(parts)))
        else:
            sender.send_message(self, parts)
        sender.send_headers(self, OK_TRAILERS, end=True)

    def _succeed(self) -> None:
        self.route.stats.ok += 1
        if self.started_at:
            self._record_latency()
        if self.deadline is not None:
            self._clear_deadline()
        self.active = False

    def received(self, payload: bytes, ended: bool) -> None:
        # The fast path: the payload is exactly one uncompressed message. Its prefix has one byte
        # for the compressed flag, and four for the length.
        if (
            ended
            and self._assembler is None
            and payload
            and not payload[0]
            and int.from_bytes(payload[1:5], "big") == len(payload) - 5
        ):
            message = payload[5:]
        else:
            self._assemble(payload, ended)
            if not ended or not self.active:
                return
            message = self.request
        self.receiving = False
        route = self.route
        route.client.calls += 1
        stats = route.stats
        stats.started += 1
        if stats.observe_latency is not None:
            self.started_at = time.perf_counter()
        method = route.method
        try:
            self.request = method.parse(message)
        except Exception as error:
            if not isinstance(error, method.malformed):
                log.exception("a request's parser failed")
            self.fail(Status.INTERNAL, unmarshal_error_message(method, error))
        else:
            route.batch.add(self)

    def opened(self, ended: bool) -> None:
        self.received(b"", ended)

    def _assemble(self, payload: bytes, ended: bool) -> None:
        """Receive a message on the slow path: split across frames, or compressed."""
        self.receiving = not ended
        assembler = self._assembler
        if assembler is None:
            limit = self.context.dispatcher.limits.message
            assembler = grpc.Assembler(limit, self.route.gzip)
            self._assembler = assembler
        try:
            for message, size in assembler.feed(payload):
                self._set_request(message, size)
            if ended:
                self._check_end(assembler)
        except GrpcError as error:
            self._fail_with(error)
        if ended or not self.active:
            self._release_buffer()
            return
        self._report_buffered(assembler.buffered)
        self.context.windows.request_window(self.sid, assembler.missing)

    def _set_request(self, message: bytes, size: int) -> None:
        if self.request is not None:
            raise GrpcError(Status.INTERNAL, "cardinality violation: more than one request message")
        self.request = message
        self.context.windows.consumed(self.sid, size)

    def _check_end(self, assembler: grpc.Assembler) -> None:
        if assembler.buffered:
            raise GrpcError(Status.INTERNAL, "unexpected EOF")
        if self.request is None:
            raise GrpcError(Status.INTERNAL, "cardinality violation: no request message")

    def _release_buffer(self) -> None:
        self._assembler = None
        if self._buffered:
            self._report_buffered(0)

    def _report_buffered(self, buffered: int) -> None:
        """Report to flow control how many received bytes this stream now buffers."""
        self.context.windows.add_buffered(buffered - self._buffered)
        self._buffered = buffered

    def aborted(self, code: int) -> None:
        self._release_buffer()
        super().aborted(code)
