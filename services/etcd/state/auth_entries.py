"""Application of the Raft entries that manage authentication, users and roles.

`AUTH_HANDLERS` maps a field number of InternalRaftRequest to its handler and to whether it requires
the root role. A handler returns the serialised response without its header.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from google.protobuf.message_factory import GetMessageClass

from services.etcd.api import internal_pb2, rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.api.raw_text import encode_raw
from services.etcd.auth.model import AuthInfo
from services.etcd.auth.store import AuthStore
from services.etcd.auth.tokens import TokenProvider
from services.etcd.state.wire import delimited


@dataclass(frozen=True, slots=True)
class AuthContext:
    """The state that an auth handler needs in addition to its request."""

    auth: AuthStore
    tokens: TokenProvider
    info: AuthInfo
    index: int
    now: float


Action = Callable[[AuthContext, Any], bytes | None]
"""A handler function. Its second argument is the parsed request."""


@dataclass(frozen=True, slots=True)
class AuthHandler:
    """The handler function and access rule for one type of auth request."""

    action: Action
    admin: bool = True
    """Whether the request requires the root role."""


def _names(names: Iterable[str]) -> bytes:
    """Serialise a list of names as repeated field 2 of a response."""
    return b"".join(delimited(2, encode_raw(name)) for name in names)


def _authenticate(context: AuthContext, request: internal_pb2.InternalAuthenticateRequest) -> bytes:
    """Issue a token. The password was verified before the proposal and is not in the entry."""
    user = context.auth.user_for_login(request.name)
    if user.no_password:
        raise EtcdError(ErrorCode.AUTH_FAILED)
    token = context.tokens.assign(
        user.name, context.auth.revision, request.simple_token, context.index, context.now
    )
    return rpc_pb2.AuthenticateResponse(token=token).SerializeToString()


def _status(context: AuthContext, request: object) -> bytes:
    auth = context.auth
    response = rpc_pb2.AuthStatusResponse(enabled=auth.enabled, authRevision=auth.revision)
    return response.SerializeToString()


def _user_get(context: AuthContext, request: rpc_pb2.AuthUserGetRequest) -> bytes:
    """Return a user's roles. Users without the root role can query only themselves."""
    if request.name != context.info.username:
        context.auth.check_admin(context.info)
    return _names(context.auth.get_user(request.name).roles)


def _role_get(context: AuthContext, request: rpc_pb2.AuthRoleGetRequest) -> bytes:
    """Return a role's permissions. Users without the root role can query only their own roles."""
    user = context.auth.user(context.info.username)
    if user is None or request.role not in user.roles:
        context.auth.check_admin(context.info)
    role = context.auth.get_role(request.role)
    response = rpc_pb2.AuthRoleGetResponse(perm=[p.to_proto() for p in role.permissions])
    return response.SerializeToString()


AUTH_HANDLERS: dict[int, AuthHandler] = {
    1000: AuthHandler(lambda context, request: context.auth.enable(request.v2_guests)),
    1011: AuthHandler(lambda context, request: context.auth.disable()),
    1012: AuthHandler(_authenticate, admin=False),
    1013: AuthHandler(_status),
    1100: AuthHandler(lambda context, request: context.auth.add_user(request)),
    1101: AuthHandler(lambda context, request: context.auth.delete_user(request.name)),
    1102: AuthHandler(_user_get, admin=False),
    1103: AuthHandler(lambda context, request: context.auth.change_password(request)),
    1104: AuthHandler(lambda context, request: context.auth.grant_role(request.user, request.role)),
    1105: AuthHandler(
        lambda context, request: context.auth.revoke_role(request.name, request.role)
    ),
    1106: AuthHandler(lambda context, request: _names(user.name for user in context.auth.users)),
    1107: AuthHandler(lambda context, request: _names(role.name for role in context.auth.roles)),
    1200: AuthHandler(lambda context, request: context.auth.add_role(request.name)),
    1201: AuthHandler(lambda context, request: context.auth.delete_role(request.role)),
    1202: AuthHandler(_role_get, admin=False),
    1203: AuthHandler(lambda context, request: context.auth.grant_permission(request)),
    1204: AuthHandler(
        lambda context, request: context.auth.revoke_permission(
            request.role, request.key, request.range_end
        )
    ),
}

_FIELDS = internal_pb2.InternalRaftRequest.DESCRIPTOR.fields_by_number


def apply_auth_request(field_number: int, context: AuthContext, payload: bytes) -> bytes:
    """Apply the auth request in field `field_number`. Raises EtcdError if it is rejected."""
    handler = AUTH_HANDLERS[field_number]
    if handler.admin:
        context.auth.check_admin(context.info)
    kind = _FIELDS[field_number].message_type
    assert kind is not None, "every request is a message"
    request = GetMessageClass(kind).FromString(payload)
    return handler.action(context, request) or b""
