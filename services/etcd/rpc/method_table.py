"""The table of all API methods, shared by the gRPC server, the JSON gateway and reflection.

The request type, response type and streaming mode of each method come from the .proto files.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any

from google.protobuf.descriptor_pool import Default
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from services.etcd.api.raw_text import decode_raw, decode_replacing
from services.etcd.rpc.auth import AuthService
from services.etcd.rpc.cluster import ClusterService
from services.etcd.rpc.election import ElectionService
from services.etcd.rpc.health import HealthService, read_check
from services.etcd.rpc.kv import KvService
from services.etcd.rpc.lease import LeaseService
from services.etcd.rpc.lock import LockService
from services.etcd.rpc.maintenance import MaintenanceService
from services.etcd.rpc.recipes import Recipes
from services.etcd.rpc.reflection import ReflectionService
from services.etcd.rpc.service_base import ServiceBase
from services.etcd.rpc.strict_methods import restricted
from services.etcd.rpc.watch import WatchService
from services.etcd.state.backend import Backend
from services.etcd.state.requests import parser
from services.etcd.state.txn_request import read_txn
from services.etcd.state.wire import read_put, read_range
from services.lib.transport.methods import Kind, Method

_KINDS = {
    (False, False): Kind.UNARY,
    (False, True): Kind.SERVER_STREAM,
    (True, True): Kind.BIDI,
}
"""The method kind for each pair of (client streaming, server streaming)."""


@dataclass(frozen=True, slots=True)
class Rpc:
    """One API method. Every handler produces serialised responses."""

    path: str
    kind: Kind
    request: type[Message]
    response: type[Message]
    handler: Callable[..., Any]
    routes: tuple[str, ...]
    """The method's paths in the JSON gateway. All use POST."""
    parse: Callable[[bytes], Any]
    """Parses the request bytes into the handler's argument. Raises DecodeError."""


class Services:
    """All gRPC services of a node."""

    def __init__(self, backend: Backend) -> None:
        base = ServiceBase(backend)
        self.base = base
        watches = WatchService(base)
        recipes = Recipes(base, watches)
        reflection = ReflectionService(self._names)
        self.rpcs: tuple[Rpc, ...] = (
            *_kv(KvService(base)),
            _rpc("/etcdserverpb.Watch/Watch", watches.watch, "/v3/watch"),
            *_lease(LeaseService(base)),
            *_cluster(ClusterService(base)),
            *_maintenance(MaintenanceService(base)),
            *_auth(AuthService(base)),
            *_lock(LockService(recipes)),
            *_election(ElectionService(recipes)),
            *_health(HealthService(base)),
            _rpc("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", reflection.info),
        )
        strict = base.strict
        self.strict = strict
        if strict is not None:
            self.rpcs = tuple(
                replace(rpc, handler=restricted(strict, rpc.path, rpc.kind, rpc.handler))
                for rpc in self.rpcs
            )

    def methods(self) -> Iterator[Method]:
        """Yield the entries for the gRPC server's method table."""
        for rpc in self.rpcs:
            yield Method(rpc.path, rpc.kind, rpc.parse, bytes, rpc.handler, (DecodeError,))

    def _names(self) -> set[str]:
        return {rpc.path.split("/")[1] for rpc in self.rpcs}


def _rpc(
    path: str,
    handler: Callable[..., Any],
    *routes: str,
    batched: bool = False,
    parse: Callable[[bytes], Any] | None = None,
    text: Callable[[bytes], str] = decode_replacing,
) -> Rpc:
    """Build a table entry.

    `parse` replaces the default parser, for a handler that does not take the plain protobuf
    message. `text` decodes the string fields that are not valid UTF-8.
    """
    full_name = path[1:].replace("/", ".")  # such as etcdserverpb.KV.Put
    method = Default().FindMethodByName(full_name)
    kind = Kind.BATCH if batched else _KINDS[method.client_streaming, method.server_streaming]
    request = GetMessageClass(method.input_type)
    response = GetMessageClass(method.output_type)
    return Rpc(path, kind, request, response, handler, routes, parse or parser(request, text))


def _kv(kv: KvService) -> Iterator[Rpc]:
    name = "/etcdserverpb.KV/"
    v3 = "/v3/kv/"
    yield _rpc(f"{name}Range", kv.range, f"{v3}range", batched=True, parse=read_range)
    yield _rpc(f"{name}Put", kv.put, f"{v3}put", batched=True, parse=read_put)
    yield _rpc(f"{name}DeleteRange", kv.delete_range, f"{v3}deleterange", batched=True)
    yield _rpc(f"{name}Txn", kv.txn, f"{v3}txn", batched=True, parse=read_txn)
    yield _rpc(f"{name}Compact", kv.compact, f"{v3}compaction")


