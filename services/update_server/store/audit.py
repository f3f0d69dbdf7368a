"""The audit log. An entry, and its webhook deliveries, commit together with the change itself."""

from __future__ import annotations

import html
import json
import time
from collections.abc import Mapping
from fnmatch import fnmatchcase
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.store.schema import audit, deliveries, restore_history, webhooks

ACTIONS = tuple(
    f"{kind}.{verb}"
    for kind, verbs in {
        "app": "created updated deleted",
        "package": "added withdrawn deleted",
        "channel": "created updated deleted",
        "group": "created updated paused unpaused deleted",
        "rollout": "created approved paused resumed advanced reset cancelled"
        " stage waiting stopped stalled recovered finished alarm alarm-cleared",
        "machine": "updated ordered order-cancelled deleted failed rolled-back silent shared-id",
        "lock": "updated released expired deleted",
        "token": "created revoked",
        "user": "logged-in deleted",
        "webhook": "created deleted",
    }.items()
    for verb in verbs.split()
)
"""All actions. A webhook's patterns are checked against them."""


_HIGHEST = sa.select(sa.func.coalesce(sa.func.max(audit.c.id), 0)).scalar_subquery()
NEXT_ID = sa.select(
    sa.case(
        (restore_history.c.first_audit_id > _HIGHEST, restore_history.c.first_audit_id),
        else_=_HIGHEST + 1,
    )
).scalar_subquery()
"""The ID of the next entry: one above the highest, but at least `first_audit_id`.

A restore loses the entries that followed its backup. It sets `first_audit_id` above their IDs, so
that no ID is used twice.
"""


class Actor(NamedTuple):
    """The user who made a change, the request's address, and the user's OpenID Connect subject."""

    name: str
    address: str = ""
    subject: str = ""


SERVER = Actor("server")
"""The actor of the server's own decisions. No user can have this name."""


async def record(
    conn: AsyncConnection,
    actor: Actor,
    action: str,
    *,
    app_id: str | None = None,
    group_id: str | None = None,
    target: str = "",
    details: Mapping[str, Any] | None = None,
) -> None:
    """Add an entry, and queue it for the webhooks that subscribe to it.

    Everyone with a role in `group_id` can read the entry, so it must not describe another group.
    """
    now = time.time()
    entry = {
        "time": now,
        "actor": actor.name,
        "address": actor.address,
        "action": action,
        "app_id": app_id,
        "group_id": group_id,
        "target": target,
        "details": dict(details or {}),
    }
    add = sa.insert(audit).values({**entry, "subject": actor.subject})
    # PostgreSQL takes the ID from a sequence, which a restore or a move sets to the right value.
    if conn.dialect.name == "sqlite":
        add = add.values(id=NEXT_ID)
    entry["id"] = await conn.scalar(add.returning(audit.c.id))
    # The lock keeps a webhook from being deleted before its delivery is inserted.
    hooks = await conn.execute(sa.select(webhooks).with_for_update(read=True, key_share=True))
    # A webhook without an application or a group gets the entries of all of them.
    queued = [
        {"webhook_id": hook.id, "body": message(entry), "due_at": now}
        for hook in hooks
        if hook.app_id in (None, app_id)
        and hook.group_id in (None, group_id)
        and any(fnmatchcase(action, pattern) for pattern in hook.actions)
    ]
    if queued:
        await conn.execute(sa.insert(deliveries), queued)


def message(entry: Mapping[str, Any]) -> str:
    """Return the body of a delivery: the entry, and in `text` a line for chat services."""
    group = f"in {entry['group_id']}" if entry["group_id"] else ""
    line = " ".join(filter(None, (entry["action"], entry["target"], group, "by", entry["actor"])))
    details = entry["details"]
    if details.get("reason"):
        line += f": {details['reason']}"
    for machine in details.get("machines", ()):
        line += f"\n{machine['alias'] or machine['id']}: {machine['text']}"
    # The line is escaped, because chat services treat <...> as a link or a mention, and a machine
    # could put that into its own ID.
    return json.dumps({**entry, "text": html.escape(line, quote=False)})
