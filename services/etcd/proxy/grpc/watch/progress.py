"""Progress requests: a client asks up to which revision it has all events.

Only the member knows, so the request is passed on for each feed that serves the client.
"""

from __future__ import annotations

from collections.abc import Mapping

from services.etcd.api import rpc_pb2
from services.etcd.proxy.grpc.watch.batch import header_field
from services.etcd.proxy.grpc.watch.client import Client, Watcher
from services.etcd.proxy.grpc.watch.feeds import NO_ID, Feed, FeedStream
from services.etcd.state.wire import varint_field


class ProgressRequests:
    """The clients that wait for a progress response."""

    def __init__(self, feed_of: Mapping[Watcher, Feed]) -> None:
        self._feed_of = feed_of
        self._responses: dict[Client, dict[Feed, int]] = {}
        """For each waiting client, the revisions that its feeds have reported so far."""

    def __bool__(self) -> bool:
        return bool(self._responses)

    def add(self, client: Client) -> None:
        """Start a request. It replaces an unanswered one."""
        self._responses[client] = {}
        for stream in self._streams_to_ask(client):
            stream.request_progress()

    def discard(self, client: Client) -> None:
        """Forget a client's request."""
        self._responses.pop(client, None)

    def repeat(self) -> None:
        """Ask again, because a member ignores the request while a watcher is catching up."""
        for client in [client for client in self._responses if not client.watchers]:
            self.discard(client)
        for stream in {s for client in self._responses for s in self._streams_to_ask(client)}:
            stream.request_progress()

    def on_answer(self, stream: FeedStream, header: rpc_pb2.ResponseHeader) -> None:
        """Record a member's response, and respond to the clients that have all their responses."""
        for client, revisions in list(self._responses.items()):
            feeds = self._feeds(client)
            revisions.update((feed, header.revision) for feed in feeds if feed.stream is stream)
            if feeds and all(feed in revisions for feed in feeds):
                self.discard(client)
                self._respond(client, header, min(revisions[feed] for feed in feeds), revisions)

    def _feeds(self, client: Client) -> set[Feed]:
        """Return the client's feeds, or none unless all of its watchers are up to date.

        Some versions of etcd report progress ahead of the history that they still owe.
        """
        feeds = set()
        for watcher in client.watchers.values():
            feed = self._feed_of.get(watcher)
            if feed is None or feed.lagging or feed.watch_id is None:
                return set()
            feeds.add(feed)
        return feeds

    def _streams_to_ask(self, client: Client) -> set[FeedStream]:
        return {feed.stream for feed in self._feeds(client) if feed.stream is not None}

    def _respond(
        self,
        client: Client,
        header: rpc_pb2.ResponseHeader,
        lowest_revision: int,
        revisions: dict[Feed, int],
    ) -> None:
        """Send one progress response for the whole stream or, failing that, one per watcher."""
        # A client resumes after the revision that it is told, so that revision must not be below
        # one that a watcher has already seen.
        watchers = client.watchers.values()
        if all(watcher.next_revision <= lowest_revision + 1 for watcher in watchers):
            client.send(header_field(header, lowest_revision) + varint_field(2, NO_ID))
            return
        for watcher in watchers:
            revision = revisions[self._feed_of[watcher]]
            if watcher.next_revision <= revision + 1:
                client.send(header_field(header, revision) + watcher.id_field)
