from __future__ import annotations

import base64
from collections.abc import Callable

import pytest

from services.etcd.api import auth_pb2, rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import ANONYMOUS, READ, READWRITE, WRITE, AuthInfo
from services.etcd.auth.store import AuthStore

HASH = base64.b64encode(b"hash").decode()


def add_user(store: AuthStore, name: str, hashed: str = HASH, no_password: bool = False) -> None:
    options = auth_pb2.UserAddOptions(no_password=no_password)
    store.add_user(rpc_pb2.AuthUserAddRequest(name=name, hashedPassword=hashed, options=options))


def grant(
    store: AuthStore,
    role: str,
    key: bytes,
    end: bytes = b"",
    kind: auth_pb2.Permission.Type.ValueType = READWRITE,
) -> None:
    perm = auth_pb2.Permission(permType=kind, key=key, range_end=end)
    store.grant_permission(rpc_pb2.AuthRoleGrantPermissionRequest(name=role, perm=perm))


@pytest.fixture()
def store() -> AuthStore:
    """A store with root, and with user `u` whose role `r` may read and write `[a, c)`."""
    store = AuthStore()
    add_user(store, "root")
    store.grant_role("root", "root")
    add_user(store, "u")
    store.add_role("r")
    grant(store, "r", b"a", b"c")
    store.grant_role("u", "r")
    return store


def refusal(action: Callable[[], object]) -> ErrorCode | None:
    try:
        action()
    except EtcdError as error:
        return error.error_code
    return None


def password_change(name: str, hashed: str) -> rpc_pb2.AuthUserChangePasswordRequest:
    return rpc_pb2.AuthUserChangePasswordRequest(name=name, hashedPassword=hashed)


REFUSED: list[tuple[str, Callable[[AuthStore], object], ErrorCode]] = [
    ("user without name", lambda s: add_user(s, ""), ErrorCode.USER_EMPTY),
    ("user twice", lambda s: add_user(s, "u"), ErrorCode.USER_EXISTS),
    ("invalid hash", lambda s: add_user(s, "v", "%"), ErrorCode.NO_PASSWORD_USER),
    ("delete unknown user", lambda s: s.delete_user("x"), ErrorCode.USER_NOT_FOUND),
    ("delete root", lambda s: s.delete_user("root"), ErrorCode.INVALID_AUTH_MGMT),
    (
        "password of unknown user",
        lambda s: s.change_password(password_change("x", HASH)),
        ErrorCode.USER_NOT_FOUND,
    ),
    ("grant unknown role", lambda s: s.grant_role("u", "x"), ErrorCode.ROLE_NOT_FOUND),
    ("grant to unknown user", lambda s: s.grant_role("x", "r"), ErrorCode.USER_NOT_FOUND),
    ("revoke from root", lambda s: s.revoke_role("root", "root"), ErrorCode.INVALID_AUTH_MGMT),
    (
        "revoke role that is not granted",
        lambda s: s.revoke_role("u", "x"),
        ErrorCode.ROLE_NOT_GRANTED,
    ),
    ("role without name", lambda s: s.add_role(""), ErrorCode.ROLE_EMPTY),
    ("role twice", lambda s: s.add_role("r"), ErrorCode.ROLE_EXISTS),
    ("delete unknown role", lambda s: s.delete_role("x"), ErrorCode.ROLE_NOT_FOUND),
    ("delete root role", lambda s: s.delete_role("root"), ErrorCode.INVALID_AUTH_MGMT),
    (
        "no permission",
        lambda s: s.grant_permission(rpc_pb2.AuthRoleGrantPermissionRequest(name="r")),
        ErrorCode.PERMISSION_NOT_GIVEN,
    ),
    ("permission without key", lambda s: grant(s, "r", b""), ErrorCode.INVALID_AUTH_MGMT),
    ("permission reversed", lambda s: grant(s, "r", b"b", b"a"), ErrorCode.INVALID_AUTH_MGMT),
    ("permission, unknown role", lambda s: grant(s, "x", b"a"), ErrorCode.ROLE_NOT_FOUND),
    (
        "revoke other permission",
        lambda s: s.revoke_permission("r", b"a", b"b"),
        ErrorCode.PERMISSION_NOT_GRANTED,
    ),
]


@pytest.mark.parametrize(
    ("action", "expected"), [c[1:] for c in REFUSED], ids=[c[0] for c in REFUSED]
)
def test_rejected_change_leaves_the_store_unchanged(
    store: AuthStore, action: Callable[[AuthStore], object], expected: ErrorCode
) -> None:
    store.enable()
    before = store.dump()
    assert refusal(lambda: action(store)) is expected
    assert store.dump() == before


