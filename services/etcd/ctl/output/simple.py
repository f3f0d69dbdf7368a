"""Simple: a line or two for people and for shell scripts."""

from __future__ import annotations

from collections.abc import Iterable
from functools import singledispatch
from typing import Any

from services.etcd.api import kv_pb2
from services.etcd.api import rpc_pb2 as pb
from services.etcd.auth.model import OPEN_END, READ, READWRITE, WRITE
from services.etcd.client.ops import prefix_end
from services.etcd.ctl.output.answers import (
    About,
    HashList,
    HealthList,
    SnapshotStatus,
    StatusList,
    unsupported,
)
from services.etcd.ctl.output.table import rows_of

Lines = Iterable[bytes | str]

_LINES: dict[type, str] = {
    pb.LeaseGrantResponse: "lease {answer.ID:016x} granted with TTL({answer.TTL}s)",
    pb.LeaseRevokeResponse: "lease {about.id:016x} revoked",
    pb.LeaseKeepAliveResponse: "lease {answer.ID:016x} keepalived with TTL({answer.TTL})",
    pb.MemberAddResponse: "Member {answer.member.ID:16x} added to cluster {header.cluster_id:16x}",
    pb.MemberRemoveResponse: "Member {about.id:16x} removed from cluster {header.cluster_id:16x}",
    pb.MemberUpdateResponse: "Member {about.id:16x} updated in cluster {header.cluster_id:16x}",
    pb.MemberPromoteResponse: "Member {about.id:16x} promoted in cluster {header.cluster_id:16x}",
    pb.MoveLeaderResponse: "Leadership transferred from {about.leader:x} to {about.id:x}",
    pb.AuthRoleAddResponse: "Role {about.name} created",
    pb.AuthRoleDeleteResponse: "Role {about.name} deleted",
    pb.AuthRoleGrantPermissionResponse: "Role {about.name} updated",
    pb.AuthUserAddResponse: "User {about.name} created",
    pb.AuthUserDeleteResponse: "User {about.name} deleted",
    pb.AuthUserChangePasswordResponse: "Password updated",
    pb.AuthUserGrantRoleResponse: "Role {about.role} is granted to user {about.name}",
    pb.AuthUserRevokeRoleResponse: "Role {about.role} is revoked from user {about.name}",
}
"""Answers of one line, in the notation of `str.format`."""


def render(answer: object, about: About) -> bytes:
    """The answer as plain text."""
    lines = _render(answer, about)
    return b"".join(
        (line if isinstance(line, bytes) else line.encode(errors="surrogateescape")) + b"\n"
        for line in lines
    )


@singledispatch
def _render(answer: Any, about: About) -> Lines:
    line = _LINES.get(type(answer))
    if line is None:
        raise unsupported("simple")
    return (line.format(answer=answer, header=answer.header, about=about),)


def _key_value(kv: kv_pb2.KeyValue, about: About) -> Lines:
    if not about.values_only:
        yield _bytes(kv.key, about)
    yield _bytes(kv.value, about)


def _bytes(data: bytes, about: About) -> bytes | str:
    return "".join(f"\\x{byte:02x}" for byte in data) if about.hex else data


# ---- keys


@_render.register
def _(answer: pb.RangeResponse, about: About) -> Lines:
    for kv in answer.kvs:
        yield from _key_value(kv, about)


@_render.register
def _(answer: pb.PutResponse, about: About) -> Lines:
    yield "OK"
    if answer.HasField("prev_kv"):
        yield from _key_value(answer.prev_kv, about)


@_render.register
def _(answer: pb.DeleteRangeResponse, about: About) -> Lines:
    yield str(answer.deleted)
    for kv in answer.prev_kvs:
        yield from _key_value(kv, about)


@_render.register
def _(answer: pb.TxnResponse, about: About) -> Lines:
    yield "SUCCESS" if answer.succeeded else "FAILURE"
    for response in answer.responses:
        yield ""
        yield from _render(getattr(response, response.WhichOneof("response") or ""), about)


@_render.register
def _(answer: pb.WatchResponse, about: About) -> Lines:
    for event in answer.events:
        yield kv_pb2.Event.EventType.Name(event.type)
        if event.HasField("prev_kv"):
            yield from _key_value(event.prev_kv, about)
        yield from _key_value(event.kv, about)


# ---- leases


@_render.register
def _(answer: pb.LeaseTimeToLiveResponse, about: About) -> Lines:
    if answer.grantedTTL == 0 and answer.TTL == -1:
        yield f"lease {answer.ID:016x} already expired"
        return
    line = (
        f"lease {answer.ID:016x} granted with TTL({answer.grantedTTL}s), "
        f"remaining({answer.TTL}s)"
    ).encode()
    yield line + (b", attached keys([%b])" % b" ".join(answer.keys) if about.keys else b"")


@_render.register
def _(answer: pb.LeaseLeasesResponse, about: About) -> Lines:
    yield f"found {len(answer.leases)} leases"
    for lease in answer.leases:
        yield f"{lease.ID:016x}"


# ---- members and endpoints


@_render.register(pb.MemberListResponse)
@_render.register(StatusList)
@_render.register(HashList)
@_render.register(SnapshotStatus)
def _(answer: object, about: About) -> Lines:
    for row in rows_of(answer)[1]:
        yield ", ".join(row)


@_render.register
def _(answer: HealthList, about: About) -> Lines:
    for row in answer.rows:
        if not row.error:
            yield f"{row.endpoint} is healthy: successfully committed proposal: took = {row.took}"


@_render.register
def _(answer: pb.AlarmResponse, about: About) -> Lines:
    for alarm in answer.alarms:
        shown = f"memberID:{alarm.memberID} " if alarm.memberID else ""
        yield f"{shown}alarm:{pb.AlarmType.Name(alarm.alarm)} "


# ---- users and roles


@_render.register
def _(answer: pb.AuthStatusResponse, about: About) -> Lines:
    yield f"Authentication Status: {str(answer.enabled).lower()}"
    yield f"AuthRevision: {answer.authRevision}"


@_render.register
def _(answer: pb.AuthRoleListResponse, about: About) -> Lines:
    yield from answer.roles


@_render.register
def _(answer: pb.AuthRoleRevokePermissionResponse, about: About) -> Lines:
    key, end = about.key, about.range_end
    if not end:
        yield f"Permission of key {key} is revoked from role {about.name}"
    elif end == OPEN_END:
        yield f"Permission of range [{key}, <open ended> is revoked from role {about.name}"
    else:
        shown = end.decode(errors="surrogateescape")
        yield f"Permission of range [{key}, {shown}) is revoked from role {about.name}"


@_render.register
def _(answer: pb.AuthRoleGetResponse, about: About) -> Lines:
    yield f"Role {about.name}"
    for title, kinds in (("Read", (READ, READWRITE)), ("Write", (WRITE, READWRITE))):
        yield f"KV {title}:"
        for permission in answer.perm:
            if permission.permType in kinds:
                yield b"\t" + _permitted(permission.key, permission.range_end)


def _permitted(key: bytes, end: bytes) -> bytes:
    if not end:
        return key
    shown = b"[%b, <open ended>" % key if end == OPEN_END else b"[%b, %b)" % (key, end)
    return shown + (b" (prefix %b)" % key if prefix_end(key) == end else b"")


@_render.register
def _(answer: pb.AuthUserGetResponse, about: About) -> Lines:
    yield f"User: {about.name}"
    yield "Roles:" + "".join(f" {role}" for role in answer.roles)


@_render.register
def _(answer: pb.AuthUserListResponse, about: About) -> Lines:
    yield from answer.users
