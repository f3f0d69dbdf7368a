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
    """The one row of the table `restore_history`, whose name in the database is `lineage`.

    Attributes:
        loaded_at: the time of the last restore or move, or 0. Of two copies of the data, the one
            with the later time is the current one.
        moved_to: the database that has replaced this one, or empty.
        first_audit_id: the lowest ID for new audit entries. A restore loses the entries that
            followed its backup, and sets this above their IDs, so that no ID is used twice.
        pause_new_groups: whether the group of a new channel is created paused. After a restore, a
            channel may only seem new, because it is younger than the backup, and its group may have
            had a stopped rollout. A restore that pauses the groups therefore sets this. It is
            cleared once the server has read all channels of the repository.
        restored_at: the time of the last restore, or 0.
        heard_until: the time of the last machine's request that the restored backup contains.
        lost_at: the time of the last restore that lost changes, or 0. Suppose that a rollout was
            stopped on Tuesday, and Monday's backup is restored. The restore copies such stops and
            pauses from the database that it replaces. They are lost if that database is gone, or
            if it is not a later state of the backup's data.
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
    """Like `load`, but also for a database whose schema is too old to have the table.

    `name` names the database in the error.

    Raises:
        ConflictError: the data has moved to another database.
    """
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
