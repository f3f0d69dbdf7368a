"""The v3 calls that change nothing, which a read-only proxy allows besides HTTP GET."""

from __future__ import annotations

_READS = {
    "/etcdserverpb.KV/Range": "kv/range",
    "/etcdserverpb.Watch/Watch": "watch",
    "/etcdserverpb.Lease/LeaseTimeToLive": "lease/timetolive kv/lease/timetolive",
    "/etcdserverpb.Lease/LeaseLeases": "lease/leases kv/lease/leases",
    "/etcdserverpb.Cluster/MemberList": "cluster/member/list",
    "/etcdserverpb.Maintenance/Status": "maintenance/status",
    "/etcdserverpb.Maintenance/HashKV": "maintenance/hashkv",
    "/etcdserverpb.Auth/Authenticate": "auth/authenticate",
    "/etcdserverpb.Auth/AuthStatus": "auth/status",
    "/etcdserverpb.Auth/UserGet": "auth/user/get",
    "/etcdserverpb.Auth/UserList": "auth/user/list",
    "/etcdserverpb.Auth/RoleGet": "auth/role/get",
    "/etcdserverpb.Auth/RoleList": "auth/role/list",
    "/v3electionpb.Election/Leader": "election/leader",
    "/v3electionpb.Election/Observe": "election/observe",
    "/grpc.health.v1.Health/Check": "",
    "/grpc.health.v1.Health/Watch": "",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": "",
}
"""Maps gRPC methods to their routes in the JSON gateway."""

_GATEWAY_READS = frozenset(
    f"/{version}/{route}"
    for routes in _READS.values()
    for route in routes.split()
    for version in ("v3", "v3beta")
)
_ALARM = "/etcdserverpb.Maintenance/Alarm"


def is_http_read(method: str, target: str) -> bool:
    """Return whether an HTTP request changes nothing."""
    return method == "GET" or (method == "POST" and target in _GATEWAY_READS)


def is_grpc_read(path: str, request: bytes | None) -> bool:
    """Return whether a gRPC call changes nothing. `request` is None for a stream of requests."""
    # An empty AlarmRequest lists the alarms, which `etcdctl endpoint health` does.
    return path in _READS or (path == _ALARM and request == b"")
