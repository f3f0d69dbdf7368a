"""API tokens, browser sessions and machine credentials.

A secret has 256 random bits, so the database needs to hold only its SHA-256.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import secrets
import time
from collections.abc import Collection, Sequence
from typing import Any, Literal

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.auth.roles import Caller, Grant, Role, UnauthenticatedError
from services.update_server.errors import InvalidError, UnavailableError
from services.update_server.store import audit
from services.update_server.store.database import Database, insert
from services.update_server.store.schema import revocations, tokens

Kind = Literal["api", "session", "machine"]

SESSION_SECONDS = 12 * 3600
_LAST_USED_SECONDS = 60
"""How exact `last_used_at` is. Most requests therefore write nothing."""


def presented(authorization: str | None) -> str:
    """Return the secret in an Authorization header: a bearer token, or Basic's password."""
    scheme, _, value = (authorization or "").strip().partition(" ")
    if scheme.lower() == "basic":
        try:
            return base64.b64decode(value).decode().partition(":")[2]
        except ValueError:
            return ""
    return value.strip() if scheme.lower() == "bearer" else ""


def digest(secret: str) -> str:
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()


def unexpired(now: float) -> sa.ColumnElement[bool]:
    return sa.or_(tokens.c.expires_at.is_(None), tokens.c.expires_at > now)


async def create(
    conn: AsyncConnection,
    kind: Kind,
    user: str,
    grants: Sequence[Grant],
    now: float,
    **columns: str | float | None,
) -> tuple[sa.Row[Any], str]:
    """Store a new token, and return its row and its secret. Raises InvalidError."""
    if user.casefold() == audit.SERVER.name:
        raise InvalidError(f"the user name {user} is reserved for the server's own actions")
    secret = f"upd_{secrets.token_hex(32)}"
    statement = sa.insert(tokens).values(
        id=secrets.token_hex(6),
        kind=kind,
        user_name=user,
        digest=digest(secret),
        roles=[str(grant) for grant in grants],
        created_at=now,
        **columns,
    )
    return (await conn.execute(statement.returning(tokens))).one(), secret


async def revoke(conn: AsyncConnection, ids: Collection[str]) -> None:
    """Remember that tokens or webhooks were deleted, so that no restore brings them back."""
    if ids:
        add = insert(conn, revocations).on_conflict_do_nothing()
        await conn.execute(add, [{"id": name} for name in ids])


async def open_session(conn: AsyncConnection, caller: Caller, now: float) -> str:
    """Return the secret of a new browser session. It ends with the caller's token, if any."""
    await conn.execute(sa.delete(tokens).where(tokens.c.kind == "session", ~unexpired(now)))
    end = min(now + SESSION_SECONDS, caller.expires_at or float("inf"))
    parent = caller.token_id or None
    _, secret = await create(
        conn,
        "session",
        caller.user,
        caller.grants,
        now,
        expires_at=end,
        parent_id=parent,
        subject=caller.subject,
    )
    return secret


async def authenticate(db: Database, kind: Kind, secret: str, now: float) -> Caller:
    """Return the owner of a secret. Raises UnauthenticatedError."""
    async with db.read() as conn:
        found = await conn.execute(sa.select(tokens).where(tokens.c.digest == digest(secret)))
        row = found.first()
    name = "session" if kind == "session" else "token"
    if row is None:
        raise UnauthenticatedError(f"the {name} is unknown, or has been revoked")
    if row.kind != kind:
        raise UnauthenticatedError(f"the {row.kind} token cannot be used for this request")
    if row.expires_at is not None and row.expires_at <= now:
        raise UnauthenticatedError(f"the {name} has expired")
    if now - (row.last_used_at or 0) > _LAST_USED_SECONDS:
        # Operators can still read while the database's disk is full.
        with contextlib.suppress(UnavailableError):
            async with db.write() as conn:
                await conn.execute(tokens.update().filter_by(id=row.id).values(last_used_at=now))
    return Caller(
        row.user_name, tuple(map(Grant.parse, row.roles)), row.id, row.expires_at, row.subject
    )


async def first_admin_token(db: Database, force: bool = False) -> str | None:
    """Create a token for the user `admin` if there is no token yet or `force` is set."""
    async with db.write() as conn:
        if conn.dialect.name == "postgresql":  # Of replicas that start together, one creates it.
            await conn.execute(sa.text("LOCK TABLE tokens IN SHARE ROW EXCLUSIVE MODE"))
        if not force and await conn.scalar(sa.select(tokens.c.id).filter_by(kind="api").limit(1)):
            return None
        row, secret = await create(
            conn, "api", "admin", [Grant(Role.ADMIN)], time.time(), created_by=audit.SERVER.name
        )
        details = {"user": row.user_name, "roles": row.roles}
        await audit.record(conn, audit.SERVER, "token.created", target=row.id, details=details)
    return secret
