"""The proxy's method table, derived from the .proto files.

Handlers take and return serialised messages. A method without a handler of its own is forwarded,
and its messages are parsed only to apply a namespace.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from typing import Any

from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from services.etcd.api import election_pb2, lock_pb2, rpc_pb2
from services.etcd.proxy.grpc.namespace import Namespace
from services.etcd.proxy.grpc.upstream import Upstream
from services.lib.transport.calls import unmarshal_error_message
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.methods import Kind, Method
from services.lib.transport.stream_calls import StreamCall

Handler = Callable[..., Awaitable[Any]]

_REPEATABLE = {"LeaseTimeToLive", "LeaseLeases", "MemberList", "Status", "Hash", "HashKV", "Leader"}
"""Forwarded methods that change nothing, and are retried if their response is lost."""


def methods(
    cluster: Upstream, namespace: Namespace, handlers: Mapping[str, Handler]
) -> Iterator[Method]:
    """Yield all methods of the v3 API. `handlers` has those that are not just forwarded."""
    for file in (rpc_pb2, lock_pb2, election_pb2):
        for service in file.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                path = f"/{service.full_name}/{method.name}"
                yield _method(cluster, namespace, method, path, handlers.get(path))


def _method(
    cluster: Upstream,
    namespace: Namespace,
    method: MethodDescriptor,
    path: str,
    handler: Handler | None,
) -> Method:
    parse: Callable[[bytes], bytes] = bytes
    serialise: Callable[[bytes], bytes] = bytes
    if namespace.applies_to(method.containing_service.full_name):
        parse = partial(namespace.request, GetMessageClass(method.input_type))
        serialise = partial(namespace.response, GetMessageClass(method.output_type))

    async def forward(request: bytes, call: StreamCall) -> bytes:
        repeatable = method.name in _REPEATABLE
        return await cluster.call(
            path, request, call.metadata, call.deadline, repeatable=repeatable
        )

    if handler is not None:
        kind = Kind.BIDI if method.client_streaming else Kind.UNARY
        handler = partial(_reject_malformed, handler)
    elif method.server_streaming:
        kind = Kind.SERVER_STREAM
        handler = partial(cluster.relay, path)
    else:
        kind = Kind.UNARY
        handler = forward
    return Method(path, kind, parse, serialise, handler, (DecodeError,))


async def _reject_malformed(handler: Handler, *arguments: Any) -> Any:
    """Run a handler that parses its requests. The last argument is the call."""
    try:
        return await handler(*arguments)
    except DecodeError as error:
        message = unmarshal_error_message(arguments[-1].method, error)
        raise GrpcError(Status.INTERNAL, message) from None
