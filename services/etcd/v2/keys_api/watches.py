"""The response bodies of long polls (`wait=true`) and streams (`stream=true`)."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import AsyncIterator, Collection
from functools import lru_cache

from services.etcd.v2.admin.access import Caller
from services.etcd.v2.keys_api.documents import event_document
from services.etcd.v2.keys_api.parameters import Parameters
from services.etcd.v2.store.errors import V2Error
from services.etcd.v2.store.model import Event, clean
from services.etcd.v2.store.service import V2Store
from services.lib.transport.errors import CallEnded

_MAX_QUEUED_BYTES = 64 << 10
"""Above this, the store stops delivering. It reads the events from its history later."""

_document = lru_cache(1)(event_document)
"""Encodes each event only once, because the store passes it to all its watches in turn."""


class Watches:
    """The open watches of a member."""

    def __init__(self, store: V2Store) -> None:
        self._store = store
        self._open: set[_Watch] = set()
        self._closed = False

    def start(
        self, caller: Caller, written: bytes, parameters: Parameters
    ) -> tuple[int, AsyncIterator[bytes]]:
        """Start a watch. Return the store's index and the response body. Raises V2Error.

        `written` is the key's path as the URL has it. Permission checks need that spelling.
        """
        watch = _Watch(self._store, caller, written, parameters)
        self._open.add(watch)
        if self._closed:
            watch.interrupt()
        body = self._body(watch)
        # If the client disconnects before the body has started, its `finally` never runs.
        weakref.finalize(body, self._release, watch)
        return watch.subscription.start_index, body

    def close(self) -> None:
        """Break off all watches, so that their clients turn to another member."""
        self._closed = True
        for watch in list(self._open):
            watch.interrupt()

    def recheck(self, users: Collection[str] | None) -> None:
        """End the watches of these users, or of anybody, if they are no longer permitted."""
        for watch in list(self._open):
            watch.recheck(users)

    async def _body(self, watch: _Watch) -> AsyncIterator[bytes]:
        try:
            while documents := await watch.next_documents():
                for document in documents:
                    yield document
        finally:
            self._release(watch)

    def _release(self, watch: _Watch) -> None:
        if watch in self._open:
            self._open.remove(watch)
            watch.subscription.cancel()


class _Watch:
    """The queue between a watch in the store and its response."""

    def __init__(
        self, store: V2Store, caller: Caller, written: bytes, parameters: Parameters
    ) -> None:
        self._caller = caller
        self._written = written
        self._path = clean(written)
        self._recursive = parameters.recursive
        self._stream = parameters.stream
        self._documents: list[bytes] = []
        self._size = 0
        self._ended = False
        self._interrupted = False
        self._changed = asyncio.Event()
        # A long poll also subscribes as a stream, to skip events that the caller may not read.
        self.subscription = store.watch(
            self._path, self._recursive, parameters.wait_index, stream=True, deliver=self._deliver
        )

    def interrupt(self) -> None:
        self._interrupted = True
        self._changed.set()

    def recheck(self, users: Collection[str] | None) -> None:
        caller = self._caller
        affected = users is None or caller.name in users
        if affected and not caller.may_get(self._written, self._path, self._recursive):
            self._end()

    async def next_documents(self) -> list[bytes]:
        """Wait for events. An empty list ends the response, and CallEnded breaks it off."""
        while not self._documents and not self._ended:
            if self._interrupted:
                raise CallEnded("the server is stopping")
            self._changed.clear()
            await self._changed.wait()
        documents = self._documents
        full = self._size > _MAX_QUEUED_BYTES
        self._documents = []
        self._size = 0
        if full and not self._ended:
            self.subscription.resume()
        return documents

    def _deliver(self, event: Event | V2Error) -> bool:
        """Queue an event if the caller may see it. Return whether the queue has room for more."""
        caller = self._caller
        if isinstance(event, V2Error) or not caller.may_get(
            self._written, self._path, self._recursive
        ):
            self._end()  # the client gets the error when it asks again
        elif not _has_value(event) or caller.may_read(event.node.key):
            document = _document(event)
            self._documents.append(document)
            self._size += len(document)
            self._changed.set()
            if not self._stream:
                self._end()
        return self._size <= _MAX_QUEUED_BYTES

    def _end(self) -> None:
        self._ended = True
        self._changed.set()
        self.subscription.cancel()


def _has_value(event: Event) -> bool:
    """Return whether an event's node or previous node is a key, whose value it could reveal."""
    return not event.node.dir or (event.previous is not None and not event.previous.dir)
