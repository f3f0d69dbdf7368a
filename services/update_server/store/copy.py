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
    found = sa.MetaData()
    await target.run_sync(found.reflect, only=lambda name, _: name in schema.metadata.tables)
    for table in reversed(found.sorted_tables):
        await target.execute(table.delete())
    total = 0
    async with source.read() as conn:
        if conn.dialect.name == "sqlite":
            await conn.exec_driver_sql("BEGIN")
        else:
            await conn.execution_options(isolation_level="REPEATABLE READ")
        for reflected in found.sorted_tables:
            known = schema.metadata.tables[reflected.name]
            columns = (sa.column(name, known.c[name].type) for name in reflected.c.keys())  # noqa: SIM118
            portable = sa.table(known.name, *columns)
            if count := await _copy_table(conn, target, portable):
                say(f"copied {count} {'row' if count == 1 else 'rows'} of {known.name}")
            total += count
            if target.dialect.name == "postgresql" and known.autoincrement_column is not None:
                sequence = sa.func.pg_get_serial_sequence(known.name, "id")
                following = sa.func.coalesce(sa.func.max(portable.c.id), 0) + 1
                await target.execute(sa.select(sa.func.setval(sequence, following, False)))
    if target.dialect.name == "postgresql":
        sequence = sa.func.pg_get_serial_sequence(schema.audit.name, "id")
        await target.execute(sa.select(sa.func.setval(sequence, audit.NEXT_ID, False)))
    return total


async def _copy_table(
    source: AsyncConnection, target: AsyncConnection, table: sa.TableClause
) -> int:
    query = sa.select(table)
    count = 0
    if "parent_id" in table.c:  # A session refers to its token.
        query = query.order_by(table.c.parent_id.is_not(None))
    async with source.stream(query) as result:
        async for rows in result.mappings().partitions(_CHUNK):
            await target.execute(table.insert(), [dict(row) for row in rows])
            count += len(rows)
    stored = await target.scalar(sa.select(sa.func.count()).select_from(table))
    if stored != count:
        raise ConflictError(f"the copy of {table.name} has {stored} rows in place of {count}")
    return count