def _lease(lease: LeaseService) -> Iterator[Rpc]:
    name = "/etcdserverpb.Lease/Lease"
    v3 = "/v3/lease/"
    kv = "/v3/kv/lease/"
    yield _rpc(f"{name}Grant", lease.grant, f"{v3}grant", batched=True)
    yield _rpc(f"{name}Revoke", lease.revoke, f"{v3}revoke", f"{kv}revoke")
    yield _rpc(f"{name}KeepAlive", lease.keep_alive, f"{v3}keepalive")
    yield _rpc(f"{name}TimeToLive", lease.time_to_live, f"{v3}timetolive", f"{kv}timetolive")
    yield _rpc(f"{name}Leases", lease.leases, f"{v3}leases", f"{kv}leases")


def _cluster(cluster: ClusterService) -> Iterator[Rpc]:
    name = "/etcdserverpb.Cluster/Member"
    v3 = "/v3/cluster/member/"
    yield _rpc(f"{name}Add", cluster.member_add, f"{v3}add")
    yield _rpc(f"{name}Remove", cluster.member_remove, f"{v3}remove")
    yield _rpc(f"{name}Update", cluster.member_update, f"{v3}update")
    yield _rpc(f"{name}List", cluster.member_list, f"{v3}list")
    yield _rpc(f"{name}Promote", cluster.member_promote, f"{v3}promote")


def _maintenance(service: MaintenanceService) -> Iterator[Rpc]:
    name = "/etcdserverpb.Maintenance/"
    v3 = "/v3/maintenance/"
    yield _rpc(f"{name}Alarm", service.alarm, f"{v3}alarm")
    yield _rpc(f"{name}Status", service.status, f"{v3}status")
    yield _rpc(f"{name}Defragment", service.defragment, f"{v3}defragment")
    yield _rpc(f"{name}Hash", service.hash, f"{v3}hash")
    yield _rpc(f"{name}HashKV", service.hash_kv, f"{v3}hashkv")
    yield _rpc(f"{name}Snapshot", service.snapshot, f"{v3}snapshot")
    yield _rpc(f"{name}MoveLeader", service.move_leader, f"{v3}transfer-leadership")
    yield _rpc(f"{name}Downgrade", service.downgrade, f"{v3}downgrade")


def _auth(auth: AuthService) -> Iterator[Rpc]:
    # The numbers are the requests' fields in InternalRaftRequest.
    handlers: tuple[tuple[str, str, Callable[..., Any]], ...] = (
        ("AuthEnable", "enable", auth.proposal(1000)),
        ("AuthDisable", "disable", auth.proposal(1011)),
        ("AuthStatus", "status", auth.proposal(1013)),
        ("Authenticate", "authenticate", auth.authenticate),
        ("UserAdd", "user/add", auth.user_add),
        ("UserGet", "user/get", auth.proposal(1102)),
        ("UserList", "user/list", auth.proposal(1106)),
        ("UserDelete", "user/delete", auth.proposal(1101)),
        ("UserChangePassword", "user/changepw", auth.change_password),
        ("UserGrantRole", "user/grant", auth.proposal(1104)),
        ("UserRevokeRole", "user/revoke", auth.proposal(1105)),
        ("RoleAdd", "role/add", auth.proposal(1200)),
        ("RoleGet", "role/get", auth.proposal(1202)),
        ("RoleList", "role/list", auth.proposal(1107)),
        ("RoleDelete", "role/delete", auth.proposal(1201)),
        ("RoleGrantPermission", "role/grant", auth.proposal(1203)),
        ("RoleRevokePermission", "role/revoke", auth.proposal(1204)),
    )
    for name, route, handler in handlers:
        yield _rpc(f"/etcdserverpb.Auth/{name}", handler, f"/v3/auth/{route}", text=decode_raw)


def _lock(lock: LockService) -> Iterator[Rpc]:
    yield _rpc("/v3lockpb.Lock/Lock", lock.lock, "/v3/lock/lock")
    yield _rpc("/v3lockpb.Lock/Unlock", lock.unlock, "/v3/lock/unlock")


def _election(election: ElectionService) -> Iterator[Rpc]:
    name = "/v3electionpb.Election/"
    v3 = "/v3/election/"
    yield _rpc(f"{name}Campaign", election.campaign, f"{v3}campaign")
    yield _rpc(f"{name}Proclaim", election.proclaim, f"{v3}proclaim")
    yield _rpc(f"{name}Leader", election.leader, f"{v3}leader")
    yield _rpc(f"{name}Observe", election.observe, f"{v3}observe")
    yield _rpc(f"{name}Resign", election.resign, f"{v3}resign")


def _health(health: HealthService) -> Iterator[Rpc]:
    yield _rpc("/grpc.health.v1.Health/Check", health.check, parse=read_check)
    yield _rpc("/grpc.health.v1.Health/Watch", health.watch, parse=read_check)
