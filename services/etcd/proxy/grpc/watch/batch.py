"""The events of one watch response, encoded once for all watchers that want the same form."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from services.etcd.api import kv_pb2, rpc_pb2
from services.etcd.state.wire import delimited

FRAGMENT_BYTES = 2 << 20
"""The size from which a response is fragmented on request. It is a member's default."""

_FRAGMENT = b"\x38\x01"
"""The encoding of `fragment = true`, which is field 7 of WatchResponse."""
_EVENTS_FIELD = 11


class Form(NamedTuple):
    """The options of a watcher that decide what its responses contain."""

    prev_kv: bool = False
    no_put: bool = False
    no_delete: bool = False
    fragment: bool = False


def header_field(header: rpc_pb2.ResponseHeader, revision: int) -> bytes:
    """Return a member's header with another revision, as field 1 of a response."""
    response = rpc_pb2.WatchResponse(header=header)
    response.header.revision = revision
    return response.SerializeToString()


class Batch:
    """One or more events, with their previous values."""

    def __init__(self, header: rpc_pb2.ResponseHeader, events: Sequence[kv_pb2.Event]) -> None:
        self.header = header
        self._events = events
        self._bodies: dict[Form, list[bytes]] = {}
        self.first: int = events[0].kv.mod_revision
        self.last: int = events[-1].kv.mod_revision

    def since(self, revision: int) -> Batch:
        """Return the events from a revision on, which must not be above `last`."""
        return Batch(self.header, [e for e in self._events if e.kv.mod_revision >= revision])

    def bodies(self, form: Form) -> list[bytes]:
        """Return the serialised responses, without a watch ID.

        There is usually one, none if all events are filtered out, and several if it is fragmented.
        """
        if form not in self._bodies:
            self._bodies[form] = list(self._encode(form))
        return self._bodies[form]

    def _encode(self, form: Form) -> Iterator[bytes]:
        header = delimited(1, self.header.SerializeToString())
        parts: list[bytes] = []
        size = 0
        for event in self._events:
            is_filtered = form.no_delete if event.type == kv_pb2.Event.DELETE else form.no_put
            if is_filtered:
                continue
            if not form.prev_kv and event.HasField("prev_kv"):
                event = kv_pb2.Event(type=event.type, kv=event.kv)
            field = delimited(_EVENTS_FIELD, event.SerializeToString())
            if form.fragment and parts and size + len(field) >= FRAGMENT_BYTES:
                yield b"".join((header, _FRAGMENT, *parts))
                parts = []
                size = 0
            parts.append(field)
            size += len(field)
        if parts:
            yield b"".join((header, *parts))
