"""Imports v2's users and roles as v3's. Authentication is never enabled or disabled.

Upstream's store has its keys below `/1`, and its accounts as JSON below `/2`. A v2 role grants
access by path patterns, as in `{"read": ["/app/*"], "write": ["/app/lock"]}`. Each pattern becomes
a v3 key range. The role `root` is not copied, because in v3 its name alone allows everything.
"""

from __future__ import annotations

import base64
import json
import secrets
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from services.etcd.api import rpc_pb2
from services.etcd.auth.ranges import KeySet, interval
from services.etcd.client import Client, methods
from services.etcd.client.results import Permission, PermissionType
from services.etcd.v2.admin.patterns import KeyRange, to_pattern, to_range
from services.etcd.v2.migrate.documents import MALFORMED
from services.etcd.v2.migrate.errors import MigrationError
from services.etcd.v2.migrate.tree import Tree, split
from services.etcd.v2.store import layout

_ROOT = "root"
_GUEST = "guest"
_UNFINISHED = layout.PREFIX + b"importing/"
"""Marks a user or role while it is being created, which takes several requests.

The next import completes a marked account instead of taking it for the cluster's own.
"""


@dataclass(frozen=True, slots=True)
class User:
    """A user's bcrypt hash, which is empty without a password, and roles."""

    password: str
    roles: frozenset[str]


@dataclass(slots=True)
class Accounts:
    """Users and roles by name, and warnings about what is left out."""

    users: dict[str, User] = field(default_factory=dict)
    roles: dict[str, frozenset[Permission]] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    different: list[str] = field(default_factory=list)
    """Those of `roles` that the cluster has with other permissions."""


def accounts_of(tree: Tree) -> Accounts:
    """Return the users and roles of a store. Raises MigrationError."""
    accounts = Accounts()
    try:
        for node in tree.children(b"2", b"roles").values():
            role = json.loads(node.value)
            accounts.roles[role["role"]] = _permissions(role["permissions"]["kv"])
            if role["role"] != _ROOT:
                accounts.warnings += _narrowed(tree, role["role"], role["permissions"]["kv"])
        accounts.roles.pop(_ROOT, None)
        if was_enabled(tree):
            # `auth enable` would create a missing guest with access to all keys.
            accounts.roles.setdefault(_GUEST, frozenset())
        for node in tree.children(b"2", b"users").values():
            user = json.loads(node.value)
            name = user["user"]
            roles = set(user.get("roles") or ())
            if unknown := roles - {*accounts.roles, _ROOT}:
                text = ", ".join(sorted(unknown))
                accounts.warnings.append(f"user {name} loses roles that do not exist: {text}")
            roles -= unknown
            if name == _ROOT:
                roles.add(_ROOT)
            accounts.users[name] = User(user.get("password", ""), frozenset(roles))
    except MALFORMED as error:
        message = f"a user or role of the source is malformed: {error!r}"
        raise MigrationError(message, "leave out users and roles with --keys-only") from None
    return accounts


def was_enabled(tree: Tree) -> bool:
    """Return whether the store had authentication enabled."""
    node = tree.find((b"2", b"enabled"))
    return node is not None and node.value == b"true"


def _narrowed(tree: Tree, role: str, patterns: dict[str, list[str] | None]) -> Iterator[str]:
    """Warn about each pattern that allows less here than in the source."""
    for access in ("read", "write"):
        for pattern in filter(None, patterns.get(access) or ()):
            if reason := _why_narrowed(tree, role, patterns, access, pattern):
                yield f"role {role} will allow less with the {access} pattern {pattern}{reason}"


def _why_narrowed(
    tree: Tree, role: str, patterns: dict[str, list[str] | None], access: str, pattern: str
) -> str:
    """Return the end of the warning about one of a role's patterns, or "" if it needs none."""
    node = tree.find((b"1", *split(pattern.encode())))
    is_directory = node is not None and node.children is not None
    if "*" in pattern[:-1]:
        return ", because only a final * is special"
    if not pattern.endswith("*") and is_directory:
        children = f"{pattern.rstrip('/')}/*"
        if _includes(patterns.get(access) or [], children):
            return ""
        lost_ability = "list" if access == "read" else "add in-order keys to"
        return (
            f", which is a directory: to {lost_ability} it, run "
            f"etcdctl role grant {role} --path '{children}' --{access}"
        )
    readable = [other for other in patterns.get("read") or () if other]
    if access == "write" and not _includes(readable, pattern):
        return ": prevValue and prevIndex need read permission too"
    return ""


def _includes(patterns: list[str], wanted: str) -> bool:
    return any(p == wanted or (p.endswith("*") and wanted.startswith(p[:-1])) for p in patterns)


async def anonymous_access(etcd: Client) -> bool:
    """Return whether the cluster has a role `guest` with any permission."""
    return _GUEST in await etcd.auth.roles() and bool(await etcd.auth.permissions(_GUEST))


def _permissions(patterns: dict[str, list[str] | None]) -> frozenset[Permission]:
    types: dict[KeyRange, PermissionType] = {}
    for access, kind in (("read", PermissionType.READ), ("write", PermissionType.WRITE)):
        for keys in {to_range(p.encode()) for p in patterns.get(access) or () if p}:
            types[keys] = PermissionType.READWRITE if keys in types else kind
    return frozenset(Permission(kind, *keys) for keys, kind in types.items())


