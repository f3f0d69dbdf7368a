"""For tests: the same requests to upstream etcd and to us, and what each answered."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.message import Message

from services.etcd.api import rpc_pb2 as p
from services.etcd.api.backend import Settings
from services.etcd.api.rpc.method_table import Rpc, Services
from services.etcd.api.rpc.testkit import Running, SingleNode, serve
from services.etcd.client.testkit import cluster

TIMEOUT = 20.0
STREAM_TIMEOUT = 300.0
"""Streams last for whole tests, on machines that may be busy."""

_LOCAL = ("cluster_id", "member_id", "raft_term")
"""Fields of headers that say which member answered."""

Metadata = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class Answer:
    """A status, its text, and the response, if there is one."""

    code: grpc.StatusCode
    text: str
    message: Message | None


class Side:
    """One of the two servers, and how it is asked."""

    def __init__(self, target: str) -> None:
        self.target = target
        self.channel = grpc.insecure_channel(target)

    def _method(self, shape: Callable[..., Any], path: str) -> Any:
        rpc = RPCS[path]
        return shape(rpc.path, rpc.request.SerializeToString, rpc.response.FromString)

    def call(self, path: str, request: Message, metadata: Metadata = ()) -> Answer:
        """A unary call."""
        method = self._method(self.channel.unary_unary, path)
        try:
            return Answer(
                grpc.StatusCode.OK, "", method(request, timeout=TIMEOUT, metadata=metadata)
            )
        except grpc.RpcError as error:
            return Answer(error.code(), error.details() or "", None)

    def stream(self, path: str, requests: Iterable[Message], metadata: Metadata = ()) -> Any:
        """A bidirectional call."""
        method = self._method(self.channel.stream_stream, path)
        return method(iter(requests), timeout=STREAM_TIMEOUT, metadata=metadata)

    def follow(self, path: str, request: Message) -> Any:
        """A call that is answered by a stream."""
        method = self._method(self.channel.unary_stream, path)
        return method(request, timeout=STREAM_TIMEOUT)


class ServerPair:
    """Upstream etcd and ours. `same` asks both and compares."""

    def __init__(self, theirs: Side, ours: Side, node: Running) -> None:
        self.theirs = theirs
        self.ours = ours
        self.node = node
        self.revision = 1
        """Of the last answer."""

    def same(
        self,
        path: str,
        request: Message,
        metadata: Metadata = (),
        our_metadata: Metadata = (),
        settle: Callable[[Any], None] | None = None,
    ) -> Answer:
        """Ask both; returns our answer. `settle` removes what may differ."""
        theirs = self.theirs.call(path, request, metadata)
        ours = self.ours.call(path, request, our_metadata or metadata)
        assert (ours.code, ours.text) == (theirs.code, theirs.text), request
        assert (ours.message is None) is (theirs.message is None)
        if ours.message is not None and theirs.message is not None:
            expected, got = comparable(theirs.message), comparable(ours.message)
            if settle is not None:
                settle(expected)
                settle(got)
            assert got == expected, request
            header = getattr(ours.message, "header", None)
            self.revision = (header.revision if header else 0) or self.revision
        return ours


def comparable(message: Message) -> Any:
    """A copy without what tells one member from another, alarms in one order.

    Upstream etcd lists alarms as its map yields them, in another order each time.
    """
    copy: Any = type(message)()
    copy.CopyFrom(message)
    if "header" in copy.DESCRIPTOR.fields_by_name and copy.HasField("header"):
        for field in _LOCAL:
            copy.header.ClearField(field)
    if isinstance(copy, p.AlarmResponse):
        copy.alarms.sort(key=lambda alarm: (alarm.memberID, alarm.alarm))
    return copy


@contextmanager
def server_pair(
    folder: Path, settings: Settings | None = None, options: Mapping[str, str] | None = None
) -> Iterator[ServerPair]:
    """A new node of each kind; `options` are upstream etcd's flags that mean the settings."""
    with ExitStack() as stack:
        upstream = stack.enter_context(cluster(folder, options=options))
        running = stack.enter_context(serve(settings))
        yield ServerPair(Side(upstream.endpoints[0]), Side(running.target), running)


RPCS: dict[str, Rpc] = {
    rpc.path.split(".", 1)[1].partition("/")[2] if rpc.path.startswith("/etcd") else rpc.path: rpc
    for rpc in Services(SingleNode()).rpcs
}
"""Methods by their last name, or for services that are not etcdserverpb's by their path."""
