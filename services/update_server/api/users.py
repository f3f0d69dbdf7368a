"""Tokens and their users. A user exists for as long as a token or a session has its name."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Annotated, Any

import sqlalchemy as sa
from pydantic import BaseModel, Field, StringConstraints
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.api import routing
from services.update_server.api.access import Authenticated
from services.update_server.api.routing import Input, Items, Text, items
from services.update_server.auth.machines import CACHE_SECONDS
from services.update_server.auth.roles import Grant, Role
from services.update_server.auth.tokens import Kind, create, revoke
from services.update_server.errors import ConflictError, InvalidError, NotFoundError
from services.update_server.store import schema
from services.update_server.store.schema import tokens

router = routing.router("tokens")

_UserName = Annotated[str, StringConstraints(pattern=r"^[\w@+][\w@+.|:-]*$", max_length=255)]


class NewToken(Input):
    user: _UserName = Field(description="The name in the audit log and in approvals.")
    roles: list[Text] = Field(
        min_length=1,
        max_length=200,
        description="Each is `ROLE`, `ROLE:GROUP`, `ROLE:APP/GROUP` or `ROLE:APP/*`.",
        examples=[["operator:beta", "viewer:stable"]],
    )
    label: Text = ""
    expires_in: float | None = Field(default=None, gt=0, le=1e10, description="Seconds.")


class Token(BaseModel):
    id: str
    user: str
    roles: list[str]
    label: str
    created_at: float
    created_by: str
    expires_at: float | None
    last_used_at: float | None


class CreatedToken(Token):
    token: str = Field(description="The secret. The server cannot show it again.")


def _fields(row: sa.Row[Any]) -> dict[str, Any]:
    return {**row._asdict(), "user": row.user_name}


@router.get("/tokens")
async def list_tokens(access: Authenticated) -> Items[Token]:
    """List the API tokens and machine credentials, without their secrets."""
    access.caller.require(Role.ADMIN)
    async with access.db.read() as conn:
        query = tokens.select().where(tokens.c.kind != "session").order_by(tokens.c.created_at)
        return items([Token(**_fields(row)) for row in await conn.execute(query)])


@router.post("/tokens", status_code=201)
async def create_token(access: Authenticated, new: NewToken) -> CreatedToken:
    """Create an API token, or with the role `machine` a machine credential."""
    access.caller.require(Role.ADMIN)
    grants = list(dict.fromkeys(map(Grant.parse, new.roles)))
    has_machine_role = any(grant.role is Role.MACHINE for grant in grants)
    if has_machine_role and any(grant.role is not Role.MACHINE for grant in grants):
        raise InvalidError("a machine's token cannot have other roles", "create two tokens")
    kind: Kind = "machine" if has_machine_role else "api"
    async with access.db.write() as conn:
        for grant in grants:  # this raises if the application or the group does not exist
            await access.scoped(conn, schema.groups, grant.app_id, grant.group_id)
        row, secret = await create(
            conn,
            kind,
            new.user,
            grants,
            access.now,
            label=new.label,
            created_by=access.caller.user,
            expires_at=new.expires_in and access.now + new.expires_in,
        )
        await access.record(conn, "token.created", row.id, user=new.user, roles=row.roles)
    return CreatedToken(**_fields(row), token=secret)


@router.delete("/tokens/{token_id}", status_code=204)
async def revoke_token(access: Authenticated, token_id: str) -> None:
    """Revoke a token, and end the sessions that were opened with it."""
    access.caller.require(Role.ADMIN)
    async with access.db.write() as conn:
        rows = await _delete(conn, tokens.c.id == token_id, f"token {token_id}")
        await access.record(conn, "token.revoked", token_id, user=rows[0].user_name)
    await _outlast_caches(rows)


@router.delete("/users/{user:path}", status_code=204)
async def delete_user(access: Authenticated, user: str) -> None:
    """Revoke all tokens of a user, and end the user's sessions."""
    access.caller.require(Role.ADMIN)
    async with access.db.write() as conn:
        rows = await _delete(conn, tokens.c.user_name == user, f"user {user}")
        await access.record(conn, "user.deleted", user, tokens=[row.id for row in rows])
    await _outlast_caches(rows)


async def _delete(
    conn: AsyncConnection, which: sa.ColumnElement[bool], name: str
) -> Sequence[sa.Row[Any]]:
    """Delete tokens and return their rows. Raises NotFoundError, ConflictError.

    If there are tokens that never expire and are admin of the whole server, one must remain. The
    error rolls the deletion back.
    """
    lasting = tokens.select().filter_by(kind="api", expires_at=None).order_by(tokens.c.id)
    lasting_rows = await conn.execute(lasting.with_for_update())
    admins = {row.id for row in lasting_rows if Role.ADMIN in row.roles}
    rows = (await conn.execute(sa.delete(tokens).where(which).returning(tokens))).all()
    if not rows:
        raise NotFoundError(f"there is no {name}")
    if admins and admins <= {row.id for row in rows}:
        raise ConflictError(
            "this would revoke the last admin token that does not expire",
            "create another one first",
            command="updateservicectl admin-user create NAME",
        )
    await revoke(conn, [row.id for row in rows])
    return rows


async def _outlast_caches(rows: Sequence[sa.Row[Any]]) -> None:
    """Wait until no replica accepts the revoked machine credentials any more."""
    if any(row.kind == "machine" for row in rows):
        await asyncio.sleep(CACHE_SECONDS)
