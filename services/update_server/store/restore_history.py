"""The record of a database's last restore, and of its move to another database.

The server uses it to refuse an outdated copy, and to know what a restored backup may lack.
"""

from __future__ import annotations

from dataclasses import dataclass

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.errors import ConflictError
from services.update_server.store import rows
from services.update_server.store.schema import restore_history


@dataclass(frozen=True, slots=True)
class RestoreHistory:
    """The one row of the table `lineage`.

    Attributes:
        loaded_at: the time of the last restore or move. Of two copies, the later one is current.
        moved_to: the database that has replaced this one, or empty.
        first_audit_id: the lowest ID for new audit entries. A restore has lost some below it.
        pause_new_groups: whether new channels get paused groups. A restore that pauses the groups
            sets it, until the repository has been read.
        restored_at: the time of the last restore. Its backup knew requests up to `heard_until`.
        lost_at: the time of the last restore that could not read what followed its backup.
    """

    loaded_at: float = 0.0
    moved_to: str = ""
    first_audit_id: int = 0
    pause_new_groups: bool = False
    restored_at: float = 0.0
    heard_until: float = 0.0
    lost_at: float = 0.0


async def load(conn: AsyncConnection) -> RestoreHistory:
    """Return the row of a database with today's schema."""
    return rows.load(RestoreHistory, (await conn.execute(restore_history.select())).one())


async def change(conn: AsyncConnection, **values: object) -> None:
    """Set some fields."""
    await conn.execute(restore_history.update().values(values))


async def require_current(conn: AsyncConnection, name: str) -> RestoreHistory:
    """Like `load`, for any schema. Raises ConflictError if the data has moved elsewhere."""
    if not await conn.run_sync(lambda sync: sa.inspect(sync).has_table(restore_history.name)):
        return RestoreHistory()
    found = await load(conn)
    if found.moved_to:
        raise ConflictError(
            f"{name} is out of date, because its data has moved to {found.moved_to}",
            "use that database, or bring the data back with `update-server move --replace`; to use"
            " the old data, run UPDATE lineage SET moved_to = '' in it",
        )
    return found
