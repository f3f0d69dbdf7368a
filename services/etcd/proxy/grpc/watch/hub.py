"""The assignment of watchers to feeds.

A *watcher* is a client's watch on the proxy. A *feed* is a watch on the cluster, which serves any
number of watchers of one key range.

A range normally has one feed. A watcher that needs older events gets a further feed, so that it
does not delay the others. Once that feed has caught up, the feeds are merged.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from operator import attrgetter

from services.etcd.api import rpc_pb2
from services.etcd.proxy.command import fields, log
from services.etcd.proxy.grpc.upstream import Upstream
from services.etcd.proxy.grpc.watch.batch import Batch, header_field
from services.etcd.proxy.grpc.watch.client import Client, KeyRange, Watcher
from services.etcd.proxy.grpc.watch.feeds import Feed, FeedStream
from services.etcd.proxy.grpc.watch.progress import ProgressRequests
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.grpc import Metadata

_TICK = 0.2
"""The interval for merges and retries. Upstream etcd sends history every 0.1 seconds."""
_POSITION = attrgetter("next_revision")


class Hub:
    """All feeds, and the watchers that are attached to them."""

    def __init__(self, cluster: Upstream, namespace: bytes) -> None:
        self.coalesced_events = 0
        self._cluster = cluster
        self._namespace = namespace
        self._feeds: dict[KeyRange, list[Feed]] = {}
        self._feed_of: dict[Watcher, Feed] = {}
        self._streams: dict[Metadata, FeedStream] = {}
        self._progress = ProgressRequests(self._feed_of)
        self._unsettled: set[KeyRange] = set()
        """The ranges that have several feeds, or a feed that lags or has no stream."""
        self._timer: asyncio.TimerHandle | None = None
        cluster.on_switch.append(self._close_streams)

    @property
    def coalesced_watchers(self) -> int:
        """The number of watchers that the cluster is spared."""
        return len(self._feed_of) - sum(map(len, self._feeds.values()))

    # --- watchers

    def attach(self, watcher: Watcher, revision: int | None = None) -> None:
        """Start to serve a watcher. `revision` is the cluster's current revision, if known."""
        start = watcher.next_revision
        feeds = self._feeds.setdefault(watcher.keys, [])
        lagging = revision is None or start <= revision
        # A feed must not be ahead of the watcher. A current watcher also avoids a lagging feed.
        usable = [f for f in feeds if f.next_revision <= start and (lagging or not f.lagging)]
        if usable:
            self._link(watcher, max(usable, key=_POSITION))
            return
        # A feed never starts in the future, where no other watcher could join it.
        start = start if revision is None else min(start, revision + 1)
        feed = Feed(watcher.keys, start, lagging)
        feeds.append(feed)
        self._link(watcher, feed)
        self._connect(feed)
        self._look_again(feed.keys)

    def detach(self, watcher: Watcher) -> None:
        """Stop serving a watcher. A feed ends with its last watcher."""
        watcher.client.stalled.pop(watcher, None)
        if (feed := self._feed_of.pop(watcher, None)) is None:
            return
        siblings = feed.clients[watcher.client]
        del siblings[watcher]
        if not siblings:
            del feed.clients[watcher.client]
        if not feed.clients:
            self._drop(feed)

    def resume(self, client: Client) -> None:
        """Let the stalled watchers of a client catch up."""
        stalled, client.stalled = client.stalled, {}
        self._attach_again(stalled)

    def request_progress(self, client: Client) -> None:
        """Send a progress response once the client's watchers are up to date."""
        self._progress.add(client)
        self._start_timer()

    def remove(self, client: Client) -> None:
        """Forget a client whose call has ended."""
        self._progress.discard(client)
        for watcher in client.watchers.values():
            self.detach(watcher)

    def _link(self, watcher: Watcher, feed: Feed) -> None:
        feed.clients.setdefault(watcher.client, {})[watcher] = None
        self._feed_of[watcher] = feed

    def _attach_again(self, watchers: Iterable[Watcher]) -> None:
        for watcher in sorted(watchers, key=_POSITION):
            if watcher.client.call.active:
                self.attach(watcher)

    # --- feeds

    def _connect(self, feed: Feed) -> None:
        """Create the feed on the current member, with the newest client's token."""
        if (connection := self._cluster.connection) is None:
            return
        token = next(reversed(feed.clients)).token
        if token not in self._streams:
            self._streams[token] = FeedStream(
                connection, token, self._on_response, self._progress.on_answer, self._on_stream_end
            )
        self._streams[token].add(feed)
        key = feed.keys[0].decode(errors="backslashreplace")
        log.debug("watching", extra=fields(key=key, revision=feed.next_revision))

    def _drop(self, feed: Feed) -> None:
        if feed.stream is not None:
            feed.stream.remove(feed)
        self._feeds[feed.keys].remove(feed)
        if not self._feeds[feed.keys]:
            del self._feeds[feed.keys]

    def _merge(self, feeds: list[Feed]) -> None:
        """Move all watchers to the feed that is furthest behind, which can serve them all."""
        # Among equals, keeping the oldest feed moves the fewest watchers.
        kept, *others = sorted(feeds, key=_POSITION)
        for feed in others:
            for watcher in feed.watchers():
                self._link(watcher, kept)
            self._drop(feed)

    def _look_again(self, keys: KeyRange) -> None:
        """Have the next tick settle a range."""
        self._unsettled.add(keys)
        self._start_timer()

    def _start_timer(self) -> None:
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(_TICK, self._tick)

    def _tick(self) -> None:
        """Reconnect and merge the feeds of unsettled ranges, and repeat progress requests."""
        self._timer = None
        unsettled, self._unsettled = self._unsettled, set()
        for keys in unsettled & self._feeds.keys():
            self._settle(keys)
        self._progress.repeat()
        if self._progress:
            self._start_timer()

    def _settle(self, keys: KeyRange) -> None:
        """Reconnect a range's feeds, and merge those that have caught up.

        A feed counts as caught up if it has had no response for a whole tick. The range stays
        unsettled until a single feed remains and has caught up.
        """
        feeds = self._feeds[keys]
        for feed in feeds:
            if feed.stream is None:
                self._connect(feed)
            elif feed.watch_id is not None:
                if feed.quiet:  # it has no more history to deliver, or so it seems
                    feed.lagging = False
                feed.quiet = True
        caught_up = [f for f in feeds if f.watch_id is not None and not f.lagging]
        if caught_up:
            self._merge(caught_up)
        if len(feeds) > 1 or not caught_up:
            self._look_again(keys)

    # --- responses from the member

    def _on_response(self, feed: Feed, response: rpc_pb2.WatchResponse, size: int) -> None:
        feed.quiet = False
        if response.canceled or response.compact_revision:
            self._on_canceled(feed, response)
        elif response.events:
            self._on_events(feed, response, size)
        elif response.created:
            feed.lagging = feed.next_revision <= response.header.revision
            self._look_again(feed.keys)
        else:
            self._on_notification(feed, response.header)

    def _on_events(self, feed: Feed, response: rpc_pb2.WatchResponse, size: int) -> None:
        if self._namespace:
            for event in response.events:
                event.kv.key = event.kv.key.removeprefix(self._namespace)
                if event.HasField("prev_kv"):
                    event.prev_kv.key = event.kv.key
        batch = Batch(response.header, response.events)
        feed.next_revision = batch.last + 1
        feed.lagging = batch.last < response.header.revision
        self.coalesced_events += sum(map(len, feed.clients.values())) - 1
        for client, watchers in list(feed.clients.items()):
            if client.full:
                self._stall(client, list(watchers))
            else:
                client.send_events(batch, size, watchers)
        feeds = self._feeds.get(feed.keys, [])
        at_same_revision = [f for f in feeds if f.next_revision == feed.next_revision]
        if len(at_same_revision) > 1:
            self._merge(at_same_revision)
        if feed.lagging:
            self._look_again(feed.keys)

    def _stall(self, client: Client, watchers: list[Watcher]) -> None:
        for watcher in watchers:
            self.detach(watcher)
            client.stalled[watcher] = None

    def _on_notification(self, feed: Feed, header: rpc_pb2.ResponseHeader) -> None:
        """Handle a periodic progress notification. It lets a quiet feed survive a compaction."""
        feed.next_revision = max(feed.next_revision, header.revision + 1)
        encoded = header_field(header, header.revision)
        for watcher in feed.watchers():
            # A watcher that is already beyond the notification must not be moved back.
            if watcher.next_revision <= header.revision + 1:
                watcher.next_revision = header.revision + 1
                if watcher.progress_notify and not watcher.client.full:
                    watcher.client.send(encoded + watcher.id_field)

    def _on_canceled(self, feed: Feed, response: rpc_pb2.WatchResponse) -> None:
        """End the watchers that the cancellation concerns, and find another feed for the rest.

        A compaction concerns the watchers that still need a compacted revision. Any other
        cancellation concerns the clients with the token that the feed was created with.
        """
        assert feed.stream is not None
        token = feed.stream.token
        watchers = list(feed.watchers())
        for watcher in watchers:
            self.detach(watcher)
        remaining = []
        for watcher in watchers:
            if response.compact_revision and watcher.next_revision < response.compact_revision:
                response.watch_id = watcher.watch_id
                response.canceled = True
                watcher.client.send(response.SerializeToString())
            elif not response.compact_revision and watcher.client.token == token:
                # The token was accepted earlier, so it has probably expired. The client will
                # reconnect and resume, as it would have after losing its own connection.
                message = f"grpc-proxy: cannot resume the watch: {response.cancel_reason}"
                watcher.client.call.fail(Status.UNAVAILABLE, message)
            else:
                remaining.append(watcher)
        self._attach_again(remaining)

    def _on_stream_end(self, stream: FeedStream, error: GrpcError | None) -> None:
        del self._streams[stream.token]
        for feed in stream.feeds:
            self._look_again(feed.keys)
        if error is not None and error.status is Status.RESOURCE_EXHAUSTED:
            # A response exceeds --max-recv-bytes, and would do so again on a new stream.
            for client in {client for feed in stream.feeds for client in feed.clients}:
                client.call.fail(error.status, error.message)

    def _close_streams(self) -> None:
        for stream in list(self._streams.values()):
            stream.close()
