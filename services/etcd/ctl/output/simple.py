"""The `simple` output format: plain text for users and shell scripts."""

from __future__ import annotations

from collections.abc import Iterable
from functools import singledispatch
from typing import Any

from services.etcd.api import kv_pb2
from services.etcd.api import rpc_pb2 as pb
from services.etcd.auth.model import OPEN_END, READ, READWRITE, WRITE
from services.etcd.client.ops import prefix_end
from services.etcd.ctl.output.results import (
    HashList,
    HealthList,
    RenderContext,
    SnapshotHash,
    SnapshotStatus,
    StatusList,
    unsupported,
)
from services.etcd.ctl.output.table import rows_of

Lines = Iterable[bytes | str]

_LINES: dict[type, str] = {
    pb.LeaseGrantResponse: "lease {response.ID:016x} granted with TTL({response.TTL}s)",
    pb.LeaseRevokeResponse: "lease {context.id:016x} revoked",
    pb.LeaseKeepAliveResponse: "lease {response.ID:016x} keepalived with TTL({response.TTL})",
    pb.MemberAddResponse: (
        "Member {response.member.ID:16x} added to cluster {header.cluster_id:16x}"
    ),
    pb.MemberRemoveResponse: "Member {context.id:16x} removed from cluster {header.cluster_id:16x}",
    pb.MemberUpdateResponse: "Member {context.id:16x} updated in cluster {header.cluster_id:16x}",
    pb.MemberPromoteResponse: "Member {context.id:16x} promoted in cluster {header.cluster_id:16x}",
    pb.MoveLeaderResponse: "Leadership transferred from {context.leader:x} to {context.id:x}",
    pb.DowngradeResponse: "Downgrade {context.name} success, cluster version {response.version}",
    pb.AuthRoleAddResponse: "Role {context.name} created",
    pb.AuthRoleDeleteResponse: "Role {context.name} deleted",
    pb.AuthRoleGrantPermissionResponse: "Role {context.name} updated",
    pb.AuthUserAddResponse: "User {context.name} created",
    pb.AuthUserDeleteResponse: "User {context.name} deleted",
    pb.AuthUserChangePasswordResponse: "Password updated",
    pb.AuthUserGrantRoleResponse: "Role {context.role} is granted to user {context.name}",
    pb.AuthUserRevokeRoleResponse: "Role {context.role} is revoked from user {context.name}",
}
"""`str.format` templates for the responses that are printed as one line."""


def render(response: object, context: RenderContext) -> bytes:
    """Render a response as plain text."""
    lines = _render(response, context)
    return b"".join(
        (line if isinstance(line, bytes) else line.encode(errors="surrogateescape")) + b"\n"
        for line in lines
    )


@singledispatch
def _render(response: Any, context: RenderContext) -> Lines:
    line = _LINES.get(type(response))
    if line is None:
        raise unsupported("simple")
    return (line.format(response=response, header=response.header, context=context),)


def _key_value(kv: kv_pb2.KeyValue, context: RenderContext) -> Lines:
    if not context.values_only:
        yield _bytes(kv.key, context)
    yield _bytes(kv.value, context)


def _bytes(data: bytes, context: RenderContext) -> bytes | str:
    return "".join(f"\\x{byte:02x}" for byte in data) if context.hex else data


# ---- keys


@_render.register
def _(response: pb.RangeResponse, context: RenderContext) -> Lines:
    for kv in response.kvs:
        yield from _key_value(kv, context)


@_render.register
def _(response: pb.PutResponse, context: RenderContext) -> Lines:
    yield "OK"
    if response.HasField("prev_kv"):
        yield from _key_value(response.prev_kv, context)


@_render.register
def _(response: pb.DeleteRangeResponse, context: RenderContext) -> Lines:
    yield str(response.deleted)
    for kv in response.prev_kvs:
        yield from _key_value(kv, context)


