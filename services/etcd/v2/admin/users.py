"""/v2/auth/users: v3's users."""

from __future__ import annotations

import asyncio
import base64
import logging
from collections.abc import Sequence

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import EtcdError
from services.etcd.auth.model import ROOT, User
from services.etcd.auth.passwords import hash_password
from services.etcd.v2.admin.access import Caller
from services.etcd.v2.admin.changes import AuthChanges, Step
from services.etcd.v2.admin.documents import Struct, shown
from services.etcd.v2.admin.errors import Refused, auth_error
from services.etcd.v2.admin.roles import Document, find_role, role_document

log = logging.getLogger("strake.etcd.v2")


class Users:
    """The operations on users. They raise Refused or EtcdError."""

    def __init__(self, changes: AuthChanges) -> None:
        self._changes = changes

    def list(self) -> Document:
        """Return all users with their roles. As upstream, an empty list is null."""
        return {"users": [self.get(user.name) for user in self._changes.auth.users] or None}

    def get(self, name: str) -> Document:
        """Return one user with its roles."""
        auth = self._changes.auth
        roles = [role_document(find_role(auth, role)) for role in self._find(name).roles]
        document: Document = {"user": shown(name)}
        if roles:
            document["roles"] = roles
        return document

    async def put(self, caller: Caller, name: str, body: Struct) -> tuple[int, Document]:
        """Create or update a user. Return the status, and the user with its roles' names."""
        password = body.string("password")
        roles = body.strings("roles")
        grant = body.strings("grant") or []
        revoke = body.strings("revoke") or []
        if body.string("user") != name:
            raise Refused(400, "User JSON name does not match the name in the URL")
        if roles and (grant or revoke):
            raise Refused(400, "User JSON contains both roles and grant/revoke")
        hashed = await self._hash(password) if password else ""
        async with self._changes.begin(caller):
            exists = self._changes.auth.user(name) is not None
            # A body with `roles` always creates a user. One with only a password updates the user
            # if it exists, and otherwise creates it.
            is_update = bool(grant or revoke) or (exists and not roles)
            if is_update:
                await self._update(caller, self._find(name), hashed, grant, revoke)
                return 200, {"user": name, "roles": self._find(name).roles}
            # Upstream reports 200 for a user that is created with roles.
            status = 200 if roles else 201
            if name == ROOT and ROOT not in (roles or ()):
                roles = [*(roles or ()), ROOT]
            await self._create(caller, name, hashed, roles or ())
            return status, {"user": name, "roles": roles}

    async def delete(self, caller: Caller, name: str) -> None:
        """Delete a user."""
        async with self._changes.begin(caller):
            auth = self._changes.auth
            if auth.enabled and name == ROOT:
                raise auth_error(403, "Cannot delete root user while auth is enabled.")
            if auth.user(name) is None:
                raise auth_error(404, f"User {name} does not exist")
            await self._changes.commit(caller, [Step(rpc_pb2.AuthUserDeleteRequest(name=name))])
        log.info("deleted a user", extra={"fields": {"user-name": name}})

    async def _create(self, caller: Caller, name: str, hashed: str, roles: Sequence[str]) -> None:
        auth = self._changes.auth
        if not hashed:
            raise auth_error(400, f"Cannot create user {name} with an empty password")
        if auth.user(name) is not None:
            raise auth_error(409, f"User {name} already exists.")
        # `find_role` below refuses a role that does not exist, before any step is proposed.
        add = rpc_pb2.AuthUserAddRequest(name=name, hashedPassword=hashed)
        steps = [
            Step(add, rpc_pb2.AuthUserDeleteRequest(name=name)),
            *(granting(name, find_role(auth, role).name) for role in roles),
        ]
        await self._changes.commit(caller, steps)
        log.info("created a user", extra={"fields": {"user-name": name}})

    async def _update(
        self, caller: Caller, user: User, hashed: str, grant: Sequence[str], revoke: Sequence[str]
    ) -> None:
        auth = self._changes.auth
        name = user.name
        old = set(user.roles)
        new = _merged_roles(user, grant, revoke)
        if new == old and not hashed:
            raise auth_error(400, "User not updated. Use grant/revoke/password to update the user.")
        if name == ROOT:
            # Upstream accepts the revocation without effect, and python-etcd relies on that.
            new.add(ROOT)
        steps = [granting(name, find_role(auth, role).name) for role in sorted(new - old)]
        if hashed:
            steps.append(_password_change(user, hashed))
        # The role root goes last, because callers may be giving up their own.
        steps += (
            _revoking(name, role) for role in sorted(old - new, key=lambda role: role == ROOT)
        )
        await self._changes.commit(caller, steps)
        log.info("updated a user", extra={"fields": {"user-name": name}})

    def _find(self, name: str) -> User:
        user = self._changes.auth.user(name)
        if user is None:
            raise auth_error(404, f"User {name} does not exist.")
        return user

    async def _hash(self, password: str) -> str:
        try:
            return await asyncio.to_thread(hash_password, password, self._changes.bcrypt_cost)
        except EtcdError as error:
            raise auth_error(400, error.message) from None


def granting(name: str, role: str) -> Step:
    """Return the step that gives a role to a user."""
    return Step(
        rpc_pb2.AuthUserGrantRoleRequest(user=name, role=role),
        rpc_pb2.AuthUserRevokeRoleRequest(name=name, role=role),
    )


def _revoking(name: str, role: str) -> Step:
    return Step(
        rpc_pb2.AuthUserRevokeRoleRequest(name=name, role=role),
        rpc_pb2.AuthUserGrantRoleRequest(user=name, role=role),
    )


def _password_change(user: User, hashed: str) -> Step:
    if user.no_password:
        raise auth_error(
            400, f"User {user.name} was created without a password and cannot get one."
        )
    # The store has the bcrypt hash itself, and a request has it in base64.
    previous = base64.b64encode(user.password).decode()
    return Step(
        rpc_pb2.AuthUserChangePasswordRequest(name=user.name, hashedPassword=hashed),
        rpc_pb2.AuthUserChangePasswordRequest(name=user.name, hashedPassword=previous),
    )


def _merged_roles(user: User, grant: Sequence[str], revoke: Sequence[str]) -> set[str]:
    roles = set(user.roles)
    for role in grant:
        if role in roles:
            raise auth_error(409, f"Granting duplicate role {role} for user {user.name}")
        roles.add(role)
    for role in revoke:
        if role not in roles:
            raise auth_error(409, f"Revoking ungranted role {role} for user {user.name}")
        roles.remove(role)
    return roles