def test_a_change_concerns_only_the_holders_of_its_role() -> None:
    auth, restricted = AuthStore(), []
    for name in ("ann", "bob"):
        auth.add_user(rpc_pb2.AuthUserAddRequest(name=name))
        auth.add_role(name)
        auth.grant_role(name, name)
    auth.on_restricted = restricted.extend
    of_ann, of_bob = (auth.keys((name,), READ) for name in ("ann", "bob"))
    auth.grant_permission(rpc_pb2.AuthRoleGrantPermissionRequest(name="ann", perm={"key": b"a"}))
    assert auth.keys(("ann",), READ).covers(b"a") and not of_ann.covers(b"a")
    assert auth.keys(("bob",), READ) is of_bob and restricted == []
    auth.revoke_permission("ann", b"a", b"")
    assert not auth.keys(("ann",), READ).covers(b"a") and restricted == ["ann"]


def test_enable_needs_root() -> None:
    store = AuthStore()
    assert refusal(store.enable) is ErrorCode.ROOT_USER_NOT_EXIST
    add_user(store, "root")
    assert refusal(store.enable) is ErrorCode.ROOT_ROLE_NOT_EXIST
    store.grant_role("root", "root")
    revision = store.revision
    store.enable()
    assert (store.enabled, store.revision) == (True, revision)
    store.disable()
    assert (store.enabled, store.revision) == (False, revision + 1)


@pytest.mark.parametrize(
    ("key", "end", "allowed"),
    [
        (b"a", b"", True),
        (b"b\xff", b"", True),
        (b"c", b"", False),
        (b"a", b"c", True),
        (b"a", b"c\0", False),
        (b"a", b"\0", False),
        (b"\0", b"\0", False),
    ],
)
def test_range_permission(store: AuthStore, key: bytes, end: bytes, allowed: bool) -> None:
    store.enable()
    info = AuthInfo("u", store.revision)
    expected = None if allowed else ErrorCode.PERMISSION_DENIED
    assert refusal(lambda: store.check_read(info, key, end)) is expected
    assert refusal(lambda: store.check_write(info, key, end)) is expected
    root = AuthInfo("root", store.revision)
    assert refusal(lambda: store.check_write(root, key, end)) is None


def test_read_and_write_permissions_are_separate(store: AuthStore) -> None:
    grant(store, "r", b"x", kind=READ)
    grant(store, "r", b"y", kind=WRITE)
    store.enable()
    info = AuthInfo("u", store.revision)
    assert refusal(lambda: store.check_read(info, b"x")) is None
    assert refusal(lambda: store.check_write(info, b"x")) is ErrorCode.PERMISSION_DENIED
    assert refusal(lambda: store.check_read(info, b"y")) is ErrorCode.PERMISSION_DENIED
    assert refusal(lambda: store.check_write(info, b"y")) is None


def test_revocation_takes_effect_immediately(store: AuthStore) -> None:
    store.enable()
    info = AuthInfo("u", store.revision)
    store.check_read(info, b"a")
    store.revoke_permission("r", b"a", b"c")
    assert refusal(lambda: store.check_read(info, b"a")) is ErrorCode.AUTH_OLD_REVISION
    fresh = AuthInfo("u", store.revision)
    assert refusal(lambda: store.check_read(fresh, b"a")) is ErrorCode.PERMISSION_DENIED


def test_grant_replaces_the_permission_type(store: AuthStore) -> None:
    grant(store, "r", b"a", b"c", kind=READ)
    assert [(p.key, p.range_end, p.kind) for p in store.get_role("r").permissions] == [
        (b"a", b"c", READ)
    ]


def test_deleted_role_is_revoked_from_users(store: AuthStore) -> None:
    store.delete_role("r")
    assert store.get_user("u").roles == ()


@pytest.mark.parametrize(
    ("info", "expected"),
    [
        (ANONYMOUS, ErrorCode.USER_EMPTY),
        (AuthInfo("x", 99), ErrorCode.USER_NOT_FOUND),
        (AuthInfo("u", 99), ErrorCode.PERMISSION_DENIED),
        (AuthInfo("root", 99), None),
    ],
    ids=["anonymous", "unknown", "user", "root"],
)
def test_admin(store: AuthStore, info: AuthInfo, expected: ErrorCode | None) -> None:
    assert refusal(lambda: store.check_admin(info)) is None
    store.enable()
    assert refusal(lambda: store.check_admin(info)) is expected
    assert store.is_admin(info) is (expected is None)


def test_anonymous_request_fails_with_user_empty(store: AuthStore) -> None:
    store.enable()
    assert refusal(lambda: store.check_read(ANONYMOUS, b"a")) is ErrorCode.USER_EMPTY


def test_tokens_are_invalidated_by_password_change_deletion_and_disable(store: AuthStore) -> None:
    invalidated: list[str | None] = []
    store.on_invalidate = invalidated.append
    store.enable()
    store.change_password(password_change("u", HASH))
    store.delete_user("u")
    store.disable()
    assert invalidated == ["u", "u", None]


def test_dump_and_load(store: AuthStore) -> None:
    add_user(store, "cert", no_password=True)
    store.enable()
    again = AuthStore.load(store.dump())
    assert again.dump() == store.dump()
    assert again.enabled and again.get_user("cert").no_password
    info = AuthInfo("u", again.revision)
    assert refusal(lambda: again.check_write(info, b"b")) is None
