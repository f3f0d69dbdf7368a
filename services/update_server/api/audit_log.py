"""Reading the audit log. No route changes or deletes an entry."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import Annotated, Any

import sqlalchemy as sa
from fastapi import Query, Response
from pydantic import BaseModel, Field

from services.update_server.api import exports, routing
from services.update_server.api.access import Access, Authenticated
from services.update_server.api.routing import Items, Paging, Scope, items
from services.update_server.errors import InvalidError
from services.update_server.store.audit import ACTIONS
from services.update_server.store.schema import audit

router = routing.router("audit")


class AuditEntry(BaseModel):
    """Who changed what. The actor `server` stands for the server's own decisions."""

    id: int
    time: float
    actor: str
    address: str
    action: str
    app_id: str | None
    group_id: str | None
    target: str
    details: dict[str, Any]


class AuditFilter(Scope):
    actor: str | None = None
    action: str | None = Field(default=None, description="An action or a pattern: `rollout.*`.")


class AuditQuery(AuditFilter, Paging):
    pass


class AuditExport(AuditFilter):
    format: exports.Format = "csv"


@router.get("/audit")
async def list_audit(
    access: Authenticated, query: Annotated[AuditQuery, Query()]
) -> Items[AuditEntry]:
    """List the audit log, newest first."""
    chosen = audit.select().where(_condition(access, query)).order_by(audit.c.id.desc())
    async with access.db.read() as conn:
        found, total = await routing.page(conn, chosen, query)
    return items([AuditEntry(**row._asdict()) for row in found], total)


@router.get("/exports/audit", response_class=Response, responses=exports.RESPONSES)
async def export_audit(access: Authenticated, query: Annotated[AuditExport, Query()]) -> Response:
    """Download all entries that match, oldest first."""
    return exports.response(access.db, audit, _condition(access, query), AuditEntry, query.format)


def actions_for(pattern: str) -> list[str]:
    """Return the actions that match a shell pattern. Raises InvalidError if there is none."""
    actions = [action for action in ACTIONS if fnmatchcase(action, pattern)]
    if not actions:
        kind = pattern.partition(".")[0]
        same_kind = [action for action in ACTIONS if action.startswith(f"{kind}.")]
        choices = same_kind or sorted({f"{action.partition('.')[0]}.*" for action in ACTIONS})
        raise InvalidError(f"no action matches {pattern!r}", f"choose from {', '.join(choices)}")
    return actions


def _condition(access: Access, query: AuditFilter) -> sa.ColumnElement[bool]:
    return sa.and_(
        access.visible(audit, query.app_id, query.group_id),
        *routing.matching(audit, query, "actor"),
        audit.c.action.in_(actions_for(query.action)) if query.action else sa.true(),
    )
