"""Statements on the path of every check, which are built once and cost little to run.

SQLAlchemy spends more CPU time on an execution than asyncpg and PostgreSQL together. So on
PostgreSQL it only compiles these statements, and the driver runs them in the same transaction.
Their parameters must be of types that the driver takes as they are, which excludes JSON.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.ext.asyncio import AsyncConnection

_Parameters = Mapping[str, Any]


class Prepared:
    """A statement with named parameters. `build` returns it for the database of a connection."""

    def __init__(self, build: Callable[[AsyncConnection], Any]) -> None:
        self._build = build
        self._statements: dict[str, Any] = {}
        self._compiled: tuple[str, Sequence[str], _Parameters] | None = None

    async def rows(self, conn: AsyncConnection, **parameters: Any) -> Sequence[Sequence[Any]]:
        """Run the statement, and return its rows as sequences. Lists are for `one_of`."""
        if driver := _driver(conn):
            sql, names, constants = self._compile(conn)
            values = {**constants, **parameters}
            records: list[Any] = await driver.fetch(sql, *(values[name] for name in names))
            return records
        if conn.dialect.name == "sqlite":
            parameters = {
                k: json.dumps(v) if isinstance(v, list) else v for k, v in parameters.items()
            }
        result = await conn.execute(self._statement(conn), parameters)
        return result.all() if result.returns_rows else []

    async def run_many(self, conn: AsyncConnection, parameter_sets: Sequence[_Parameters]) -> None:
        """Run the statement once for each set of parameters, which must name all of them."""
        if not parameter_sets:
            return
        if driver := _driver(conn):
            sql, names, _ = self._compile(conn)
            arguments = [[values[name] for name in names] for values in parameter_sets]
            await driver.executemany(sql, arguments)
        else:
            await conn.execute(self._statement(conn), parameter_sets)

    def _statement(self, conn: AsyncConnection) -> Any:
        name = conn.dialect.name
        if name not in self._statements:
            self._statements[name] = self._build(conn)
        return self._statements[name]

    def _compile(self, conn: AsyncConnection) -> tuple[str, Sequence[str], _Parameters]:
        """Return the SQL, the names of its parameters in order, and the values that it binds."""
        if self._compiled is None:
            compiled = self._statement(conn).compile(dialect=conn.dialect)
            self._compiled = str(compiled), compiled.positiontup, compiled.params
        return self._compiled


class Rows:
    """Inserts rows, which are tuples of the named columns. PostgreSQL gets them as one statement.

    If a row has the key of a stored one, its columns in `replace` are written to that.
    """

    def __init__(
        self, table: sa.Table, columns: Sequence[str], *, replace: Sequence[str] = ()
    ) -> None:
        self._table = table
        self._columns = columns
        self._replace = replace
        self._statement = Prepared(self._build)

    async def write(self, conn: AsyncConnection, rows: Sequence[Sequence[Any]]) -> None:
        """Insert the rows in their order."""
        if conn.dialect.name == "sqlite":
            parameter_sets = [dict(zip(self._columns, row, strict=True)) for row in rows]
            await self._statement.run_many(conn, parameter_sets)
        elif rows:
            # PostgreSQL gets one array for each column, which `unnest` turns back into rows.
            arrays = zip(self._columns, map(list, zip(*rows, strict=True)), strict=True)
            await self._statement.rows(conn, **{f"all_{name}": array for name, array in arrays})

    def _build(self, conn: AsyncConnection) -> Any:
        table = self._table
        names = self._columns
        statement: Any
        if conn.dialect.name == "sqlite":
            statement = sqlite.insert(table).values({name: sa.bindparam(name) for name in names})
        else:
            arrays = (
                sa.bindparam(f"all_{name}", type_=postgresql.ARRAY(table.c[name].type))
                for name in names
            )
            given = sa.func.unnest(*arrays).table_valued(*names).render_derived()
            statement = postgresql.insert(table).from_select(names, sa.select(given))
        if self._replace:
            new = {name: statement.excluded[name] for name in self._replace}
            statement = statement.on_conflict_do_update(index_elements=table.primary_key, set_=new)
        return statement.inline()  # SQLAlchemy then adds no RETURNING for a generated key.


def one_of(
    conn: AsyncConnection, column: sa.ColumnElement[Any], name: str
) -> sa.ColumnElement[bool]:
    """Return the condition that a text column is in the list that the parameter `name` holds."""
    if conn.dialect.name == "sqlite":
        listed = sa.func.json_each(sa.bindparam(name)).table_valued("value")
        return column.in_(sa.select(listed.c.value))
    return column == sa.any_(sa.bindparam(name, type_=postgresql.ARRAY(sa.Text)))


def _driver(conn: AsyncConnection) -> Any:
    """Return asyncpg's connection, once SQLAlchemy's first statement has begun a transaction."""
    if conn.dialect.name != "postgresql" or conn.sync_connection is None:
        return None
    driver: Any = conn.sync_connection.connection.driver_connection
    return driver if driver.is_in_transaction() else None
