"""Tests that events and batches are encoded exactly as the protobuf library encodes them."""

from __future__ import annotations

import pytest

from services.etcd.api import kv_pb2, rpc_pb2
from services.etcd.mvcc.events import Batch, Event
from services.etcd.mvcc.record import first_version, next_version, tombstone
from services.etcd.mvcc.watcher import Watcher

OLD = first_version(b"k", b"\x02", b"old" * 99, 0)
NEW = next_version(OLD, b"\x03", b"new", 5)
DELETED = tombstone(b"k", b"\x04")


def watcher(prev_kv: bool) -> Watcher:
    return Watcher(b"k", b"", lambda watcher, batch: True, 1, prev_kv, False, False)


@pytest.mark.parametrize("prev_kv", [False, True])
def test_encoding_matches_protobuf(prev_kv: bool) -> None:
    events = (Event(b"k", OLD, None), Event(b"k", NEW, OLD), Event(b"k", DELETED, NEW))
    message = rpc_pb2.WatchResponse()
    for event, kind in zip(events, ("PUT", "PUT", "DELETE"), strict=True):
        expected = message.events.add(type=kv_pb2.Event.EventType.Value(kind))
        expected.kv.ParseFromString(event.record)
        if prev_kv and event.previous is not None:
            expected.prev_kv.ParseFromString(event.previous)
    assert Batch(4, events).encode(prev_kv) == message.SerializeToString()
