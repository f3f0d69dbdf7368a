"""JSON: one object per answer and line."""

from __future__ import annotations

from functools import singledispatch

from google.protobuf.message import Message

from services.etcd.api import rpc_pb2 as pb
from services.etcd.ctl.output.answers import (
    About,
    HashList,
    HealthList,
    SnapshotStatus,
    StatusList,
    unsupported,
)
from services.etcd.ctl.output.gojson import encode, fields_of


def render(answer: object, about: About) -> bytes:
    """The answer as a line of JSON."""
    if about.hex and isinstance(answer, pb.MemberListResponse):
        return f"{_members_in_hex(answer)}\n".encode()
    return f"{_render(answer)}\n".encode(errors="surrogateescape")


@singledispatch
def _render(answer: object) -> str:
    if not isinstance(answer, Message):
        raise unsupported("json")
    return encode(answer)


@_render.register
def _(answer: pb.WatchResponse) -> str:
    return encode(
        {
            "Header": answer.header,
            "Events": answer.events,
            "CompactRevision": answer.compact_revision,
            "Canceled": answer.canceled,
            "Created": answer.created,
        }
    )


# Of leases upstream etcd prints its client's own structs: the header's fields beside the rest,
# names and defaults as it happens to declare them.


@_render.register
def _(answer: pb.LeaseGrantResponse) -> str:
    own = {"ID": answer.ID, "TTL": answer.TTL, "Error": answer.error}
    return encode(fields_of(answer.header) | own)


@_render.register
def _(answer: pb.LeaseKeepAliveResponse) -> str:
    return encode(fields_of(answer.header) | {"ID": answer.ID, "TTL": answer.TTL})


@_render.register
def _(answer: pb.LeaseTimeToLiveResponse) -> str:
    own = {
        "id": answer.ID,
        "ttl": answer.TTL,
        "granted-ttl": answer.grantedTTL,
        "keys": answer.keys or None,
    }
    return encode(fields_of(answer.header) | own)


@_render.register
def _(answer: pb.LeaseLeasesResponse) -> str:
    leases = [{"id": lease.ID} for lease in answer.leases]
    return encode(fields_of(answer.header) | {"leases": leases})


@_render.register
def _(answer: HealthList) -> str:
    rows = []
    for row in answer.rows:
        shown = {"endpoint": row.endpoint, "health": row.healthy, "took": row.took}
        rows.append(shown | {"error": row.error} if row.error else shown)
    return encode(rows)


@_render.register
def _(answer: StatusList) -> str:
    return encode([{"Endpoint": name, "Status": status} for name, status in answer.rows])


@_render.register
def _(answer: HashList) -> str:
    return encode([{"Endpoint": name, "HashKV": found} for name, found in answer.rows])


@_render.register
def _(answer: SnapshotStatus) -> str:
    return encode(
        {
            "hash": answer.hash,
            "revision": answer.revision,
            "totalKey": answer.total_keys,
            "totalSize": answer.total_size,
        }
    )


def _members_in_hex(answer: pb.MemberListResponse) -> str:
    header = {
        "cluster_id": f"{answer.header.cluster_id:x}",
        "member_id": f"{answer.header.member_id:x}",
        "raft_term": answer.header.raft_term,
    }
    members = [
        {
            "ID": f"{member.ID:x}",
            "name": member.name,
            "peerURLs": member.peerURLs,
            "clientURLS": member.clientURLs,
        }
        for member in answer.members
    ]
    return encode({"header": header, "members": members})
