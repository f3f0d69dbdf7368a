"""Copy all rows between two databases of one schema, each of which is SQLite or PostgreSQL."""

from __future__ import annotations

from collections.abc import Callable

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.errors import ConflictError
from services.update_server.store import audit, schema
from services.update_server.store.database import Database

_CHUNK = 2000


async def is_used(conn: AsyncConnection) -> bool:
    """Return whether a database has an application or a token."""
    for table in (schema.applications, schema.tokens):
        if await conn.scalar(sa.select(table.c.id).limit(1)) is not None:
            return True
    return False


async def copy(source: Database, target: AsyncConnection, say: Callable[[str], None]) -> int:
    """Replace the target's rows with those that the source has at one moment. Return their number.

    The tables are read from the target, so that this also works with an earlier schema.

    Raises:
        ConflictError: the target does not have all rows afterwards.
    """
    target_schema = sa.MetaData()
    await target.run_sync(
        target_schema.reflect, only=lambda name, _: name in schema.metadata.tables
    )
    for table in reversed(target_schema.sorted_tables):
        await target.execute(table.delete())
    total = 0
    async with source.read() as conn:
        await _begin_snapshot(conn)
        for reflected in target_schema.sorted_tables:
            # The target says which columns there are. `schema` has their types for both databases.
            declared = schema.metadata.tables[reflected.name]
            columns = (sa.column(name, declared.c[name].type) for name in reflected.c.keys())  # noqa: SIM118
            portable = sa.table(declared.name, *columns)
            if count := await _copy_table(conn, target, portable):
                say(f"copied {count} {'row' if count == 1 else 'rows'} of {declared.name}")
            total += count
            if target.dialect.name == "postgresql" and declared.autoincrement_column is not None:
                next_id = sa.func.coalesce(sa.func.max(portable.c.id), 0) + 1
                await _set_next_id(target, declared, next_id)
    # After a restore, the audit log's next ID can be far above its highest one.
    if target.dialect.name == "postgresql":
        await _set_next_id(target, schema.audit, audit.NEXT_ID)
    return total


async def _begin_snapshot(conn: AsyncConnection) -> None:
    # One transaction reads all tables, so that their rows are of the same moment.
    if conn.dialect.name == "sqlite":
        await conn.exec_driver_sql("BEGIN")
    else:
        await conn.execution_options(isolation_level="REPEATABLE READ")


async def _set_next_id(
    conn: AsyncConnection, table: sa.Table, next_id: sa.ColumnElement[int]
) -> None:
    """Make PostgreSQL's sequence for a table's IDs return the SQL expression `next_id` next."""
    sequence = sa.func.pg_get_serial_sequence(table.name, "id")
    await conn.execute(sa.select(sa.func.setval(sequence, next_id, False)))


async def _copy_table(
    source: AsyncConnection, target: AsyncConnection, table: sa.TableClause
) -> int:
    query = sa.select(table)
    count = 0
    if "parent_id" in table.c:  # A session refers to its token, which must be inserted first.
        query = query.order_by(table.c.parent_id.is_not(None))
    async with source.stream(query) as result:
        async for rows in result.mappings().partitions(_CHUNK):
            await target.execute(table.insert(), [dict(row) for row in rows])
            count += len(rows)
    stored = await target.scalar(sa.select(sa.func.count()).select_from(table))
    if stored != count:
        raise ConflictError(f"the copy of {table.name} has {stored} rows in place of {count}")
    return count
