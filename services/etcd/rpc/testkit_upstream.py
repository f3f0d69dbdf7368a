"""Helpers for differential tests, which compare the responses of upstream etcd and our server."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.message import Message

from services.etcd.api import rpc_pb2 as p
from services.etcd.client.testkit import cluster
from services.etcd.rpc.method_table import Rpc, Services
from services.etcd.rpc.testkit import RunningNode, SingleNode, serve
from services.etcd.state.backend import Settings

TIMEOUT = 20.0
STREAM_TIMEOUT = 300.0
"""A stream stays open for a whole test, possibly on a busy machine."""

_LOCAL = ("cluster_id", "member_id", "raft_term")
"""The member-specific fields of a response header."""

Metadata = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class CallResult:
    """The outcome of a call: status code, error message, and the response if it succeeded."""

    code: grpc.StatusCode
    text: str
    message: Message | None


class ServerClient:
    """A blocking gRPC client for one of the two servers."""

    def __init__(self, target: str) -> None:
        self.target = target
        self.channel = grpc.insecure_channel(target)

    def _method(self, shape: Callable[..., Any], path: str) -> Any:
        rpc = RPCS[path]
        return shape(rpc.path, rpc.request.SerializeToString, rpc.response.FromString)

    def call(self, path: str, request: Message, metadata: Metadata = ()) -> CallResult:
        """Make a unary call."""
        method = self._method(self.channel.unary_unary, path)
        try:
            return CallResult(
                grpc.StatusCode.OK, "", method(request, timeout=TIMEOUT, metadata=metadata)
            )
        except grpc.RpcError as error:
            return CallResult(error.code(), error.details() or "", None)

    def stream(self, path: str, requests: Iterable[Message], metadata: Metadata = ()) -> Any:
        """Start a bidirectional streaming call."""
        method = self._method(self.channel.stream_stream, path)
        return method(iter(requests), timeout=STREAM_TIMEOUT, metadata=metadata)

    def follow(self, path: str, request: Message) -> Any:
        """Start a server-streaming call."""
        method = self._method(self.channel.unary_stream, path)
        return method(request, timeout=STREAM_TIMEOUT)


class ServerPair:
    """Clients for upstream etcd (`theirs`) and our server (`ours`)."""

    def __init__(self, theirs: ServerClient, ours: ServerClient, node: RunningNode) -> None:
        self.theirs = theirs
        self.ours = ours
        self.node = node
        self.revision = 1
        """The revision of the latest response."""

    def compare(
        self,
        path: str,
        request: Message,
        metadata: Metadata = (),
        our_metadata: Metadata = (),
        normalise: Callable[[Any], None] | None = None,
    ) -> CallResult:
        """Send a request to both servers, assert that the outcomes match, and return ours.

        `normalise` is applied to both responses first, to remove expected differences.
        """
        theirs = self.theirs.call(path, request, metadata)
        ours = self.ours.call(path, request, our_metadata or metadata)
        assert (ours.code, ours.text) == (theirs.code, theirs.text), request
        assert (ours.message is None) is (theirs.message is None)
        if ours.message is not None and theirs.message is not None:
            expected = comparable(theirs.message)
            got = comparable(ours.message)
            if normalise is not None:
                normalise(expected)
                normalise(got)
            assert got == expected, request
            header = getattr(ours.message, "header", None)
            self.revision = (header.revision if header else 0) or self.revision
        return ours


def comparable(message: Message) -> Any:
    """Return a copy without member-specific header fields and with alarms sorted.

    Upstream lists alarms in Go's random map order.
    """
    copy: Any = type(message)()
    copy.CopyFrom(message)
    if "header" in copy.DESCRIPTOR.fields_by_name and copy.HasField("header"):
        for field in _LOCAL:
            copy.header.ClearField(field)
    if isinstance(copy, p.HashKVResponse):
        copy.ClearField("hash_revision")  # Upstream has it since 3.6.
    if isinstance(copy, p.AlarmResponse):
        copy.alarms.sort(key=lambda alarm: (alarm.memberID, alarm.alarm))
    return copy


@contextmanager
def server_pair(
    directory: Path, settings: Settings | None = None, options: Mapping[str, str] | None = None
) -> Iterator[ServerPair]:
    """Start upstream etcd and our server. `options` are the upstream flags for `settings`."""
    with ExitStack() as stack:
        upstream = stack.enter_context(cluster(directory, options=options))
        running = stack.enter_context(serve(settings))
        yield ServerPair(ServerClient(upstream.endpoints[0]), ServerClient(running.target), running)


RPCS: dict[str, Rpc] = {
    rpc.path.split(".", 1)[1].partition("/")[2] if rpc.path.startswith("/etcd") else rpc.path: rpc
    for rpc in Services(SingleNode()).rpcs
}
"""All methods, keyed by method name for etcdserverpb services and by full path otherwise."""
