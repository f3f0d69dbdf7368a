"""The auth API, `/v2/auth`: users, roles, and the switch that enables authentication."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from services.etcd.v2.client import wire
from services.etcd.v2.client.failover import FailoverClient
from services.etcd.v2.client.transport import Request

Change = Literal["grant", "revoke"]


class Permissions(NamedTuple):
    """The key patterns that a role may read and write. A final `*` matches any suffix."""

    read: Sequence[str] = ()
    write: Sequence[str] = ()


class Auth:
    """Operations on users and roles. They raise ClientError."""

    def __init__(self, cluster: FailoverClient) -> None:
        self._cluster = cluster

    def set_enabled(self, enabled: bool) -> None:
        """Enable or disable authentication."""
        self._call(Request("PUT" if enabled else "DELETE", "/v2/auth/enable"))

    def users(self) -> list[str]:
        """Return the names of all users."""
        users = wire.items(self._call(Request("GET", "/v2/auth/users")), "users", dict)
        return [wire.field(user, "user", "") for user in users]

    def roles_of(self, user: str) -> list[str]:
        """Return the names of a user's roles."""
        document = self._call(Request("GET", _target("users", user)))
        # etcd 2.2 lists names, and later versions list whole roles.
        roles = wire.items(document, "roles", object)
        return [wire.field(r, "role", "") if isinstance(r, dict) else str(r) for r in roles]

    def set_password(self, user: str, password: str) -> None:
        """Set the password of a user. The user is created if it does not exist."""
        body = {"user": user, **({"password": password} if password else {}), "roles": None}
        self._call(wire.json_request("PUT", _target("users", user), body))

    def change_roles(self, user: str, change: Change, roles: Sequence[str]) -> None:
        """Grant roles to a user, or revoke them."""
        body = {"user": user, "roles": None, change: roles}
        self._call(wire.json_request("PUT", _target("users", user), body))

    def remove_user(self, user: str) -> None:
        """Delete a user."""
        self._call(Request("DELETE", _target("users", user)))

    def roles(self) -> list[str]:
        """Return the names of all roles."""
        response = self._cluster.send(Request("GET", "/v2/auth/roles"))
        wire.expect_status(response, 200)
        roles = wire.items(wire.decode(response), "roles", dict)
        return [wire.field(role, "role", "") for role in roles]

    def permissions_of(self, role: str) -> Permissions:
        """Return the permissions of a role."""
        return _permissions(self._call(Request("GET", _target("roles", role))))

    def add_role(self, role: str) -> None:
        """Create a role without permissions."""
        body = {"role": role, "permissions": _encode(Permissions())}
        self._call(wire.json_request("PUT", _target("roles", role), body))

    def change_permissions(self, role: str, change: Change, paths: Permissions) -> Permissions:
        """Grant permissions to a role, or revoke them. Return the role's new permissions."""
        body = {"role": role, "permissions": _encode(Permissions()), change: _encode(paths)}
        return _permissions(self._call(wire.json_request("PUT", _target("roles", role), body)))

    def remove_role(self, role: str) -> None:
        """Delete a role."""
        self._call(Request("DELETE", _target("roles", role)))

    def _call(self, request: Request) -> wire.Document:
        response = self._cluster.send(request)
        if response.status not in (200, 201):
            raise wire.rejection(response)
        return wire.decode(response) if response.body else {}


def _target(collection: str, name: str) -> str:
    """Return the path of a user or a role. `escape_path` adds the slash before the name."""
    return f"/v2/auth/{collection}{wire.escape_path(name).rstrip('/')}"


def _encode(permissions: Permissions) -> wire.Document:
    return {"kv": {"read": permissions.read or None, "write": permissions.write or None}}


def _permissions(role: wire.Document) -> Permissions:
    patterns: wire.Document = wire.field(wire.field(role, "permissions", {}), "kv", {})
    return Permissions(wire.items(patterns, "read", str), wire.items(patterns, "write", str))
