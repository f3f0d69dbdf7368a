"""etcd's users and roles. Every change is idempotent, so several members may make it at once."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Iterable

from services.cluster.ca.permissions import Permission
from services.etcd.client.errors import ResponseError
from services.etcd.client.gateway import GatewayClient
from services.etcd.client.json_api import Json
from services.lib.machine.identity import MACHINE_PREFIX

ROOT = "root"
_NO_USER = "user name not found"
_NO_ROLE = "role name not found"


def key_range(permission: Permission) -> Json:
    """Return a permission's keys as the fields of a request."""
    key, end = (b64encode(bound).decode() for bound in (permission.key, permission.range_end))
    return {"key": key, "range_end": end}


class EtcdAuth:
    """etcd's Auth API, for a client with the role `root`. Every method may raise StoreError."""

    def __init__(self, etcd: GatewayClient) -> None:
        self._etcd = etcd

    async def ensure_root(self) -> None:
        await self.ensure_role(ROOT)
        await self.ensure_user(ROOT, (ROOT,))

    async def enable(self) -> None:
        """Enable authentication, which needs the user `root`."""
        if not (await self._call("status", {})).get("enabled"):
            await self._call("enable", {})

    async def ensure_user(self, name: str, roles: Iterable[str]) -> None:
        """Create a user without a password if it is missing, and add `roles` to it."""
        user = await self._call("user/get", {"name": name}, _NO_USER)
        if not user:
            request = {"name": name, "options": {"no_password": True}}
            await self._call("user/add", request, "already exists")
        for role in roles:
            if role not in user.get("roles", ()):
                await self._call("user/grant", {"user": name, "role": role})

    async def revoke_role(self, name: str, role: str) -> None:
        request = {"name": name, "role": role}
        await self._call("user/revoke", request, _NO_USER, "role is not granted")

    async def ensure_role(self, name: str, permissions: Iterable[Permission] = ()) -> None:
        """Create a role if it is missing, and add `permissions` to it.

        Nothing is taken away, because members with different releases share the roles.
        """
        present = await self.permissions(name)
        if present is None:
            await self._call("role/add", {"name": name}, "already exists")
        kinds = {(granted.key, granted.range_end): granted.kind for granted in present or ()}
        for permission in permissions:
            kind = kinds.get((permission.key, permission.range_end))
            if kind not in (permission.kind, "READWRITE"):
                # A grant replaces the one for the same keys. If the role has READ and now needs
                # WRITE, or the reverse, it gets READWRITE in order to keep both.
                widened = permission._replace(kind="READWRITE") if kind else permission
                await self.grant(name, widened)

    async def permissions(self, role: str) -> list[Permission] | None:
        """Return a role's permissions, or None if it does not exist."""
        response = await self._call("role/get", {"role": role}, _NO_ROLE)
        if not response:
            return None
        return [
            Permission(
                entry.get("permType", "READ"),
                b64decode(entry.get("key", "")),
                b64decode(entry.get("range_end", "")),
            )
            for entry in response.get("perm", ())
        ]

    async def grant(self, role: str, permission: Permission, *harmless: str) -> None:
        """Add a permission to a role, replacing one for the same keys.

        An error of etcd is ignored if its message contains one of the texts in `harmless`.
        """
        request = {"name": role, "perm": {"permType": permission.kind, **key_range(permission)}}
        await self._call("role/grant", request, *harmless)

    async def revoke(self, role: str, permission: Permission) -> None:
        request = {"role": role, **key_range(permission)}
        await self._call("role/revoke", request, _NO_ROLE, "permission is not granted")

    async def grant_key(self, machine_id: str, key: str) -> None:
        """Let a worker read and write one key, through the role that is named after the worker.

        For a member this does nothing: a member has the role `root`, and no role with its own name.
        """
        permission = Permission("READWRITE", key.encode())
        await self.grant(MACHINE_PREFIX + machine_id, permission, _NO_ROLE)

    async def revoke_key(self, machine_id: str, key: str) -> None:
        """Undo `grant_key`."""
        await self.revoke(MACHINE_PREFIX + machine_id, Permission("READWRITE", key.encode()))

    async def remove(self, name: str) -> None:
        """Delete a user, and the role of the same name."""
        await self._call("user/delete", {"name": name}, _NO_USER)
        await self._call("role/delete", {"role": name}, _NO_ROLE)

    async def _call(self, path: str, request: Json, *harmless: str) -> Json:
        """Return the response, or `{}` for an error whose message contains one of `harmless`."""
        try:
            return await self._etcd.call(f"auth/{path}", request)
        except ResponseError as error:
            if not any(text in error.message for text in harmless):
                raise
            return {}
