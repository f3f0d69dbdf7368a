"""Request routing: gRPC calls go to the method table, other requests to the HTTP handler."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from services.lib.transport import grpc
from services.lib.transport.call_stats import ClientStats, MethodStats
from services.lib.transport.calls import Batch, RejectedCall, Route, UnaryCall
from services.lib.transport.dispatch import Dispatcher
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.http import HttpHandler
from services.lib.transport.http2_exchange import HttpExchange
from services.lib.transport.methods import Kind, Method, MethodTable
from services.lib.transport.request_headers import RequestHeaders, RouteTarget
from services.lib.transport.stream_calls import StreamCall

_GRPC = b"application/grpc"
_GRPC_END: Final = len(_GRPC)
_ENCODINGS = (b"identity", b"gzip")
_VERSION = "client-api-version"
_UNKNOWN = "unknown"
_MAX_CLIENT_VERSIONS = 32
"""The number of client API versions that get a counter. Further ones count as unknown."""


class Router:
    """The handlers of a server and their call counters, shared by all connections."""

    def __init__(
        self, dispatcher: Dispatcher, methods: MethodTable, http: HttpHandler | None = None
    ) -> None:
        self.dispatcher = dispatcher
        self.methods = methods
        self.http = http
        self.stats = {path: MethodStats() for path in methods}
        self.clients: dict[tuple[str, str], ClientStats] = {}
        """Counters by call type (`unary` or `stream`) and `client-api-version` metadata."""
        self._batches: dict[Callable[..., Any], Batch] = {}

    def resolve(self, headers: RequestHeaders) -> RouteTarget:
        """Route a request by its headers."""
        content_type = next((v for k, v in headers.fields if k == b"content-type"), b"")
        # The type may go on, as in `application/grpc+proto`, but `application/grpc-web` is another.
        if not content_type.startswith(_GRPC) or content_type[_GRPC_END : _GRPC_END + 1] not in (
            b"",
            b"+",
            b";",
        ):
            return RouteTarget(HttpExchange, headers, self.http)
        route = Route(content_type)
        try:
            self._fill(route, headers)
        except GrpcError as error:
            route.error = error
            return RouteTarget(RejectedCall, headers, route)
        return RouteTarget(
            UnaryCall if route.method.kind is Kind.BATCH else StreamCall, headers, route
        )

    def with_timeout(self, target: RouteTarget, value: bytes) -> RouteTarget:
        """Return `target` with the given `grpc-timeout`. A malformed value rejects the call."""
        if target.stream_factory is HttpExchange or target.stream_factory is RejectedCall:
            return target
        try:
            return RouteTarget(
                target.stream_factory, target.headers, target.route, grpc.parse_timeout(value)
            )
        except GrpcError as error:
            route = Route(_GRPC)
            route.error = error
            return RouteTarget(RejectedCall, target.headers, route)

    def _fill(self, route: Route, headers: RequestHeaders) -> None:
        """Fill in `route` from the headers of a gRPC call.

        Raises:
            GrpcError: the call must be rejected.
        """
        if headers.method != b"POST":
            method = headers.method.decode("latin-1")
            text = f'Received a HEADERS frame with :method "{method}" which should be POST'
            raise GrpcError(Status.INTERNAL, text)
        declared = self.methods.get(headers.path)
        if declared is None:
            raise self.methods.unknown(headers.path)
        route.method = declared
        route.stats = self.stats[headers.path]
        if declared.kind is Kind.BATCH:
            route.batch = self._batch(declared)
        for name, value in headers.fields:
            if name == b"grpc-encoding":
                self._set_encoding(route, value)
        route.metadata = grpc.decode_metadata(headers.fields)
        route.client = self._client(declared, route.metadata)

    def _batch(self, method: Method) -> Batch:
        """Return the batch of a method's handler, and create it on first use."""
        batch = self._batches.get(method.handler)
        if batch is None:
            batch = self._batches[method.handler] = Batch(self.dispatcher, method.handler)
        return batch

    def _client(self, method: Method, metadata: grpc.Metadata) -> ClientStats:
        """Return the counter for the method's call type and the client's API version."""
        version = next((str(value) for key, value in metadata if key == _VERSION), _UNKNOWN)
        kind = "unary" if method.kind.one_request and method.kind.one_response else "stream"
        if len(self.clients) >= _MAX_CLIENT_VERSIONS and (kind, version) not in self.clients:
            version = _UNKNOWN
        return self.clients.setdefault((kind, version), ClientStats())

    @staticmethod
    def _set_encoding(route: Route, value: bytes) -> None:
        if value not in _ENCODINGS:
            name = value.decode("latin-1")
            text = f'grpc: Decompressor is not installed for grpc-encoding "{name}"'
            raise GrpcError(Status.UNIMPLEMENTED, text)
        if value == b"gzip":
            route.gzip = True
            route.has_default_headers = False
            route.response_headers = (*route.base_headers, (b"grpc-encoding", b"gzip"))
