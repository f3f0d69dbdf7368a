"""Users, roles and permissions as values."""

from __future__ import annotations

from dataclasses import dataclass

from services.etcd.api import auth_pb2

ROOT = "root"
"""The name of the user, and of the role, that may do everything."""

READ = auth_pb2.Permission.READ
WRITE = auth_pb2.Permission.WRITE
READWRITE = auth_pb2.Permission.READWRITE

OPEN_END = b"\0"
"""As the end of a range: all keys from its beginning on."""


@dataclass(frozen=True, slots=True)
class AuthInfo:
    """Who asks, and the auth revision at which that was established.

    The default is somebody who has not said who he is.
    """

    username: str = ""
    revision: int = 0


NOBODY = AuthInfo()


@dataclass(frozen=True, slots=True)
class Permission:
    """To read or write a key, or `[key, range_end)`."""

    kind: auth_pb2.Permission.Type.ValueType
    """READ, WRITE or READWRITE."""
    key: bytes
    range_end: bytes = b""

    @property
    def valid(self) -> bool:
        """Whether key and end describe keys at all."""
        if not self.key:
            return False
        return self.range_end in (b"", OPEN_END) or self.key < self.range_end

    def to_proto(self) -> auth_pb2.Permission:
        """Its protobuf form, for answers and snapshots."""
        return auth_pb2.Permission(permType=self.kind, key=self.key, range_end=self.range_end)

    @classmethod
    def from_proto(cls, message: auth_pb2.Permission) -> Permission:
        """The reverse of `to_proto`."""
        return cls(message.permType, message.key, message.range_end)


@dataclass(frozen=True, slots=True)
class Role:
    """A name for permissions, which are sorted by key."""

    name: str
    permissions: tuple[Permission, ...] = ()

    def to_proto(self) -> auth_pb2.Role:
        """Its protobuf form, for answers and snapshots."""
        return auth_pb2.Role(
            name=self.name.encode(), keyPermission=[p.to_proto() for p in self.permissions]
        )

    @classmethod
    def from_proto(cls, message: auth_pb2.Role) -> Role:
        """The reverse of `to_proto`."""
        permissions = tuple(Permission.from_proto(p) for p in message.keyPermission)
        return cls(message.name.decode(), permissions)


@dataclass(frozen=True, slots=True)
class User:
    """Somebody with roles, which are sorted."""

    name: str
    password: bytes = b""
    """bcrypt hash; empty when no password fits."""
    roles: tuple[str, ...] = ()
    no_password: bool = False
    """May only be known by a client certificate."""

    @property
    def is_root(self) -> bool:
        """Whether the user may do everything."""
        return ROOT in self.roles

    def to_proto(self) -> auth_pb2.User:
        """Its protobuf form, for answers and snapshots."""
        return auth_pb2.User(
            name=self.name.encode(),
            password=self.password,
            roles=self.roles,
            options=auth_pb2.UserAddOptions(no_password=self.no_password),
        )

    @classmethod
    def from_proto(cls, message: auth_pb2.User) -> User:
        """The reverse of `to_proto`."""
        return cls(
            message.name.decode(),
            message.password,
            tuple(message.roles),
            message.options.no_password,
        )
