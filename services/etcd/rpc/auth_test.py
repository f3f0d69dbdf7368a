"""Differential tests of users, roles and permissions against upstream etcd."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import grpc
import pytest
from google.protobuf.message import Message

from services.etcd.api import auth_pb2
from services.etcd.api import rpc_pb2 as p
from services.etcd.rpc.testkit_upstream import Metadata, ServerPair, server_pair
from services.etcd.state.backend import Settings

READ, WRITE, READWRITE = (
    auth_pb2.Permission.READ,
    auth_pb2.Permission.WRITE,
    auth_pb2.Permission.READWRITE,
)
NOBODY: tuple[Metadata, Metadata] = ((), ())


@dataclass
class Logins:
    """Both servers, and the tokens that each has issued to each user."""

    both: ServerPair
    tokens: dict[str, tuple[Metadata, Metadata]]

    def compare(self, user: str, path: str, request: Message) -> str:
        """Send a request to both servers as `user`. Return the error message, if any."""
        theirs, ours = self.tokens.get(user, NOBODY)
        return self.both.compare(path, request, theirs, ours).text

    def login(self, user: str, password: str) -> str:
        """Authenticate with both servers. Return the error message, if any."""
        request = p.AuthenticateRequest(name=user, password=password)
        theirs = self.both.theirs.call("Authenticate", request)
        ours = self.both.ours.call("Authenticate", request)
        assert (theirs.code, theirs.text) == (ours.code, ours.text)
        if theirs.code is grpc.StatusCode.OK:
            self.tokens[user] = (
                (("token", theirs.message.token),),  # type: ignore[union-attr]
                (("token", ours.message.token),),  # type: ignore[union-attr]
            )
        return ours.text


def permission(
    key: bytes, end: bytes = b"", kind: auth_pb2.Permission.Type.ValueType = READWRITE
) -> auth_pb2.Permission:
    return auth_pb2.Permission(permType=kind, key=key, range_end=end)


@pytest.fixture(scope="module")
def logins(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Logins]:
    """Create the users root, alice (read-write on [a, c), read on x), bob (no roles) and cert."""
    directory = tmp_path_factory.mktemp("etcd")
    with server_pair(directory, Settings(bcrypt_cost=4), {"bcrypt-cost": "4"}) as both:
        logins = Logins(both, {})
        for path, request in SETUP_REQUESTS:
            logins.compare("", path, request)
        yield logins


NO_PASSWORD = auth_pb2.UserAddOptions(no_password=True)
SETUP_REQUESTS: list[tuple[str, Message]] = [
    ("AuthStatus", p.AuthStatusRequest()),
    ("Authenticate", p.AuthenticateRequest(name="root", password="r")),
    ("AuthEnable", p.AuthEnableRequest()),
    ("UserAdd", p.AuthUserAddRequest()),
    ("UserAdd", p.AuthUserAddRequest(name="root", password="r")),
    ("AuthEnable", p.AuthEnableRequest()),
    ("UserGrantRole", p.AuthUserGrantRoleRequest(user="root", role="root")),
    ("UserGrantRole", p.AuthUserGrantRoleRequest(user="root", role="root")),
    ("UserAdd", p.AuthUserAddRequest(name="root", password="r")),
    ("UserAdd", p.AuthUserAddRequest(name="alice", password="a")),
    ("UserAdd", p.AuthUserAddRequest(name="bob")),
    ("UserAdd", p.AuthUserAddRequest(name="cert", options=NO_PASSWORD)),
    ("UserAdd", p.AuthUserAddRequest(name="long", password="x" * 73)),
    ("UserGet", p.AuthUserGetRequest(name="root")),
    ("UserGet", p.AuthUserGetRequest(name="nobody")),
    ("UserList", p.AuthUserListRequest()),
    ("RoleAdd", p.AuthRoleAddRequest()),
    ("RoleAdd", p.AuthRoleAddRequest(name="r")),
    ("RoleAdd", p.AuthRoleAddRequest(name="r")),
    ("RoleAdd", p.AuthRoleAddRequest(name="other")),
    ("RoleGrantPermission", p.AuthRoleGrantPermissionRequest(name="r")),
    ("RoleGrantPermission", p.AuthRoleGrantPermissionRequest(name="r", perm=permission(b""))),
    (
        "RoleGrantPermission",
        p.AuthRoleGrantPermissionRequest(name="r", perm=permission(b"b", b"a")),
    ),
    ("RoleGrantPermission", p.AuthRoleGrantPermissionRequest(name="none", perm=permission(b"a"))),
    (
        "RoleGrantPermission",
        p.AuthRoleGrantPermissionRequest(name="r", perm=permission(b"b", b"c")),
    ),
    (
        "RoleGrantPermission",
        p.AuthRoleGrantPermissionRequest(name="r", perm=permission(b"a", b"b")),
    ),
    ("RoleGrantPermission", p.AuthRoleGrantPermissionRequest(name="r", perm=permission(b"x"))),
    (
        "RoleGrantPermission",
        p.AuthRoleGrantPermissionRequest(name="r", perm=permission(b"x", kind=READ)),
    ),
    (
        "RoleGrantPermission",
        p.AuthRoleGrantPermissionRequest(name="r", perm=permission(b"w", kind=WRITE)),
    ),
    (
        "RoleGrantPermission",
        p.AuthRoleGrantPermissionRequest(name="other", perm=permission(b"z", b"\0")),
    ),
    ("RoleGet", p.AuthRoleGetRequest(role="r")),
    ("RoleGet", p.AuthRoleGetRequest(role="none")),
    ("RoleList", p.AuthRoleListRequest()),
    ("UserGrantRole", p.AuthUserGrantRoleRequest(user="alice", role="none")),
    ("UserGrantRole", p.AuthUserGrantRoleRequest(user="nobody", role="r")),
    ("UserGrantRole", p.AuthUserGrantRoleRequest(user="alice", role="r")),
    ("UserRevokeRole", p.AuthUserRevokeRoleRequest(name="alice", role="other")),
    ("UserGet", p.AuthUserGetRequest(name="alice")),
    ("LeaseGrant", p.LeaseGrantRequest(ID=5, TTL=1000)),
    ("Put", p.PutRequest(key=b"q", lease=5)),
    ("Put", p.PutRequest(key=b"a", value=b"1")),
    ("AuthStatus", p.AuthStatusRequest()),
    ("AuthEnable", p.AuthEnableRequest()),
]

USERS = ["", "root", "alice", "bob"]


@pytest.fixture(scope="module")
def auth_enabled(logins: Logins) -> Logins:
    assert logins.login("root", "r") == ""
    assert logins.login("alice", "a") == ""
    assert logins.login("bob", "") == ""
    return logins


@pytest.mark.parametrize(
    ("user", "password", "text"),
    [
        ("root", "x", "etcdserver: authentication failed, invalid user ID or password"),
        ("alice", "", "etcdserver: authentication failed, invalid user ID or password"),
        ("nobody", "", "etcdserver: authentication failed, invalid user ID or password"),
        ("cert", "", "auth: authentication failed, password was given for no password user"),
    ],
)
def test_no_token(auth_enabled: Logins, user: str, password: str, text: str) -> None:
    assert auth_enabled.login(user, password) == text


def txn(*ops: p.RequestOp, compare: bytes = b"") -> p.TxnRequest:
    return p.TxnRequest(compare=[p.Compare(key=compare)] if compare else [], success=ops)


REQUESTS: list[tuple[str, Message]] = [
    ("Put", p.PutRequest(key=b"a")),
    ("Put", p.PutRequest(key=b"q")),
    ("Put", p.PutRequest(key=b"x")),
    ("Put", p.PutRequest(key=b"w")),
    ("Put", p.PutRequest(key=b"w", prev_kv=True)),
    ("Put", p.PutRequest(key=b"a", lease=5)),
    ("Range", p.RangeRequest(key=b"a")),
    ("Range", p.RangeRequest(key=b"a", serializable=True)),
    ("Range", p.RangeRequest(key=b"a", range_end=b"c")),
    ("Range", p.RangeRequest(key=b"a", range_end=b"d")),
    ("Range", p.RangeRequest(key=b"\0", range_end=b"\0")),
    ("Range", p.RangeRequest(key=b"x")),
    ("Range", p.RangeRequest(key=b"w")),
    ("DeleteRange", p.DeleteRangeRequest(key=b"a")),
    ("DeleteRange", p.DeleteRangeRequest(key=b"x")),
    ("DeleteRange", p.DeleteRangeRequest(key=b"w", prev_kv=True)),
    ("DeleteRange", p.DeleteRangeRequest(key=b"a", range_end=b"\0")),
    ("Txn", txn()),
    ("Txn", txn(compare=b"a")),
    ("Txn", txn(compare=b"q")),
    ("Txn", txn(p.RequestOp(request_put=p.PutRequest(key=b"a")))),
    ("Txn", txn(p.RequestOp(request_put=p.PutRequest(key=b"x")))),
    ("Txn", txn(p.RequestOp(request_range=p.RangeRequest(key=b"w")))),
    (
        "Txn",
        txn(p.RequestOp(request_delete_range=p.DeleteRangeRequest(key=b"w", prev_kv=True))),
    ),
    ("Compact", p.CompactionRequest(revision=1)),
    ("LeaseGrant", p.LeaseGrantRequest(ID=6, TTL=1000)),
    ("LeaseTimeToLive", p.LeaseTimeToLiveRequest(ID=99)),
    ("LeaseTimeToLive", p.LeaseTimeToLiveRequest(ID=99, keys=True)),
    ("LeaseRevoke", p.LeaseRevokeRequest(ID=5)),
    ("LeaseRevoke", p.LeaseRevokeRequest(ID=6)),
    ("LeaseLeases", p.LeaseLeasesRequest()),
    ("AuthStatus", p.AuthStatusRequest()),
    ("UserList", p.AuthUserListRequest()),
    ("UserGet", p.AuthUserGetRequest(name="alice")),
    ("UserGet", p.AuthUserGetRequest(name="root")),
    ("RoleList", p.AuthRoleListRequest()),
    ("RoleGet", p.AuthRoleGetRequest(role="r")),
    ("RoleGet", p.AuthRoleGetRequest(role="other")),
    ("UserAdd", p.AuthUserAddRequest(name="")),
    ("UserDelete", p.AuthUserDeleteRequest(name="root")),
    ("UserDelete", p.AuthUserDeleteRequest(name="nobody")),
    ("UserRevokeRole", p.AuthUserRevokeRoleRequest(name="root", role="root")),
    ("RoleDelete", p.AuthRoleDeleteRequest(role="root")),
    ("RoleDelete", p.AuthRoleDeleteRequest(role="none")),
    ("RoleRevokePermission", p.AuthRoleRevokePermissionRequest(role="r", key=b"none")),
    ("AuthEnable", p.AuthEnableRequest()),
    ("Alarm", p.AlarmRequest()),
    ("HashKV", p.HashKVRequest()),
    ("Defragment", p.DefragmentRequest()),
    ("MoveLeader", p.MoveLeaderRequest(targetID=1)),
    ("MemberAdd", p.MemberAddRequest(peerURLs=["http://localhost"])),
    ("MemberRemove", p.MemberRemoveRequest(ID=1)),
    ("MemberUpdate", p.MemberUpdateRequest(ID=1)),
    ("MemberPromote", p.MemberPromoteRequest(ID=1)),
]


@pytest.mark.parametrize("user", USERS, ids=lambda user: user or "nobody")
@pytest.mark.parametrize(
    ("path", "request_"), REQUESTS, ids=[f"{n}-{path}" for n, (path, _) in enumerate(REQUESTS)]
)
def test_same_response(auth_enabled: Logins, user: str, path: str, request_: Message) -> None:
    if not user and path in ("Compact", "LeaseGrant", "LeaseRevoke", "LeaseLeases", "MoveLeader"):
        # Upstream refuses these only in releases after 3.5.16.
        assert auth_enabled.both.ours.call(path, request_).text == "etcdserver: user name is empty"
    else:
        auth_enabled.compare(user, path, request_)


def test_nobody_raises_an_alarm_without_credentials(auth_enabled: Logins) -> None:
    request = p.AlarmRequest(action=p.AlarmRequest.ACTIVATE, alarm=p.NOSPACE)
    assert auth_enabled.both.ours.call("Alarm", request).text == "etcdserver: user name is empty"


@pytest.mark.parametrize(
    ("user", "key", "code"),
    [
        ("", b"a", grpc.StatusCode.INVALID_ARGUMENT),
        ("bob", b"a", grpc.StatusCode.PERMISSION_DENIED),
        ("alice", b"w", grpc.StatusCode.PERMISSION_DENIED),
        ("alice", b"a", grpc.StatusCode.OK),
    ],
)
def test_permissions_apply_in_nested_transactions(
    auth_enabled: Logins, user: str, key: bytes, code: grpc.StatusCode
) -> None:
    """Not differential: upstream, at least up to 3.5.16, skips these permission checks."""
    inner = txn(p.RequestOp(request_range=p.RangeRequest(key=key)))
    _, token = auth_enabled.tokens.get(user, NOBODY)
    request = txn(p.RequestOp(request_txn=inner))
    assert auth_enabled.both.ours.call("Txn", request, token).code is code


def test_bad_token(auth_enabled: Logins) -> None:
    for token in ("", "x", "x.1", "x.y", "a.b.c"):
        bad = (("token", token),)
        for path, request in (
            ("Range", p.RangeRequest(key=b"a")),
            ("Put", p.PutRequest(key=b"a")),
            ("HashKV", p.HashKVRequest()),
        ):
            auth_enabled.both.compare(path, request, bad)


def test_permission_changes(auth_enabled: Logins) -> None:
    """Tokens stay valid when permissions change, but not when the password changes."""
    alice = ("alice", "Range", p.RangeRequest(key=b"a"))
    assert auth_enabled.compare(*alice) == ""
    auth_enabled.compare(
        "root", "RoleRevokePermission",
        p.AuthRoleRevokePermissionRequest(role="r", key=b"a", range_end=b"b"),
    )  # fmt: skip
    assert auth_enabled.compare(*alice) == "etcdserver: permission denied"
    auth_enabled.compare(
        "root", "UserGrantRole", p.AuthUserGrantRoleRequest(user="alice", role="root")
    )
    assert auth_enabled.compare(*alice) == ""
    change = p.AuthUserChangePasswordRequest(name="alice", password="b")
    assert auth_enabled.compare("root", "UserChangePassword", change) == ""
    assert auth_enabled.compare(*alice) == "etcdserver: invalid auth token"
    assert auth_enabled.login("alice", "b") == ""
    assert auth_enabled.compare(*alice) == ""
    auth_enabled.compare("root", "UserDelete", p.AuthUserDeleteRequest(name="alice"))
    assert auth_enabled.compare(*alice) == "etcdserver: invalid auth token"


def test_auth_disabled(auth_enabled: Logins) -> None:
    assert auth_enabled.compare("root", "AuthDisable", p.AuthDisableRequest()) == ""
    assert auth_enabled.compare("", "Range", p.RangeRequest(key=b"q")) == ""
    auth_enabled.compare("", "AuthStatus", p.AuthStatusRequest())
    auth_enabled.compare("", "UserDelete", p.AuthUserDeleteRequest(name="root"))
