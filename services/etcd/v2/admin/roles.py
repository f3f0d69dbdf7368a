"""/v2/auth/roles: v3's roles, with their permissions written as v2 patterns."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from services.etcd.api import rpc_pb2
from services.etcd.api.raw_text import decode_replacing, encode_raw
from services.etcd.auth.model import READ, READWRITE, ROOT, WRITE, Permission, Role
from services.etcd.auth.store import AuthStore
from services.etcd.v2.admin.access import Caller
from services.etcd.v2.admin.changes import AuthChanges, Step
from services.etcd.v2.admin.documents import Struct, shown
from services.etcd.v2.admin.errors import Refused, auth_error
from services.etcd.v2.admin.patterns import KeyRange, to_pattern, to_range

log = logging.getLogger("strake.etcd.v2")

Document = dict[str, Any]
_Grants = set[tuple[str, KeyRange]]
"""Pairs of "read" or "write" and a range of keys."""

_ACTIONS = {READ: ("read",), WRITE: ("write",), READWRITE: ("read", "write")}
_KINDS = {actions: kind for kind, actions in _ACTIONS.items()}

ALL_PATHS = Permission(READWRITE, *to_range(b"/*"))


@dataclass(frozen=True, slots=True)
class _Patterns:
    """The `permissions`, `grant` or `revoke` of a request."""

    lists: Mapping[str, list[str] | None]
    """The patterns for "read" and for "write", as they were sent."""

    @classmethod
    def parse(cls, permissions: Struct) -> _Patterns:
        kv = permissions.struct("kv")
        return cls({action: kv.strings(action) for action in _ACTIONS[READWRITE]})

    def __iter__(self) -> Iterator[tuple[str, str]]:
        return (
            (action, pattern)
            for action, patterns in self.lists.items()
            for pattern in patterns or ()
        )

    def __bool__(self) -> bool:
        return any(self.lists.values())

    def grants(self) -> Iterator[tuple[str, KeyRange]]:
        for action, pattern in self:
            if not pattern:
                raise auth_error(400, f"Cannot grant an empty {action} permission")
            yield action, to_range(pattern.encode())


class Roles:
    """The operations on roles. They raise Refused or EtcdError."""

    def __init__(self, changes: AuthChanges) -> None:
        self._changes = changes

    def list(self) -> Document:
        """Return all roles. The role root is built in."""
        auth = self._changes.auth
        names = sorted({ROOT, *(role.name for role in auth.roles)}, key=encode_raw)
        return {"roles": [role_document(find_role(auth, name)) for name in names]}

    def get(self, name: str) -> Document:
        """Return one role."""
        return role_document(find_role(self._changes.auth, name))

    async def put(self, caller: Caller, name: str, body: Struct) -> tuple[int, Document]:
        """Create a role, or grant and revoke permissions. Return the status and the role."""
        sent = {
            field: _Patterns.parse(body.struct(field))
            for field in ("permissions", "grant", "revoke")
        }
        if body.string("role") != name:
            raise Refused(400, "Role JSON name does not match the name in the URL")
        updating = sent["grant"] or sent["revoke"]
        if updating and sent["permissions"]:
            raise Refused(400, "Role JSON contains both permissions and grant/revoke")
        _protect_root(name)
        async with self._changes.begin(caller):
            if updating:
                await self._update(caller, name, sent["grant"], sent["revoke"])
                return 200, self.get(name)
            await self._create(caller, name, sent["permissions"])
        # The response repeats `permissions`, and each other field that the request has.
        echoed = (field for field in sent if field == "permissions" or body.has(field))
        return 201, {"role": name, **{field: {"kv": sent[field].lists} for field in echoed}}

    async def delete(self, caller: Caller, name: str) -> None:
        """Delete a role, which also takes it from its users."""
        _protect_root(name)
        async with self._changes.begin(caller):
            if self._changes.auth.role(name) is None:
                raise auth_error(404, f"Role {name} doesn't exist.")
            await self._changes.commit(caller, [Step(rpc_pb2.AuthRoleDeleteRequest(role=name))])
        log.info("deleted a role", extra={"fields": {"role-name": name}})

    async def _create(self, caller: Caller, name: str, patterns: _Patterns) -> None:
        if self._changes.auth.role(name) is not None:
            raise auth_error(409, f"Role {name} already exists.")
        permissions = _permissions(set(patterns.grants()))
        await self._changes.commit(caller, creation(Role(name, tuple(permissions.values()))))
        log.info("created a role", extra={"fields": {"role-name": name}})

    async def _update(self, caller: Caller, name: str, grant: _Patterns, revoke: _Patterns) -> None:
        old = _grants(find_role(self._changes.auth, name))
        new = set(old)
        for action, keys in grant.grants():
            if (action, keys) in new:
                raise auth_error(409, f"Granting duplicate {action} permission {_text(keys)}")
            new.add((action, keys))
        # Revocations are compared as text, so they can also name a range that has no pattern.
        revoked = set(revoke)
        new = {(action, keys) for action, keys in new if (action, _text(keys)) not in revoked}
        if new == old:
            raise auth_error(400, "Role not updated. Use grant/revoke to update the role.")
        before = _permissions(old)
        after = _permissions(new)
        changed_ranges = sorted({keys for _, keys in old ^ new})
        steps = [
            Step(_setting(name, keys, after), undo=_setting(name, keys, before))
            for keys in changed_ranges
        ]
        await self._changes.commit(caller, steps)
        log.info("updated a role", extra={"fields": {"role-name": name}})


def find_role(auth: AuthStore, name: str) -> Role:
    """Return a role as v2 sees it. Raises Refused."""
    role = Role(ROOT, (ALL_PATHS,)) if name == ROOT else auth.role(name)
    if role is None:
        raise auth_error(404, f"Role {name} does not exist.")
    return role


def role_document(role: Role) -> Document:
    """Return the JSON form of a role."""
    grants = _grants(role)
    kv = {
        wanted: sorted(_text(keys) for action, keys in grants if action == wanted)
        for wanted in _ACTIONS[READWRITE]
    }
    return {"role": shown(role.name), "permissions": {"kv": kv}}


def creation(role: Role) -> list[Step]:
    """Return the steps that create a role with its permissions."""
    name = role.name
    return [
        Step(rpc_pb2.AuthRoleAddRequest(name=name), rpc_pb2.AuthRoleDeleteRequest(role=name)),
        *(
            Step(rpc_pb2.AuthRoleGrantPermissionRequest(name=name, perm=permission.to_proto()))
            for permission in role.permissions
        ),
    ]


def _protect_root(name: str) -> None:
    if name == ROOT:
        raise auth_error(403, f"Cannot modify role {name}: is root role.")


def _text(keys: KeyRange) -> str:
    return decode_replacing(to_pattern(*keys))


def _grants(role: Role) -> _Grants:
    return {
        (action, (permission.key, permission.range_end))
        for permission in role.permissions
        for action in _ACTIONS.get(permission.kind, ())
    }


def _permissions(grants: _Grants) -> dict[KeyRange, Permission]:
    """Merge reading and writing, because a v3 role has one permission for each range."""
    permissions: dict[KeyRange, Permission] = {}
    for keys in sorted({granted for _, granted in grants}):
        actions = tuple(action for action in _ACTIONS[READWRITE] if (action, keys) in grants)
        permissions[keys] = Permission(_KINDS[actions], *keys)
    return permissions


def _setting(
    name: str, keys: KeyRange, permissions: Mapping[KeyRange, Permission]
) -> rpc_pb2.AuthRoleGrantPermissionRequest | rpc_pb2.AuthRoleRevokePermissionRequest:
    """Return the request that sets a range's permission as in `permissions`, or else revokes it."""
    if keys in permissions:
        return rpc_pb2.AuthRoleGrantPermissionRequest(name=name, perm=permissions[keys].to_proto())
    return rpc_pb2.AuthRoleRevokePermissionRequest(role=name, key=keys[0], range_end=keys[1])
