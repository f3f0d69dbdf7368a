"""Revision tracking and fragment reassembly for one watch. Does no I/O.

Regardless of reconnects, the resulting batches contain every event on the watched keys from the
start revision on, exactly once and in order. A revision is never split across batches.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

import grpc

from services.etcd.api import kv_pb2
from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import decode
from services.etcd.client.errors import CompactedError, EtcdError, from_status
from services.etcd.client.results import EventType, WatchBatch

BROADCAST = -1
"""The watch ID of a response that is addressed to all watches on a stream."""

_STATUS_TEXT = re.compile(r"rpc error: code = (\w+) desc = (.*)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class WatchSpec:
    """The parameters of a watch, as sent in the create request."""

    key: bytes
    range_end: bytes = b""
    start_revision: int = 0
    """The first revision to report, or 0 for future events only."""
    prev_kv: bool = False
    progress_notify: bool = False
    """Whether the server should send periodic progress notifications."""
    ignore: frozenset[EventType] = frozenset()


class WatchState:
    """The state of one watch that is preserved across reconnects."""

    def __init__(self, spec: WatchSpec) -> None:
        self.spec = spec
        self.next_revision = spec.start_revision
        """The first revision not yet seen. 0 until the server reports its current revision."""
        self._fragments: list[kv_pb2.Event] = []
        """The events so far of a response that the server may have split into several messages."""

    def create_request(self, watch_id: int) -> pb.WatchRequest:
        """Return a create request that resumes at `next_revision`. Drops buffered fragments."""
        self._fragments.clear()
        spec = self.spec
        filters = [_FILTERS[kind] for kind in EventType if kind in spec.ignore]
        create = pb.WatchCreateRequest(
            key=spec.key,
            range_end=spec.range_end,
            start_revision=self.next_revision,
            progress_notify=spec.progress_notify,
            filters=filters,
            prev_kv=spec.prev_kv,
            watch_id=watch_id,
            fragment=True,
        )
        return pb.WatchRequest(create_request=create)

    def accept(self, message: pb.WatchResponse) -> WatchBatch | None:
        """Process a response, and return the batch to deliver, if any.

        A batch with an error is the final batch.
        """
        header = decode.header(message.header)
        if message.canceled or message.compact_revision:
            return WatchBatch(header, (), _cancel_error(message))
        if message.created:
            if not self.next_revision:
                self.next_revision = header.revision + 1
            return None
        self._fragments += message.events
        if message.fragment:
            return None
        if not self._fragments:  # A progress notification.
            # A broadcast does not prove that this watch has received all earlier events.
            if message.watch_id != BROADCAST:
                self.next_revision = max(self.next_revision, header.revision + 1)
            return WatchBatch(header, ())
        events = tuple(
            decode.event(event)
            for event in self._fragments
            if event.kv.mod_revision >= self.next_revision
        )
        self._fragments.clear()
        if not events:
            return None
        self.next_revision = events[-1].kv.mod_revision + 1
        return WatchBatch(header, events)


_FILTERS = {
    EventType.PUT: pb.WatchCreateRequest.NOPUT,
    EventType.DELETE: pb.WatchCreateRequest.NODELETE,
}


def _cancel_error(message: pb.WatchResponse) -> EtcdError:
    if message.compact_revision:
        return CompactedError(message.compact_revision)
    text = message.cancel_reason or "watch is canceled by the server"
    match = _STATUS_TEXT.fullmatch(text)
    if match is None:
        return from_status(grpc.StatusCode.CANCELLED, text)
    return from_status(_status_named(match[1]), match[2])


def _status_named(name: str) -> grpc.StatusCode:
    """Return the status code for a Go gRPC code name such as `PermissionDenied`."""
    snake = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).upper()
    return getattr(grpc.StatusCode, snake, grpc.StatusCode.UNKNOWN)
