"""The `fields` output format: one `"Name" : value` pair per line, with Go-quoted strings."""

from __future__ import annotations

from collections.abc import Iterable
from functools import singledispatch
from typing import Any

from google.protobuf.message import Message

from services.etcd.api import auth_pb2, kv_pb2
from services.etcd.api import rpc_pb2 as pb
from services.etcd.ctl.output.results import (
    HashList,
    HealthList,
    RenderContext,
    SnapshotHash,
    SnapshotStatus,
    StatusList,
    unsupported,
)
from services.lib.text.gotext import quote

Lines = Iterable[str]

HEADER_ONLY = (
    pb.LeaseRevokeResponse
    | pb.AuthRoleAddResponse
    | pb.AuthRoleDeleteResponse
    | pb.AuthRoleGrantPermissionResponse
    | pb.AuthRoleRevokePermissionResponse
    | pb.AuthUserAddResponse
    | pb.AuthUserChangePasswordResponse
    | pb.AuthUserGrantRoleResponse
    | pb.AuthUserRevokeRoleResponse
    | pb.AuthUserDeleteResponse
)
"""Response types for which only the header is printed."""


def render(response: object, context: RenderContext) -> bytes:
    """Render a response with one field per line."""
    return "".join(f"{line}\n" for line in _render(response)).encode(errors="surrogateescape")


def _render(response: Any) -> Lines:
    if isinstance(response, Message):
        yield from _header(response)
    yield from _body(response)


def _header(response: Any) -> Lines:
    header = response.header
    yield from _show(ClusterID=header.cluster_id, MemberID=header.member_id)
    yield from _show(Revision=header.revision, RaftTerm=header.raft_term)


def _show(**values: str | bytes | bool | int) -> Lines:
    """Yield one `"Name" : value` line per keyword argument."""
    for name, value in values.items():
        if isinstance(value, str):
            value = value.encode()
        shown = quote(value) if isinstance(value, bytes) else str(value).lower()
        yield f'"{name}" : {shown}'


def _key_value(kv: kv_pb2.KeyValue, prefix: str = "") -> Lines:
    yield f'"{prefix}Key" : {quote(kv.key)}'
    yield f'"{prefix}CreateRevision" : {kv.create_revision}'
    yield f'"{prefix}ModRevision" : {kv.mod_revision}'
    yield f'"{prefix}Version" : {kv.version}'
    yield f'"{prefix}Value" : {quote(kv.value)}'
    yield f'"{prefix}Lease" : {kv.lease}'


@singledispatch
def _body(response: object) -> Lines:
    """Return the lines that follow the response header."""
    if isinstance(response, HEADER_ONLY):
        return ()
    raise unsupported("fields")


@_body.register
def _(response: pb.RangeResponse) -> Lines:
    for kv in response.kvs:
        yield from _key_value(kv)
    yield from _show(More=response.more, Count=response.count)


@_body.register
def _(response: pb.PutResponse) -> Lines:
    if response.HasField("prev_kv"):
        yield from _key_value(response.prev_kv, "Prev")


@_body.register
def _(response: pb.DeleteRangeResponse) -> Lines:
    yield from _show(Deleted=response.deleted)
    for kv in response.prev_kvs:
        yield from _key_value(kv, "Prev")


@_body.register
def _(response: pb.TxnResponse) -> Lines:
    yield from _show(Succeeded=response.succeeded)
    for op in response.responses:
        yield from _render(getattr(op, op.WhichOneof("response") or ""))


@_body.register
def _(response: pb.WatchResponse) -> Lines:
    for event in response.events:
        yield f'"Type" : {kv_pb2.Event.EventType.Name(event.type)}'
        if event.HasField("prev_kv"):
            yield from _key_value(event.prev_kv, "Prev")
        yield from _key_value(event.kv)


@_body.register(pb.LeaseGrantResponse)
@_body.register(pb.LeaseKeepAliveResponse)
def _(response: pb.LeaseGrantResponse | pb.LeaseKeepAliveResponse) -> Lines:
    return _show(ID=response.ID, TTL=response.TTL)


@_body.register
def _(response: pb.LeaseTimeToLiveResponse) -> Lines:
    yield from _show(ID=response.ID, TTL=response.TTL, GrantedTTL=response.grantedTTL)
    for key in response.keys:
        yield from _show(Key=key)


@_body.register
def _(response: pb.LeaseLeasesResponse) -> Lines:
    for lease in response.leases:
        yield from _show(ID=lease.ID)


@_body.register
def _(response: pb.MemberListResponse) -> Lines:
    for member in response.members:
        yield from _show(ID=member.ID, Name=member.name)
        for url in member.peerURLs:
            yield from _show(PeerURL=url)
        for url in member.clientURLs:
            yield from _show(ClientURL=url)
        yield from _show(IsLearner=member.isLearner)
        yield ""


@_body.register
def _(response: pb.AlarmResponse) -> Lines:
    for alarm in response.alarms:
        yield from _show(MemberID=alarm.memberID)
        yield f'"AlarmType" : {pb.AlarmType.Name(alarm.alarm)}'
        yield ""


@_body.register
def _(response: pb.AuthRoleGetResponse) -> Lines:
    for permission in response.perm:
        yield f'"PermType" :  {auth_pb2.Permission.Type.Name(permission.permType)}'
        yield from _show(Key=permission.key, RangeEnd=permission.range_end)


@_body.register
def _(response: pb.AuthRoleListResponse) -> Lines:
    yield '"Roles" :' + "".join(f" {quote(role.encode())}" for role in response.roles)


@_body.register
def _(response: HealthList) -> Lines:
    for row in response.rows:
        yield from _show(Endpoint=row.endpoint, Health=row.healthy)
        yield f'"Took" : {row.took}'
        yield f'"Error" : {row.error}'
        yield ""


@_body.register
def _(response: StatusList) -> Lines:
    for endpoint, status in response.rows:
        yield from _header(status)
        yield from _show(Version=status.version, DBSize=status.dbSize, Leader=status.leader)
        yield from _show(IsLearner=status.isLearner, RaftIndex=status.raftIndex)
        yield from _show(RaftTerm=status.raftTerm, RaftAppliedIndex=status.raftAppliedIndex)
        yield f'"Errors" : [{" ".join(status.errors)}]'
        yield from _show(Endpoint=endpoint)
        if status.storageVersion:  # Upstream's servers have these fields since 3.6.
            downgrade = status.downgradeInfo
            yield from _show(StorageVersion=status.storageVersion)
            yield from _show(DBSizeInUse=status.dbSizeInUse, DBSizeQuota=status.dbSizeQuota)
            yield from _show(DowngradeTargetVersion=downgrade.targetVersion)
            yield from _show(DowngradeEnabled=downgrade.enabled)
        yield ""


@_body.register
def _(response: HashList) -> Lines:
    for endpoint, found in response.rows:
        yield from _header(found)
        yield from _show(Endpoint=endpoint, Hash=found.hash)
        if found.hash_revision:
            yield from _show(HashRevision=found.hash_revision)
        yield ""


@_body.register
def _(response: SnapshotStatus) -> Lines:
    yield from _show(Hash=response.hash, Revision=response.revision)
    yield from _show(Keys=response.total_keys, Size=response.total_size)


@_body.register
def _(response: SnapshotHash) -> Lines:
    yield from _show(Hash=response.hash)
    yield f'"Hash revision" : {response.revision}'
    yield f'"Compact revision" : {response.compacted}'
