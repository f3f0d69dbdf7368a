"""The server's data directory: its lock, and the record of which database it was last used with.

A server that started with an empty database would have no rollout rules, and would give the newest
release to every machine. So it refuses an empty or an outdated database if the directory shows that
there was another one. For example, after the data has moved from SQLite to PostgreSQL, a start
without `--database` is refused, although the old SQLite file is still there.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from services.lib import files
from services.lib.runtime import locks
from services.update_server.errors import ConflictError
from services.update_server.store import restore_history
from services.update_server.store.copy import is_used
from services.update_server.store.database import FILE_NAME, Database

TRUST = "trust"
"""The subdirectory for TUF metadata.

Older servers did not write `_MARKER`. In their directories, only this shows that a server has run.
"""
_MARKER = "last-database"
"""Names the database that the directory was last used with. It is empty during a first start."""
_LOADED_AT = "last-load"
"""Has the time at which that database was last filled by a restore or a move.

The database stores the same time. A database with an earlier time is a copy from before that
restore or move, and is out of date.
"""


@contextlib.contextmanager
def locked(directory: Path, *, shared: bool) -> Iterator[None]:
    """Create and lock a directory. Raises ConflictError if the lock is not available.

    Servers take a `shared` lock. A restore or a move takes an exclusive one.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if not locks.try_lock(descriptor, shared=shared):
            user = "a restore or a move" if shared else "a server"
            hint = "wait until it has finished" if shared else "stop the server first"
            raise ConflictError(f"{user} is using {directory}", hint)
        yield
    finally:
        os.close(descriptor)


def remember(directory: Path, database: str) -> None:
    """Record which database has the directory's data.

    `database` is `FILE_NAME` for the directory's own SQLite file, or else a name to show in
    messages. It is "" while a first start has not finished.
    """
    if _remembered(directory) != database:
        files.write(directory / _MARKER, f"{database}\n".encode())


def remember_load(directory: Path, loaded_at: float) -> None:
    """Note when the directory's database was last restored or moved."""
    if _last_load(directory) != loaded_at:
        files.write(directory / _LOADED_AT, f"{loaded_at!r}\n".encode())


def moved_to(directory: Path) -> str | None:
    """Return the database that has replaced the directory's SQLite file, if one has."""
    last = _remembered(directory)
    return last if last and last != FILE_NAME else None


async def require_own_database(directory: Path, db: Database, *, start_empty: bool) -> None:
    """Raise ConflictError if a database is not the one that has the directory's data.

    A database with data is refused if the directory was later used with another one. An empty one
    is refused, unless `start_empty`, if the directory shows that a server has run here.
    """
    async with db.read() as conn:
        loaded_at = (await restore_history.require_current(conn, db.name)).loaded_at
        has_data = await is_used(conn)
    on_sqlite = db.engine.dialect.name == "sqlite"
    last = _remembered(directory)
    # The SQLite file was left behind when the data moved to another database.
    if has_data and on_sqlite and (other := moved_to(directory)):
        raise ConflictError(
            f"{db.name} is out of date, because {directory} was later used with {other}",
            f"pass --database again, or bring the data back with `update-server move --from URL"
            f" --to {directory} --replace`; to use the old data, delete {directory / _MARKER}",
        )
    # This is an older copy: the directory has seen a later restore or move than this database has.
    if has_data and last and loaded_at < _last_load(directory):
        raise ConflictError(
            f"{db.name} is out of date, because {directory} was used with {last} after a later"
            " restore or move",
            "use that database, or load a backup with `update-server restore`; to use the old"
            f" data, delete {directory / _MARKER}",
        )
    if has_data:
        remember_load(directory, loaded_at)
        return
    if not start_empty:
        await _require_no_data_elsewhere(directory, db, last, on_sqlite=on_sqlite)
    # This first start may create `TRUST` and then fail. The empty marker keeps the next start from
    # taking that directory for the sign of an earlier database.
    remember(directory, "")
    remember_load(directory, loaded_at)


async def _require_no_data_elsewhere(
    directory: Path, db: Database, last: str | None, *, on_sqlite: bool
) -> None:
    """Raise ConflictError if `db` is empty only because the directory's data is somewhere else.

    `last` is the database that the marker names, "" after a first start that did not finish, or
    None if there is no marker.
    """
    sqlite_file = directory / FILE_NAME
    # The server was given PostgreSQL, but the directory has a SQLite file from which no data was
    # moved. Only that file's contents decide then.
    if not on_sqlite and not moved_to(directory) and sqlite_file.exists():
        if await _has_data(sqlite_file):
            raise _empty(db, f"{sqlite_file} has a server's data", directory)
        return
    has_older_server_run = last is None and (directory / TRUST).exists()
    if last or has_older_server_run:
        raise _empty(db, f"{directory} was used with {last or 'another database'}", None)


def _empty(db: Database, sign: str, source: Path | None) -> ConflictError:
    """Return the error for an empty database. `sign` says what shows that there was data.

    `source` is the directory from which the data can be moved, or None if a backup is needed.
    """
    command = f"move --from {source} --to URL" if source else "restore FILE"
    return ConflictError(
        f"the database {db.name} is empty, but {sign}; without the groups' rules and stops, every"
        " machine would get the newest release",
        f"bring the data over with `update-server {command}`, or pass --start-empty once",
    )


async def _has_data(file: Path) -> bool:
    db = await Database.open(file, None)
    try:
        async with db.read() as conn:
            has_tables = await conn.run_sync(lambda sync: sync.dialect.has_table(sync, "tokens"))
            return has_tables and await is_used(conn)
    finally:
        await db.close()


def _last_load(directory: Path) -> float:
    try:
        return float((directory / _LOADED_AT).read_text())
    except (FileNotFoundError, ValueError):
        return 0.0


def _remembered(directory: Path) -> str | None:
    """Return what `remember` has recorded, which may be "", or None if there is no marker."""
    try:
        return (directory / _MARKER).read_text(errors="replace").strip()
    except FileNotFoundError:
        return None
