"""What every route starts from: the authenticated caller, and what the caller can see.

A *scope* is an application, a group, or with None for both, everything. A *grant* gives the caller
a role within one scope.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any

import sqlalchemy as sa
from fastapi import Depends, Path, Request
from fastapi.security import HTTPBearer
from pydantic import AfterValidator
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.api.flags import ApiSettings
from services.update_server.auth import tokens
from services.update_server.auth.roles import (
    Caller,
    ForbiddenError,
    Role,
    UnauthenticatedError,
    app_id_of,
)
from services.update_server.context import Server
from services.update_server.errors import NotFoundError
from services.update_server.model.files import ServedFiles
from services.update_server.store import audit, schema
from services.update_server.store.database import Database

SESSION_COOKIE = "update_session"
CSRF_HEADER = "X-Requested-With"
"""Changes by a session need this header, which a browser does not let other origins send."""

AppId = Annotated[str, AfterValidator(app_id_of), Path(description="An application's ID, or `os`.")]


@dataclass(frozen=True, slots=True)
class Access:
    """One authenticated request."""

    db: Database
    now: float
    caller: Caller
    address: str
    files: ServedFiles

    async def record(
        self,
        conn: AsyncConnection,
        action: str,
        target: str,
        app_id: str | None = None,
        group_id: str | None = None,
        /,
        **details: Any,
    ) -> None:
        """Add an audit entry in the caller's name."""
        actor = audit.Actor(self.caller.user, self.address, self.caller.subject)
        await audit.record(
            conn, actor, action, app_id=app_id, group_id=group_id, target=target, details=details
        )

    def visible(
        self, table: sa.Table, app_id: str | None = None, group_id: str | None = None
    ) -> sa.ColumnElement[bool]:
        """Return the condition for the rows that the caller may read, within an optional scope.

        Every query over more than one group must use it.

        Raises:
            ForbiddenError: the caller has no role in the scope.
        """
        app_column = table.c.app_id
        group_column = table.c.id if table is schema.groups else table.c.group_id
        # The grants that let the caller read something.
        grants = [
            grant
            for grant in self.caller.grants
            if grant.allows(Role.VIEWER, grant.app_id, grant.group_id)
        ]

        def within(app_id: str | None, group_id: str | None) -> sa.ColumnElement[bool]:
            pairs = ((app_column, app_id), (group_column, group_id))
            return sa.and_(sa.true(), *(column == value for column, value in pairs if value))

        if app_id:
            self.caller.require_any_in(app_id)
        if group_id:
            # Without an application, a grant for a group of that name in any of them will do.
            may_read = any(
                grant.allows(Role.VIEWER, app_id or grant.app_id, group_id) for grant in grants
            )
            if not may_read:
                self.caller.require(Role.VIEWER, app_id, group_id)  # This raises.
        allowed = sa.or_(sa.false(), *(within(grant.app_id, grant.group_id) for grant in grants))
        return sa.and_(allowed, within(app_id, group_id))

    async def scoped(
        self, conn: AsyncConnection, table: sa.Table, app_id: str | None, group_id: str | None
    ) -> sa.ColumnElement[bool]:
        """Like `visible`, but a scope that does not exist is a NotFoundError."""
        condition = self.visible(table, app_id, group_id)
        if app_id:
            await require_app(conn, app_id)
        if group_id:
            groups = self.visible(schema.groups, app_id, group_id)
            await one(conn, schema.groups.select().where(groups), f"group {group_id}")
        return condition


async def one(conn: AsyncConnection, query: sa.Select[Any], name: str) -> sa.Row[Any]:
    """Return the first row of a query. Raises NotFoundError, which says that `name` is missing."""
    row: sa.Row[Any] | None = (await conn.execute(query)).first()
    if row is None:
        raise NotFoundError(f"there is no {name}")
    return row


async def require_app(conn: AsyncConnection, app_id: str, *, lock: bool = False) -> sa.Row[Any]:
    """Return an application's row. The lock makes changes to its catalog take turns."""
    query = schema.applications.select().filter_by(id=app_id)
    # This is FOR NO KEY UPDATE, which does not block the writing of rows that refer to this one.
    query = query.with_for_update(key_share=True) if lock else query
    return await one(conn, query, f"application {app_id}")


def server_of(request: Request) -> Server:
    server: Server = request.app.state.server
    return server


def settings_of(request: Request) -> ApiSettings:
    settings: ApiSettings = request.app.state.api_settings
    return settings


def access_for(request: Request, caller: Caller) -> Access:
    server = server_of(request)
    address = request.client.host if request.client else ""
    return Access(server.db, server.clock(), caller, address, server.files)


async def authenticate(request: Request) -> Access:
    """Identify the caller by token or session. Raises UnauthenticatedError, ForbiddenError."""
    server = server_of(request)
    kind: tokens.Kind = "api"
    secret = tokens.presented(request.headers.get("Authorization"))
    if not secret:
        kind = "session"
        secret = request.cookies.get(SESSION_COOKIE, "")
    if not secret:
        raise UnauthenticatedError(
            "this request needs a token", "send the header Authorization: Bearer TOKEN"
        )
    caller = await tokens.authenticate(server.db, kind, secret, server.clock())
    if kind == "session" and request.method != "GET" and CSRF_HEADER not in request.headers:
        raise ForbiddenError(f"a change from a browser session needs the header {CSRF_HEADER}")
    return access_for(request, caller)


async def _authenticated(
    request: Request, _scheme: Annotated[object, Depends(HTTPBearer(auto_error=False))]
) -> Access:
    """Authenticate a request. `_scheme` only puts the bearer token into the OpenAPI document."""
    return await authenticate(request)


Authenticated = Annotated[Access, Depends(_authenticated)]