async def compare(etcd: Client, wanted: Accounts) -> Accounts:
    """Return the accounts that are still to be written."""
    todo = Accounts(warnings=list(wanted.warnings))
    if not (wanted.users or wanted.roles):
        return todo
    unfinished = {pair.key for pair in (await etcd.kv.get(_UNFINISHED, prefix=True)).kvs}
    users = await etcd.auth.users()
    roles = await etcd.auth.roles()
    for name, permissions in wanted.roles.items():
        if name not in roles and name == _GUEST and await etcd.auth.enabled():
            if permissions:
                todo.warnings.append("role guest is left out: it could let anonymous clients in")
        elif name not in roles or _marker("role", name) in unfinished:
            todo.roles[name] = permissions
        elif set(await etcd.auth.permissions(name)) != permissions:
            todo.roles[name] = permissions
            todo.different.append(name)
    for name, user in wanted.users.items():
        if name not in users or _marker("user", name) in unfinished:
            available_roles = {*roles, *todo.roles, _ROOT}
            todo.users[name] = User(user.password, user.roles & available_roles)
        else:
            todo.warnings.append(f"user {name} exists, and keeps its password and roles")
    todo.warnings += await _changed_rights(etcd, todo, roles)
    return todo


async def _changed_rights(etcd: Client, todo: Accounts, roles: Collection[str]) -> list[str]:
    """Say what writing `todo` changes for anonymous clients, new users and holders of `roles`.

    `roles` are the names of the roles that the cluster already has.
    """
    is_enabled = await etcd.auth.enabled()
    when = "" if is_enabled else " once authentication is enabled"
    changes = []
    for name, after in todo.roles.items():
        if name == _GUEST:
            who = "anonymous clients, which have the role guest,"
        elif name in roles:
            who = f"the users with the role {name}"
        else:
            continue
        before = await etcd.auth.permissions(name) if name in roles else ()
        if gained := _beyond(after, before):
            changes.append(f"the import lets {who} {gained}{when}")
        if lost := _beyond(before, after):
            changes.append(f"the import no longer lets {who} {lost}{when}")
    if is_enabled:
        for name, user in todo.users.items():
            changes.append(f"the import adds the user {name}{await _rights(etcd, todo, user)}")
    return changes


async def _rights(etcd: Client, todo: Accounts, user: User) -> str:
    """Describe a new user's rights, as the end of a sentence."""
    if _ROOT in user.roles:
        return " with the role root"
    permissions: set[Permission] = set()
    for role in user.roles:
        permissions.update(
            todo.roles[role] if role in todo.roles else await etcd.auth.permissions(role)
        )
    if not permissions:
        return ", who can log in"
    return f", who can {_beyond(permissions, ())}, including the keys of v3 clients"


def _beyond(permissions: Collection[Permission], others: Collection[Permission]) -> str:
    """Describe what `permissions` allow and `others` do not, as in `read /a* and write /b`."""
    parts = []
    # A permission allows reading unless its type is WRITE, and writing unless its type is READ.
    for access, opposite in (("read", PermissionType.WRITE), ("write", PermissionType.READ)):
        allowed = KeySet(interval(p.key, p.range_end) for p in others if p.type != opposite)
        patterns = sorted(
            to_pattern(p.key, p.range_end).decode(errors="backslashreplace")
            for p in permissions
            if p.type != opposite and not allowed.covers(p.key, p.range_end)
        )
        if patterns:
            parts.append(f"{access} {', '.join(patterns)}")
    return " and ".join(parts)


async def write(etcd: Client, todo: Accounts) -> None:
    """Create the accounts, and read each one back. Raises MigrationError or EtcdError."""
    if not (todo.users or todo.roles):
        return
    users = await etcd.auth.users()
    roles = await etcd.auth.roles()
    for name, permissions in todo.roles.items():
        await _write_role(etcd, name, permissions, exists=name in roles)
    for name, user in todo.users.items():
        await _write_user(etcd, name, user, exists=name in users)


async def _write_role(
    etcd: Client, name: str, permissions: frozenset[Permission], *, exists: bool
) -> None:
    await etcd.kv.put(_marker("role", name), b"")
    if not exists:
        await etcd.auth.add_role(name)
    for extra in set(await etcd.auth.permissions(name)) - permissions:
        await etcd.auth.revoke_permission(name, extra.key, extra.range_end)
    for permission in permissions:
        await etcd.auth.grant_permission(name, permission)
    await _finish(etcd, "role", name, set(await etcd.auth.permissions(name)) == permissions)


async def _write_user(etcd: Client, name: str, user: User, *, exists: bool) -> None:
    await etcd.kv.put(_marker("user", name), b"")
    if not exists:  # The random password is replaced below.
        await etcd.auth.add_user(name, secrets.token_hex() if user.password else None)
    if user.password:  # Only this request accepts a password that is already hashed.
        hashed = base64.b64encode(user.password.encode()).decode()
        request = rpc_pb2.AuthUserChangePasswordRequest(name=name, hashedPassword=hashed)
        await etcd.call(methods.USER_CHANGE_PASSWORD, request)
    for role in sorted(user.roles):
        await etcd.auth.grant_role(name, role)
    await _finish(etcd, "user", name, set(await etcd.auth.roles_of(name)) == user.roles)


async def _finish(etcd: Client, kind: str, name: str, is_verified: bool) -> None:
    if not is_verified:
        raise MigrationError(f"{kind} {name} was changed during the import", "repeat the import")
    await etcd.kv.delete(_marker(kind, name))


def _marker(kind: str, name: str) -> bytes:
    return _UNFINISHED + f"{kind}/{name}".encode()
