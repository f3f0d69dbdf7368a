"""The `json` output format: one line of JSON per response."""

from __future__ import annotations

from functools import singledispatch

from google.protobuf.message import Message

from services.etcd.api import rpc_pb2 as pb
from services.etcd.ctl.output.gojson import encode, fields_of
from services.etcd.ctl.output.results import (
    HashList,
    HealthList,
    RenderContext,
    SnapshotHash,
    SnapshotStatus,
    StatusList,
    unsupported,
)


def render(response: object, context: RenderContext) -> bytes:
    """Render a response as one line of JSON."""
    if context.hex and isinstance(response, pb.MemberListResponse):
        return f"{_members_in_hex(response)}\n".encode()
    return f"{_render(response)}\n".encode(errors="surrogateescape")


@singledispatch
def _render(response: object) -> str:
    if not isinstance(response, Message):
        raise unsupported("json")
    return encode(response)


@_render.register
def _(response: pb.WatchResponse) -> str:
    return encode(
        {
            "Header": response.header,
            "Events": response.events,
            "CompactRevision": response.compact_revision,
            "Canceled": response.canceled,
            "Created": response.created,
        }
    )


# For leases, upstream serialises its client library's structs instead of the protobuf messages. The
# header fields are inlined, and the field names and defaults follow those structs.


@_render.register
def _(response: pb.LeaseGrantResponse) -> str:
    own = {"ID": response.ID, "TTL": response.TTL, "Error": response.error}
    return encode(fields_of(response.header) | own)


@_render.register
def _(response: pb.LeaseKeepAliveResponse) -> str:
    return encode(fields_of(response.header) | {"ID": response.ID, "TTL": response.TTL})


@_render.register
def _(response: pb.LeaseTimeToLiveResponse) -> str:
    own = {
        "id": response.ID,
        "ttl": response.TTL,
        "granted-ttl": response.grantedTTL,
        "keys": response.keys or None,
    }
    return encode(fields_of(response.header) | own)


@_render.register
def _(response: pb.LeaseLeasesResponse) -> str:
    leases = [{"id": lease.ID} for lease in response.leases]
    return encode(fields_of(response.header) | {"leases": leases})


@_render.register
def _(response: HealthList) -> str:
    rows = []
    for row in response.rows:
        shown = {"endpoint": row.endpoint, "health": row.healthy, "took": row.took}
        rows.append(shown | {"error": row.error} if row.error else shown)
    return encode(rows)


@_render.register
def _(response: StatusList) -> str:
    return encode([{"Endpoint": name, "Status": status} for name, status in response.rows])


@_render.register
def _(response: HashList) -> str:
    return encode([{"Endpoint": name, "HashKV": found} for name, found in response.rows])


@_render.register
def _(response: SnapshotHash) -> str:
    revisions = {"hashRevision": response.revision, "compactRevision": response.compacted}
    return encode({"hash": response.hash} | revisions)


@_render.register
def _(response: SnapshotStatus) -> str:
    return encode(
        {
            "hash": response.hash,
            "revision": response.revision,
            "totalKey": response.total_keys,
            "totalSize": response.total_size,
        }
    )


def _members_in_hex(response: pb.MemberListResponse) -> str:
    header = {
        "cluster_id": f"{response.header.cluster_id:x}",
        "member_id": f"{response.header.member_id:x}",
        "raft_term": response.header.raft_term,
    }
    members = [
        {
            "ID": f"{member.ID:x}",
            "name": member.name,
            "peerURLs": member.peerURLs,
            "clientURLS": member.clientURLs,  # Upstream spells it so.
        }
        for member in response.members
    ]
    return encode({"header": header, "members": members})
