"""Connections and transactions, with the same guarantees on SQLite and on PostgreSQL."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import sqlite3
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import asyncpg  # type: ignore[import-untyped]
import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, create_async_engine

from services.update_server.errors import DamagedError, InvalidError, UnavailableError
from services.update_server.store import postgresql as urls
from services.update_server.store.migrations import upgrade

FILE_NAME = "server.db"

_READ_ONLY = "25006"
"""The SQLSTATE of a write in a read-only transaction."""
_TRANSIENT_CLASSES = ("08", "25", "28", "3D", "40", "53", "55", "57", "58")
"""The SQLSTATE classes that report the state of the server, and no fault in a statement."""


class Database:
    """A pool of connections. Errors that a retry may cure are raised as `UnavailableError`."""

    def __init__(self, engine: AsyncEngine, name: str) -> None:
        self.engine = engine
        self.name = name
        """The location without a password, for messages."""
        # SQLite allows one writer at a time, so this process's transactions queue here.
        self._writer: asyncio.Lock | contextlib.nullcontext[None] = (
            asyncio.Lock() if engine.dialect.name == "sqlite" else contextlib.nullcontext()
        )

    @classmethod
    async def open(cls, location: str | Path, revision: str | None = "head") -> Database:
        """Open a PostgreSQL URL or the path of an SQLite file, and migrate it to today's schema.

        Args:
            revision: another schema to migrate to. None leaves the database as it is.

        Raises:
            ServerError: the database cannot be used.
        """
        if isinstance(location, Path):
            # A log that is left over from a crash may belong to another file, so the database is
            # then verified thoroughly.
            crashed = Path(f"{location}-wal").exists()
            database = cls(_sqlite(location), str(location))
        else:
            address = urls.parse(location)
            engine = create_async_engine(
                "postgresql+asyncpg://", async_creator=address.connect, pool_timeout=10
            )
            database = cls(engine, address.name)
        try:
            async with database.read() as conn:
                if isinstance(location, Path):
                    fault = await conn.run_sync(_verify, thorough=crashed)
                    if fault:
                        raise _damaged(database.name, fault)
            if revision:
                async with database.write() as conn:
                    await conn.run_sync(upgrade, revision)
        except BaseException as error:
            await database.close()
            if isinstance(error, sa.exc.DBAPIError | asyncpg.PostgresError | ValueError):
                raise InvalidError(f"cannot use {database.name}: {_cause(error)}") from error
            raise
        return database

    async def close(self) -> None:
        """Close all connections."""
        await self.engine.dispose()

    @contextlib.asynccontextmanager
    async def read(self) -> AsyncIterator[AsyncConnection]:
        """Yield a connection for queries. It neither waits for writers nor delays them."""
        with self._translated():
            async with self.engine.connect() as conn:
                yield conn

    @contextlib.asynccontextmanager
    async def write(self) -> AsyncIterator[AsyncConnection]:
        """Yield a transaction, which is on disk once the block has ended. Blocks must not nest."""
        try:
            with self._translated():
                async with self._writer, self.engine.begin() as conn:
                    if conn.dialect.name == "sqlite":
                        await conn.exec_driver_sql("BEGIN IMMEDIATE")
                    yield conn
        except UnavailableError as error:
            # The connections lead to a server that has become a standby.
            if _sqlstate(error.__cause__) == _READ_ONLY:
                await self.engine.dispose()
            raise

    @contextlib.contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            extended_code = getattr(getattr(error, "orig", None), "sqlite_errorcode", 0)
            primary_code = extended_code & 0xFF
            if primary_code == sqlite3.SQLITE_CORRUPT:
                raise _damaged(self.name, _cause(error)) from error
            if not _is_transient(error):
                raise
            raise UnavailableError(
                f"the database {self.name} is not available: {_cause(error)}"
            ) from error


def insert(conn: AsyncConnection, table: sa.Table) -> postgresql.Insert | sqlite.Insert:
    """Return an INSERT statement that has the `on_conflict_…` methods."""
    return sqlite.insert(table) if conn.dialect.name == "sqlite" else postgresql.insert(table)


def sha256(conn: AsyncConnection, text: sa.ColumnElement[str]) -> sa.ColumnElement[bytes]:
    """Return an expression for the SHA-256 of `text` in UTF-8."""
    data = text if conn.dialect.name == "sqlite" else sa.func.convert_to(text, "UTF8")
    return sa.func.sha256(data, type_=sa.LargeBinary)


def _sqlite(path: Path) -> AsyncEngine:
    # The file holds the secrets of webhooks. SQLite gives its journal the same permissions.
    if not path.exists():
        os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
    engine = create_async_engine(
        sa.URL.create("sqlite+aiosqlite", database=str(path)),
        # The driver begins no transactions by itself. `Database.write` does that.
        connect_args={"isolation_level": None, "timeout": 30},
    )

    @sa.event.listens_for(engine.sync_engine, "connect")
    def configure(connection: Any, _record: object) -> None:
        connection.create_function("sha256", 1, _sha256)
        cursor = connection.cursor()
        for pragma in ("journal_mode = WAL", "synchronous = FULL", "foreign_keys = ON"):
            cursor.execute(f"PRAGMA {pragma}")
        cursor.close()

    return engine


def _sha256(text: str | None) -> bytes | None:
    return None if text is None else hashlib.sha256(text.encode()).digest()


def _verify(conn: sa.Connection, *, thorough: bool) -> str:
    """Return the first fault that SQLite finds in its file, or ""."""
    check = "integrity_check" if thorough else "quick_check"
    result = str(conn.exec_driver_sql(f"PRAGMA {check}(1)").scalar())
    return "" if result == "ok" else result.splitlines()[-1]


def _damaged(name: str, cause: str) -> DamagedError:
    return DamagedError(
        f"the database {name} is damaged: {cause}",
        "restore a backup with `update-server restore FILE --data-dir DIR --replace`; a file that"
        " is copied over server.db does not match the server.db-wal beside it",
    )


def _sqlstate(error: BaseException | None) -> str:
    return str(getattr(getattr(error, "orig", None) or error, "sqlstate", ""))


def _is_transient(error: BaseException) -> bool:
    if isinstance(error, sa.exc.DBAPIError):
        if error.connection_invalidated or isinstance(error, sa.exc.OperationalError):
            return True
        error = error.orig or error
        if isinstance(error.__cause__, asyncpg.TargetServerAttributeNotMatched):
            return True
    if _sqlstate(error).startswith(_TRANSIENT_CLASSES):
        return True
    return isinstance(error, OSError | sa.exc.TimeoutError) or _is_lost_connection(error)


def _is_lost_connection(error: BaseException) -> bool:
    # asyncpg's error for an argument of the wrong type is an InterfaceError and a ValueError.
    of_driver = isinstance(error, asyncpg.InterfaceError | asyncpg.InternalClientError)
    return of_driver and not isinstance(error, ValueError)


def _cause(error: BaseException) -> str:
    cause = getattr(error, "orig", None) or error
    if isinstance(cause.__cause__ or cause, asyncpg.TargetServerAttributeNotMatched):
        return "the server accepts no writes, or does not match target_session_attrs"
    text = getattr(cause, "strerror", None) or str(cause) or type(cause).__name__
    # Drop a prefix that names the error's class, as in "<class 'asyncpg.PostgresError'>: text".
    return text.splitlines()[0].rpartition("'>: ")[2]
