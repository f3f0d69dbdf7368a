"""The proxy's own watchers on the cluster, called feeds, and the streams that carry them.

A member checks the permission for a watcher once, with the token of its stream. The feeds that are
created with the same token therefore share a stream.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from services.etcd.api import rpc_pb2
from services.etcd.proxy.grpc.connection import Connection
from services.etcd.proxy.grpc.members import WATCH
from services.etcd.proxy.grpc.watch.client import Client, KeyRange, Watcher
from services.lib.transport.errors import GrpcError
from services.lib.transport.grpc import Metadata

NO_ID = -1
"""The watch ID of a rejection, and of a progress response for a whole stream."""

_IDLE = 10.0
"""The seconds for which a stream without feeds stays open, so that short watches can reuse it."""
_PROGRESS = rpc_pb2.WatchRequest(progress_request=rpc_pb2.WatchProgressRequest())


@dataclass(eq=False, slots=True)
class Feed:
    """A watcher on the cluster, with the clients' watchers that it serves."""

    keys: KeyRange
    next_revision: int
    """The first revision that has not been passed on."""
    lagging: bool
    """Whether the feed seems to be reading history. Only latency depends on this guess."""
    quiet: bool = False
    """Whether the feed has had no response since the hub last looked."""
    clients: dict[Client, dict[Watcher, None]] = field(default_factory=dict)
    stream: FeedStream | None = None
    watch_id: int | None = None
    """The ID that the member assigned, or None until it has created the watcher."""

    def watchers(self) -> Iterator[Watcher]:
        """Yield the attached watchers."""
        for watchers in self.clients.values():
            yield from watchers


class FeedStream:
    """A Watch call to a member. `on_response` gets a feed, a response and its size in bytes."""

    def __init__(
        self,
        connection: Connection,
        token: Metadata,
        on_response: Callable[[Feed, rpc_pb2.WatchResponse, int], None],
        on_progress: Callable[[FeedStream, rpc_pb2.ResponseHeader], None],
        on_end: Callable[[FeedStream, GrpcError | None], None],
    ) -> None:
        self.token = token
        self.feeds: dict[Feed, None] = {}
        self._connection = connection
        self._on_response = on_response
        self._on_progress = on_progress
        self._on_end = on_end
        self._creating: deque[Feed] = deque()
        """The feeds whose create requests are unanswered. The member answers them in order."""
        self._by_id: dict[int, Feed] = {}
        self._idle: asyncio.TimerHandle | None = None
        self._stream = connection.open(WATCH, token, self._receive, self.close)

    def add(self, feed: Feed) -> None:
        """Create the feed's watcher. It asks for everything that any client may want."""
        if self._idle is not None:
            self._idle.cancel()
        feed.stream = self
        feed.quiet = False
        self.feeds[feed] = None
        self._creating.append(feed)
        create = rpc_pb2.WatchCreateRequest(
            key=feed.keys[0],
            range_end=feed.keys[1],
            start_revision=feed.next_revision,
            prev_kv=True,
            progress_notify=True,
        )
        self._send(rpc_pb2.WatchRequest(create_request=create))

    def remove(self, feed: Feed) -> None:
        """Cancel the feed's watcher. The feed must not be used again."""
        del self.feeds[feed]
        if feed.watch_id is not None:
            del self._by_id[feed.watch_id]
            self._cancel(feed.watch_id)
        feed.stream = feed.watch_id = None
        if not self.feeds:
            self._idle = asyncio.get_running_loop().call_later(_IDLE, self.close)

    def request_progress(self) -> None:
        """Ask for the revision up to which all feeds have their events. There may be no answer."""
        self._send(_PROGRESS)

    def close(self, error: GrpcError | None = None) -> None:
        """End the call. Its feeds can then be added to another stream."""
        self._connection.cancel(self._stream)
        if self._idle is not None:
            self._idle.cancel()
        for feed in self.feeds:
            feed.stream = feed.watch_id = None
        self._on_end(self, error)

    def _receive(self, raw: bytes) -> None:
        response = rpc_pb2.WatchResponse.FromString(raw)
        if response.created:
            self._on_created(self._creating.popleft(), response)
        elif response.watch_id == NO_ID:
            self._on_progress(self, response.header)
        elif feed := self._by_id.get(response.watch_id):
            self._on_response(feed, response, len(raw))

    def _on_created(self, feed: Feed, response: rpc_pb2.WatchResponse) -> None:
        if not response.canceled and feed in self.feeds:
            feed.watch_id = response.watch_id
            self._by_id[response.watch_id] = feed
        if feed in self.feeds:
            self._on_response(feed, response, 0)
        elif not response.canceled:  # The feed was removed while its watcher was being created.
            self._cancel(response.watch_id)

    def _cancel(self, watch_id: int) -> None:
        cancel = rpc_pb2.WatchCancelRequest(watch_id=watch_id)
        self._send(rpc_pb2.WatchRequest(cancel_request=cancel))

    def _send(self, request: rpc_pb2.WatchRequest) -> None:
        self._connection.send(self._stream, request.SerializeToString())
