"""The replicated auth store: users, roles, and whether authentication is enabled.

The store is deterministic, so the same entries produce the same state on every member. Each change
increments `revision`. A request that was authorized at an older revision is rejected when it is
applied, so revoking a permission takes effect immediately.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Collection
from dataclasses import replace

from services.etcd.api import rpc_pb2, snapshot_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import READ, READWRITE, ROOT, WRITE, AuthInfo, Permission, Role, User
from services.etcd.auth.ranges import KeySet, interval


class AuthStore:
    """Users, roles and permission checks. Mutating methods raise EtcdError for invalid changes."""

    def __init__(self) -> None:
        self.enabled = False
        self.v2_guests = False
        """Whether v2 requests without credentials have the role `guest`.

        Applying an entry never depends on this, because older members do not know it.
        """
        self.revision = 1
        self._users: dict[str, User] = {}
        self._roles: dict[str, Role] = {}
        self._key_set_cache: dict[tuple[tuple[str, ...], int], KeySet] = {}
        self.on_invalidate: Callable[[str | None], None] = lambda user: None
        """Called with the user whose tokens must be invalidated, or with None for all users."""
        self.on_restricted: Callable[[Collection[str] | None], None] = lambda users: None
        """Called with the users who may just have lost rights, or with None for all clients."""

    # --- enabling and disabling

    def enable(self, v2_guests: bool = False) -> None:
        """Enable authentication. The root user must exist and have the root role.

        Enabling it again can end the access of v2 guests, but never begins it.
        """
        if self.enabled:
            self.v2_guests = self.v2_guests and v2_guests
            return
        root = self._users.get(ROOT)
        if root is None:
            raise EtcdError(ErrorCode.ROOT_USER_NOT_EXIST)
        if not root.is_root:
            raise EtcdError(ErrorCode.ROOT_ROLE_NOT_EXIST)
        self.enabled = True
        self.v2_guests = v2_guests
        self.on_restricted(None)

    def disable(self) -> None:
        """Disable authentication and invalidate all tokens."""
        if self.enabled:
            self.enabled = False
            self.v2_guests = False
            self._changed()
            self.on_invalidate(None)
            self.on_restricted(None)

    # --- users

    def user(self, name: str) -> User | None:
        """Return the named user, or None."""
        return self._users.get(name)

    @property
    def users(self) -> tuple[User, ...]:
        """All users, sorted by name."""
        return tuple(self._users[name] for name in sorted(self._users, key=str.encode))

    def add_user(self, request: rpc_pb2.AuthUserAddRequest) -> None:
        """Add a user. The request contains the password hash."""
        if not request.name:
            raise EtcdError(ErrorCode.USER_EMPTY)
        if request.name in self._users:
            raise EtcdError(ErrorCode.USER_EXISTS)
        no_password = request.options.no_password
        password = b"" if no_password else _decode_hash(request.hashedPassword)
        self._users[request.name] = User(request.name, password, (), no_password)
        self._changed()

    def delete_user(self, name: str) -> None:
        """Delete a user and invalidate the user's tokens."""
        if self.enabled and name == ROOT:
            raise EtcdError(ErrorCode.INVALID_AUTH_MGMT)
        self.get_user(name)  # Raises if the user does not exist.
        del self._users[name]
        self._changed()
        self.on_invalidate(name)
        self.on_restricted((name,))

    def change_password(self, request: rpc_pb2.AuthUserChangePasswordRequest) -> None:
        """Change a user's password and invalidate the user's tokens."""
        user = self.get_user(request.name)
        password = b"" if user.no_password else _decode_hash(request.hashedPassword)
        self._users[user.name] = replace(user, password=password)
        self._changed()
        self.on_invalidate(user.name)

    def grant_role(self, name: str, role: str) -> None:
        """Grant a role to a user. Do nothing if the user already has the role."""
        user = self.get_user(name)
        if role != ROOT and role not in self._roles:
            raise EtcdError(ErrorCode.ROLE_NOT_FOUND)
        if role not in user.roles:
            roles = tuple(sorted((*user.roles, role), key=str.encode))
            self._users[name] = replace(user, roles=roles)
            self._changed()

    def revoke_role(self, name: str, role: str) -> None:
        """Revoke a role from a user."""
        if self.enabled and name == ROOT and role == ROOT:
            raise EtcdError(ErrorCode.INVALID_AUTH_MGMT)
        user = self.get_user(name)
        if role not in user.roles:
            raise EtcdError(ErrorCode.ROLE_NOT_GRANTED)
        self._users[name] = replace(user, roles=tuple(r for r in user.roles if r != role))
        self._changed()
        self.on_restricted((name,))

    def get_user(self, name: str) -> User:
        """Return the named user, or raise EtcdError with USER_NOT_FOUND."""
        user = self._users.get(name)
        if user is None:
            raise EtcdError(ErrorCode.USER_NOT_FOUND)
        return user

    # --- roles

    def role(self, name: str) -> Role | None:
        """Return the named role, or None."""
        return self._roles.get(name)

    @property
    def roles(self) -> tuple[Role, ...]:
        """All roles, sorted by name."""
        return tuple(self._roles[name] for name in sorted(self._roles, key=str.encode))

    def add_role(self, name: str) -> None:
        """Add a role without permissions."""
        if not name:
            raise EtcdError(ErrorCode.ROLE_EMPTY)
        if name in self._roles:
            raise EtcdError(ErrorCode.ROLE_EXISTS)
        self._roles[name] = Role(name)
        self._role_changed(name, ())

    def delete_role(self, name: str) -> None:
        """Delete a role and revoke it from all users."""
        if self.enabled and name == ROOT:
            raise EtcdError(ErrorCode.INVALID_AUTH_MGMT)
        self.get_role(name)  # Raises if the role does not exist.
        del self._roles[name]
        holders = self._holders(name)
        for user in map(self.get_user, holders):
            roles = tuple(role for role in user.roles if role != name)
            self._users[user.name] = replace(user, roles=roles)
        self._role_changed(name, holders)

    def get_role(self, name: str) -> Role:
        """Return the named role, or raise EtcdError with ROLE_NOT_FOUND."""
        role = self._roles.get(name)
        if role is None:
            raise EtcdError(ErrorCode.ROLE_NOT_FOUND)
        return role

    def grant_permission(self, request: rpc_pb2.AuthRoleGrantPermissionRequest) -> None:
        """Grant a permission to a role, replacing any permission for the same range."""
        if not request.HasField("perm"):
            raise EtcdError(ErrorCode.PERMISSION_NOT_GIVEN)
        permission = Permission.from_proto(request.perm)
        if not permission.valid:
            raise EtcdError(ErrorCode.INVALID_AUTH_MGMT)
        role = self.get_role(request.name)
        by_range = {(p.key, p.range_end): p for p in role.permissions}
        previous = by_range.get((permission.key, permission.range_end))
        # Replacing a permission can take rights away, as when READWRITE becomes READ.
        replaces = previous is not None and previous != permission
        by_range[permission.key, permission.range_end] = permission
        permissions = tuple(sorted(by_range.values(), key=lambda p: p.key))
        self._roles[role.name] = replace(role, permissions=permissions)
        self._role_changed(role.name, self._holders(role.name) if replaces else ())

    def revoke_permission(self, name: str, key: bytes, range_end: bytes) -> None:
        """Revoke the permission with exactly this key and range end from a role."""
        role = self.get_role(name)
        remaining = tuple(p for p in role.permissions if (p.key, p.range_end) != (key, range_end))
        if len(remaining) == len(role.permissions):
            raise EtcdError(ErrorCode.PERMISSION_NOT_GRANTED)
        self._roles[name] = replace(role, permissions=remaining)
        self._role_changed(name, self._holders(name))

    def _holders(self, role: str) -> list[str]:
        return [user.name for user in self._users.values() if role in user.roles]

    def _role_changed(self, role: str, restricted: Collection[str]) -> None:
        """Record a change of a role, by which the users in `restricted` may have lost rights."""
        self._changed()
        outdated = [(roles, kind) for roles, kind in self._key_set_cache if role in roles]
        for cache_key in outdated:
            del self._key_set_cache[cache_key]
        self.on_restricted(restricted)

    def _changed(self) -> None:
        self.revision += 1

    # --- permission checks; they raise EtcdError to deny access

    def user_for_login(self, name: str) -> User:
        """Return the user for a password login. Authentication must be enabled."""
        if not self.enabled:
            raise EtcdError(ErrorCode.AUTH_NOT_ENABLED)
        user = self._users.get(name)
        if user is None:
            raise EtcdError(ErrorCode.AUTH_FAILED)
        return user

    def check_admin(self, info: AuthInfo) -> None:
        """Require the root role if authentication is enabled."""
        if not self.enabled:
            return
        if not info.username:
            raise EtcdError(ErrorCode.USER_EMPTY)
        user = self._users.get(info.username)
        if user is None:
            raise EtcdError(ErrorCode.USER_NOT_FOUND)
        if not user.is_root:
            raise EtcdError(ErrorCode.PERMISSION_DENIED)

    def is_admin(self, info: AuthInfo) -> bool:
        """Return whether `check_admin` would succeed."""
        try:
            self.check_admin(info)
        except EtcdError:
            return False
        return True

    def check_read(self, info: AuthInfo, key: bytes, range_end: bytes = b"") -> None:
        """Require read permission for the key or range."""
        if self.enabled:
            self._check(info, READ, key, range_end)

    def check_write(self, info: AuthInfo, key: bytes, range_end: bytes = b"") -> None:
        """Require write permission for the key or range. Deleting counts as writing."""
        if self.enabled:
            self._check(info, WRITE, key, range_end)

    def _check(self, info: AuthInfo, kind: int, key: bytes, range_end: bytes) -> None:
        if not info.revision:  # The client is not authenticated.
            raise EtcdError(ErrorCode.USER_EMPTY)
        if info.revision < self.revision:
            raise EtcdError(ErrorCode.AUTH_OLD_REVISION)
        user = self._users.get(info.username)
        if user is None:
            raise EtcdError(ErrorCode.PERMISSION_DENIED)
        if not user.is_root and not self.keys(user.roles, kind).covers(key, range_end):
            raise EtcdError(ErrorCode.PERMISSION_DENIED)

    def keys(self, roles: tuple[str, ...], kind: int) -> KeySet:
        """Return the keys that the roles may read or write, cached until one of them changes."""
        cached = self._key_set_cache.get((roles, kind))
        if cached is None:
            granted = (
                permission
                for name in roles
                if name in self._roles
                for permission in self._roles[name].permissions
            )
            cached = KeySet(
                interval(p.key, p.range_end) for p in granted if p.kind in (kind, READWRITE)
            )
            self._key_set_cache[roles, kind] = cached
        return cached

    # --- snapshots

    def dump(self) -> snapshot_pb2.AuthState:
        """Return the complete state, for a snapshot."""
        return snapshot_pb2.AuthState(
            enabled=self.enabled,
            v2_guests=self.v2_guests,
            revision=self.revision,
            users=[user.to_proto() for user in self.users],
            roles=[role.to_proto() for role in self.roles],
        )

    @classmethod
    def load(cls, state: snapshot_pb2.AuthState) -> AuthStore:
        """Create a store from the output of `dump`."""
        store = cls()
        store.enabled = state.enabled
        store.v2_guests = state.v2_guests
        store.revision = state.revision
        for user in map(User.from_proto, state.users):
            store._users[user.name] = user
        for role in map(Role.from_proto, state.roles):
            store._roles[role.name] = role
        return store


def _decode_hash(text: str) -> bytes:
    """Decode a password hash from base64. Invalid text gets the same error as in upstream etcd."""
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error:
        raise EtcdError(ErrorCode.NO_PASSWORD_USER) from None
