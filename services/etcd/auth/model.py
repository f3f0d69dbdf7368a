"""Immutable users, roles and permissions, and their protobuf conversions."""

from __future__ import annotations

from dataclasses import dataclass

from services.etcd.api import auth_pb2

ROOT = "root"
"""The name of the superuser, and of the role that has all permissions."""

GUEST = "guest"
"""The role of v2 requests without credentials, if authentication was enabled through v2."""

READ = auth_pb2.Permission.READ
WRITE = auth_pb2.Permission.WRITE
READWRITE = auth_pb2.Permission.READWRITE

OPEN_END = b"\0"
"""The `range_end` that selects all keys greater than or equal to `key`."""


@dataclass(frozen=True, slots=True)
class AuthInfo:
    """The authenticated user of a request, and the auth revision at authentication.

    The default value represents an unauthenticated client.
    """

    username: str = ""
    revision: int = 0


ANONYMOUS = AuthInfo()


@dataclass(frozen=True, slots=True)
class Permission:
    """A permission to read or write one key, or the range `[key, range_end)`."""

    kind: auth_pb2.Permission.Type.ValueType
    """READ, WRITE or READWRITE."""
    key: bytes
    range_end: bytes = b""

    @property
    def valid(self) -> bool:
        """Whether `key` and `range_end` select at least one key."""
        if not self.key:
            return False
        return self.range_end in (b"", OPEN_END) or self.key < self.range_end

    def to_proto(self) -> auth_pb2.Permission:
        """Convert to a protobuf message, for responses and snapshots."""
        return auth_pb2.Permission(permType=self.kind, key=self.key, range_end=self.range_end)

    @classmethod
    def from_proto(cls, message: auth_pb2.Permission) -> Permission:
        """Create a permission from its protobuf message."""
        return cls(message.permType, message.key, message.range_end)


@dataclass(frozen=True, slots=True)
class Role:
    """A named set of permissions, sorted by key."""

    name: str
    permissions: tuple[Permission, ...] = ()

    def to_proto(self) -> auth_pb2.Role:
        """Convert to a protobuf message, for responses and snapshots."""
        return auth_pb2.Role(
            name=self.name.encode(), keyPermission=[p.to_proto() for p in self.permissions]
        )

    @classmethod
    def from_proto(cls, message: auth_pb2.Role) -> Role:
        """Create a role from its protobuf message."""
        permissions = tuple(Permission.from_proto(p) for p in message.keyPermission)
        return cls(message.name.decode(), permissions)


@dataclass(frozen=True, slots=True)
class User:
    """A user account. `roles` is sorted."""

    name: str
    password: bytes = b""
    """The bcrypt hash. If it is empty, no password matches."""
    roles: tuple[str, ...] = ()
    no_password: bool = False
    """Whether the user can authenticate only with a client certificate."""

    @property
    def is_root(self) -> bool:
        """Whether the user has the root role."""
        return ROOT in self.roles

    def to_proto(self) -> auth_pb2.User:
        """Convert to a protobuf message, for responses and snapshots."""
        return auth_pb2.User(
            name=self.name.encode(),
            password=self.password,
            roles=self.roles,
            options=auth_pb2.UserAddOptions(no_password=self.no_password),
        )

    @classmethod
    def from_proto(cls, message: auth_pb2.User) -> User:
        """Create a user from its protobuf message."""
        return cls(
            message.name.decode(),
            message.password,
            tuple(message.roles),
            message.options.no_password,
        )
