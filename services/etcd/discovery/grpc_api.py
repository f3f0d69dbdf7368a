"""v3 discovery on the embedded store: Range, Watch and Put, confined to the keys of one token.

Knowing a token is the only permission. A request that names no token, or whose range extends
beyond it, is denied. The rest of the v3 API is not served.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from typing import Any

from google.protobuf.message import DecodeError

from services.etcd.api import rpc_pb2 as pb
from services.etcd.auth.model import ANONYMOUS
from services.etcd.discovery.http_api import log_store_error
from services.etcd.discovery.registry import NAME, ROOT, TOKEN, V3_DIRECTORY, Registry, StoreError
from services.etcd.member.node import Node
from services.etcd.rpc.service_base import ServiceBase
from services.etcd.rpc.watch import WatchService
from services.etcd.state.wire import read_range
from services.lib.transport.errors import GrpcError, HttpError, Status
from services.lib.transport.methods import Kind, Method
from services.lib.transport.stream_calls import StreamCall

_PREFIX = re.compile(f"{ROOT}/{TOKEN}/".encode())
_MEMBER_KEY = re.compile(f"{ROOT}/({TOKEN})/({V3_DIRECTORY}{NAME})")
_MAX_WATCHES = 16
"""The number of watches that one stream may create."""


def is_confined(key: bytes, range_end: bytes) -> bool:
    """Return whether a key or a range lies within one token."""
    prefix = _PREFIX.match(key)
    if prefix is None:
        return False
    directory = prefix[0]
    directory_end = directory.removesuffix(b"/") + b"0"  # "0" is the character after "/".
    return range_end in (b"", directory_end) or range_end.startswith(directory)


class GrpcApi:
    """The gRPC methods of the service."""

    def __init__(self, node: Node, registry: Registry) -> None:
        self._base = ServiceBase(node)
        self._registry = registry
        self._watches = WatchService(self._base)

    def methods(self) -> list[Method]:
        """Return the entries for the server's method table."""
        methods: tuple[tuple[str, Kind, Any, Any], ...] = (
            ("KV/Range", Kind.UNARY, pb.RangeRequest, self._range),
            ("KV/Put", Kind.UNARY, pb.PutRequest, self._put),
            ("Watch/Watch", Kind.BIDI, pb.WatchRequest, self._watch),
        )
        return [
            Method(f"/etcdserverpb.{name}", kind, request.FromString, bytes, serve, (DecodeError,))
            for name, kind, request, serve in methods
        ]

    async def _range(self, request: pb.RangeRequest, call: StreamCall) -> bytes:
        if not is_confined(request.key, request.range_end):
            raise _denied()
        # The only member has applied every write that it has acknowledged, so no barrier is needed.
        parsed = read_range(request.SerializeToString())
        revision, body = self._base.machine.range(ANONYMOUS, parsed)
        return self._base.header(revision) + body

    async def _put(self, request: pb.PutRequest, call: StreamCall) -> bytes:
        key = _MEMBER_KEY.fullmatch(request.key.decode("latin-1"))
        if key is None or request.lease or request.ignore_value:
            raise _denied()
        token, entry = key.groups()
        parameters = {"value": request.value.decode("latin-1")}
        try:
            response = await asyncio.shield(self._registry.write(token, entry, parameters))
        except HttpError as error:
            status = Status.RESOURCE_EXHAUSTED if error.status == 429 else Status.INVALID_ARGUMENT
            raise GrpcError(status, error.message) from error
        except StoreError as error:
            log_store_error(error)
            raise GrpcError(Status.UNAVAILABLE, "the store is unavailable") from error
        if response.status not in (200, 201):
            raise _denied()
        return self._base.header_now()

    async def _watch(self, call: StreamCall) -> None:
        confined: Any = _ConfinedWatchCall(call)
        await self._watches.watch(confined)


class _ConfinedWatchCall:
    """A Watch call that ends as soon as its client asks for keys outside a token."""

    def __init__(self, call: StreamCall) -> None:
        self._call = call

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    async def __aiter__(self) -> AsyncIterator[pb.WatchRequest]:
        created = 0
        async for request in self._call:
            if request.HasField("create_request"):
                created += 1
                if not is_confined(request.create_request.key, request.create_request.range_end):
                    raise _denied()
                if created > _MAX_WATCHES:
                    raise GrpcError(Status.RESOURCE_EXHAUSTED, "too many watches on one stream")
            yield request


def _denied() -> GrpcError:
    return GrpcError(Status.PERMISSION_DENIED, "etcdserver: permission denied")
