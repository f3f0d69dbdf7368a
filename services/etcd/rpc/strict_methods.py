"""Which methods a user without the root role may call under `--strict-cert-auth`.

A method that is not listed here needs the root role. The handlers check keys and leases.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode
from services.etcd.state.strict_auth import StrictAuth, require
from services.lib.transport.methods import Kind

_FOR_USERS = (
    "/etcdserverpb.Watch/",
    "/etcdserverpb.Lease/",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Auth/UserGet",
    "/etcdserverpb.Auth/RoleGet",
    "/v3lockpb.Lock/",
    "/v3electionpb.Election/",
    "/grpc.",
)
_AUTHENTICATE = "/etcdserverpb.Auth/Authenticate"
"""Refused even for root, because only certificates identify users, and tokens are not accepted."""


def restricted(
    strict: StrictAuth, path: str, kind: Kind, handler: Callable[..., Any]
) -> Callable[..., Any]:
    """Wrap a method's handler, to reject clients that lack or lose permission to call it."""
    if kind is Kind.BATCH:
        return handler  # these handlers admit and identify each call
    for_users = path.startswith(_FOR_USERS)

    async def serve(*arguments: Any) -> Any:
        call = arguments[-1]  # a handler takes (request, call), or only the call
        check = strict.admits if for_users or _lists_alarms(arguments[0]) else strict.is_root
        require(check(call.peer) and path != _AUTHENTICATE)

        def recheck() -> None:
            if not check(call.peer):
                call.fail(ErrorCode.PERMISSION_DENIED.status, ErrorCode.PERMISSION_DENIED.text)

        if kind is Kind.UNARY:
            return await handler(*arguments)
        with strict.rechecking(call.peer, recheck):
            return await handler(*arguments)

    return serve


def _lists_alarms(request: object) -> bool:
    return isinstance(request, rpc_pb2.AlarmRequest) and request.action == request.GET
