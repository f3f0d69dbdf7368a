"""Watch events, and the batches in which they are delivered.

Each event and batch is encoded only once, and the bytes are shared by all watchers that receive it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from services.etcd.mvcc.record import varint
from services.etcd.mvcc.tombstone import Tombstone

_EVENTS_PER_PAUSE: Final = 1000

# Protobuf encodings of the fields of mvccpb.Event.
_TYPE_DELETE_AND_KV_TAG: Final = b"\x08\x01\x12"
_KV_TAG: Final = b"\x12"
_PREV_KV_TAG: Final = b"\x1a"


class Event:
    """A put or a deletion of one key. For a deletion, `record` is a `Tombstone`."""

    __slots__ = ("_encoded", "_encoded_with_prev_kv", "key", "previous", "record")

    def __init__(self, key: bytes, record: bytes, previous: bytes | None) -> None:
        self.key = key
        self.record = record
        self.previous = previous
        """The key's previous record, or None if there was none or it has been compacted."""
        self._encoded: bytes | None = None
        self._encoded_with_prev_kv: bytes | None = None

    @property
    def is_delete(self) -> bool:
        """Whether this event is a deletion."""
        return isinstance(self.record, Tombstone)

    def encode(self, prev_kv: bool) -> bytes:
        """Return the event as a field of WatchResponse, with the previous record if `prev_kv`."""
        previous = self.previous
        if prev_kv and previous is not None:
            if self._encoded_with_prev_kv is None:
                self._encoded_with_prev_kv = self._field(
                    _PREV_KV_TAG + varint(len(previous)), previous
                )
            return self._encoded_with_prev_kv
        if self._encoded is None:
            self._encoded = self._field(b"", b"")
        return self._encoded

    def _field(self, previous_tag: bytes, previous: bytes) -> bytes:
        """Encode the event as field 11 of WatchResponse, whose tag is 0x5A."""
        record = self.record
        tags = (_TYPE_DELETE_AND_KV_TAG if self.is_delete else _KV_TAG) + varint(len(record))
        size = len(tags) + len(record) + len(previous_tag) + len(previous)
        return b"\x5a%b%b%b%b%b" % (varint(size), tags, record, previous_tag, previous)


class Batch:
    """The contents of one watch response.

    A batch without events is a progress notification: all events up to `revision` have been
    delivered. A batch with `compacted` set is the watcher's last. It means that versions before
    that revision, which the watcher still needed, have been compacted.
    """

    __slots__ = ("_encoded", "_encoded_with_prev_kv", "compacted", "events", "revision")

    def __init__(self, revision: int, events: tuple[Event, ...] = (), compacted: int = 0) -> None:
        self.revision = revision
        """The store's revision, for the response header."""
        self.events = events
        """The events of one or more complete transactions, in revision order."""
        self.compacted = compacted
        self._encoded: bytes | None = None
        self._encoded_with_prev_kv: bytes | None = None

    def encode(self, prev_kv: bool, pause: Callable[[], None] | None = None) -> bytes:
        """Encode the events as the repeated field 11 of etcdserverpb.WatchResponse.

        The events include their previous records if `prev_kv` is set. See `Keyspace.pause`.
        """
        if prev_kv:
            if self._encoded_with_prev_kv is None:
                self._encoded_with_prev_kv = self._join(True, pause)
            return self._encoded_with_prev_kv
        if self._encoded is None:
            self._encoded = self._join(False, pause)
        return self._encoded

    def _join(self, prev_kv: bool, pause: Callable[[], None] | None) -> bytes:
        parts: list[bytes] = []
        for event in self.events:
            parts.append(event.encode(prev_kv))
            if pause is not None and len(parts) % _EVENTS_PER_PAUSE == 0:
                pause()
        return b"".join(parts)
