"""`--namespace`: a prefix that is added to the keys of requests and removed from responses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from services.etcd.client.ops import prefix_end
from services.etcd.mvcc.index import TO_THE_END

_KEYS = {
    "mvccpb.KeyValue": ("key",),
    "v3lockpb.LockRequest": ("name",),
    "v3lockpb.LockResponse": ("key",),
    "v3lockpb.UnlockRequest": ("key",),
    "v3electionpb.CampaignRequest": ("name",),
    "v3electionpb.LeaderRequest": ("name",),
    "v3electionpb.LeaderKey": ("name", "key"),
    "etcdserverpb.PutRequest": ("key",),
}
"""The fields that hold a key, or the name of a lock or an election, by message type."""
_RANGES = {"etcdserverpb.RangeRequest", "etcdserverpb.DeleteRangeRequest", "etcdserverpb.Compare"}
_LEASE_KEYS = "etcdserverpb.LeaseTimeToLiveResponse"
_SERVICES = {"etcdserverpb.KV", "etcdserverpb.Lease", "v3lockpb.Lock", "v3electionpb.Election"}


class Namespace:
    """A key prefix. The empty prefix changes nothing."""

    def __init__(self, prefix: bytes) -> None:
        self.prefix = prefix

    def applies_to(self, service: str) -> bool:
        """Return whether the messages of a service have to be rewritten."""
        return bool(self.prefix) and service in _SERVICES

    def range(self, key: bytes, end: bytes) -> tuple[bytes, bytes]:
        """Return the cluster's key and range end for those of a client."""
        if end == TO_THE_END:
            return self.prefix + key, prefix_end(self.prefix)
        if not end:
            return self.prefix + key, end
        return self.prefix + key, self.prefix + end

    def request(self, kind: type[Message], raw: bytes) -> bytes:
        """Add the prefix to a serialised request. Raises DecodeError."""
        return _rewrite(kind, raw, self._add)

    def response(self, kind: type[Message], raw: bytes) -> bytes:
        """Remove the prefix from a serialised response."""
        return _rewrite(kind, raw, self._remove)

    def _add(self, kind: str, message: Any) -> None:
        # An empty key stays empty, so that the member rejects it as it would without a namespace.
        # The name of a lock or an election gets the prefix even if it is empty.
        if kind in _RANGES and message.key:
            message.key, message.range_end = self.range(message.key, message.range_end)
        for field in _KEYS.get(kind, ()):
            if getattr(message, field) or field == "name":
                setattr(message, field, self.prefix + getattr(message, field))

    def _remove(self, kind: str, message: Any) -> None:
        prefix = self.prefix
        if kind == _LEASE_KEYS:
            message.keys[:] = [key[len(prefix) :] for key in message.keys if key.startswith(prefix)]
        for field in _KEYS.get(kind, ()):
            setattr(message, field, getattr(message, field).removeprefix(prefix))


def _rewrite(kind: type[Message], raw: bytes, change: Callable[[str, Any], None]) -> bytes:
    """Call `change` with the type name and each nested message, and serialise the result."""
    root = kind.FromString(raw)
    unvisited = [root]
    while unvisited:
        message = unvisited.pop()
        change(message.DESCRIPTOR.full_name, message)
        for field, value in message.ListFields():
            if field.message_type is not None:
                unvisited += [value] if isinstance(value, Message) else value
    return root.SerializeToString()