@_render.register
def _(response: pb.TxnResponse, context: RenderContext) -> Lines:
    yield "SUCCESS" if response.succeeded else "FAILURE"
    for op in response.responses:
        yield ""
        yield from _render(getattr(op, op.WhichOneof("response") or ""), context)


@_render.register
def _(response: pb.WatchResponse, context: RenderContext) -> Lines:
    for event in response.events:
        yield kv_pb2.Event.EventType.Name(event.type)
        if event.HasField("prev_kv"):
            yield from _key_value(event.prev_kv, context)
        yield from _key_value(event.kv, context)


# ---- leases


@_render.register
def _(response: pb.LeaseTimeToLiveResponse, context: RenderContext) -> Lines:
    if response.grantedTTL == 0 and response.TTL == -1:
        yield f"lease {response.ID:016x} already expired"
        return
    line = (
        f"lease {response.ID:016x} granted with TTL({response.grantedTTL}s), "
        f"remaining({response.TTL}s)"
    ).encode()
    if context.keys:
        line += b", attached keys([%b])" % b" ".join(response.keys)
    yield line


@_render.register
def _(response: pb.LeaseLeasesResponse, context: RenderContext) -> Lines:
    yield f"found {len(response.leases)} leases"
    for lease in response.leases:
        yield f"{lease.ID:016x}"


# ---- members and endpoints


@_render.register(pb.MemberListResponse)
@_render.register(StatusList)
@_render.register(HashList)
@_render.register(SnapshotHash)
@_render.register(SnapshotStatus)
def _(response: object, context: RenderContext) -> Lines:
    _headings, rows = rows_of(response)
    for row in rows:
        yield ", ".join(row)


@_render.register
def _(response: HealthList, context: RenderContext) -> Lines:
    for row in response.rows:
        if not row.error:
            yield f"{row.endpoint} is healthy: successfully committed proposal: took = {row.took}"


@_render.register
def _(response: pb.AlarmResponse, context: RenderContext) -> Lines:
    for alarm in response.alarms:
        shown = f"memberID:{alarm.memberID} " if alarm.memberID else ""
        yield f"{shown}alarm:{pb.AlarmType.Name(alarm.alarm)} "


# ---- users and roles


@_render.register
def _(response: pb.AuthStatusResponse, context: RenderContext) -> Lines:
    yield f"Authentication Status: {str(response.enabled).lower()}"
    yield f"AuthRevision: {response.authRevision}"


@_render.register
def _(response: pb.AuthRoleListResponse, context: RenderContext) -> Lines:
    yield from response.roles


@_render.register
def _(response: pb.AuthRoleRevokePermissionResponse, context: RenderContext) -> Lines:
    key = context.key
    end = context.range_end
    if not end:
        yield f"Permission of key {key} is revoked from role {context.name}"
    elif end == OPEN_END:
        yield f"Permission of range [{key}, <open ended> is revoked from role {context.name}"
    else:
        shown = end.decode(errors="surrogateescape")
        yield f"Permission of range [{key}, {shown}) is revoked from role {context.name}"


@_render.register
def _(response: pb.AuthRoleGetResponse, context: RenderContext) -> Lines:
    yield f"Role {context.name}"
    for title, kinds in (("Read", (READ, READWRITE)), ("Write", (WRITE, READWRITE))):
        yield f"KV {title}:"
        for permission in response.perm:
            if permission.permType in kinds:
                yield b"\t" + _format_key_range(permission.key, permission.range_end)


def _format_key_range(key: bytes, end: bytes) -> bytes:
    if not end:
        return key
    shown = b"[%b, <open ended>" % key if end == OPEN_END else b"[%b, %b)" % (key, end)
    return shown + (b" (prefix %b)" % key if prefix_end(key) == end else b"")


@_render.register
def _(response: pb.AuthUserGetResponse, context: RenderContext) -> Lines:
    yield f"User: {context.name}"
    yield "Roles:" + "".join(f" {role}" for role in response.roles)


@_render.register
def _(response: pb.AuthUserListResponse, context: RenderContext) -> Lines:
    yield from response.users
