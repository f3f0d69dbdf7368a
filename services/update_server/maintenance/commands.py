"""The commands `backup`, `restore` and `move`.

A backup is one SQLite file, whichever database it was made of. It has the schema of its source, so
the server that wrote the data can still read it.

All three work through a *snapshot*, which is a verified copy of the data in a temporary SQLite
file.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sqlite3
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import sqlalchemy as sa

from services.lib import files
from services.update_server import data_dir
from services.update_server.errors import ConflictError, DamagedError, InvalidError, ServerError
from services.update_server.maintenance import backup_file, safeguards
from services.update_server.store import postgresql, restore_history
from services.update_server.store.copy import copy, is_used
from services.update_server.store.database import FILE_NAME, Database
from services.update_server.store.migrations import revision_of, upgrade

Place = Path | str
"""A data directory, or the URL of a PostgreSQL database."""
Say = Callable[[str], None]

_NO_IDLE_TIMEOUT = sa.text("SET LOCAL idle_in_transaction_session_timeout = 0")
"""Lifts the connection's usual timeout, for a transaction that waits while data is copied."""
_SERVERS = sa.text(
    "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()"
    " AND application_name = :name AND pid != pg_backend_pid()"
).bindparams(name=postgresql.APPLICATION_NAME)


async def backup(source: Place, file: Path, say: Say) -> None:
    """Write a backup of one moment, also while servers run. The file is replaced whole."""
    if file.is_dir() or not file.absolute().parent.is_dir():
        raise InvalidError(f"cannot write {file}", "name a file in a directory that exists")
    if isinstance(source, Path) and file.resolve() == (source / FILE_NAME).resolve():
        raise InvalidError(f"{file} is the database itself", "name another file")
    with tempfile.TemporaryDirectory(prefix=".backup-", dir=file.parent) as work:
        snapshot = await _snapshot(source, Path(work), say)
        backup_file.seal(snapshot)
        _install(snapshot, file)
    say(f"wrote the backup {file}")


async def restore(file: Path, target: Place, say: Say, *, replace: bool, pause: bool) -> None:
    """Load a backup into `target`. With `replace`, the target may have data already.

    With `pause`, all groups are paused. A rollout may have been stopped after the backup was made,
    and would otherwise go on before an operator has had the chance to stop it again.
    """
    if not file.is_file():
        raise InvalidError(f"there is no file {file}")
    if isinstance(target, Path) and (other := data_dir.moved_to(target)):
        raise ConflictError(
            f"the data of {target} is in {other}",
            "restore into that with --database URL or --data-dir, or name a new data directory",
        )
    with _work_for(target) as work:
        snapshot = work / FILE_NAME
        try:
            has_checksum = backup_file.unpack(file, snapshot)
            async with _opened(snapshot, revision=None) as db:
                await _revision(db)  # Raises unless the file has the data of an update server.
        except (InvalidError, DamagedError) as error:
            cause = f": {error.message}" if isinstance(error, DamagedError) else ""
            raise InvalidError(
                f"{file} is not an intact backup of an update server{cause}",
                "use a file from `update-server backup`; load the output of pg_dump with psql",
            ) from error
        replaced = await _read_replaced(target, work, say) if replace else None
        async with _opened(snapshot) as db, db.write() as conn:
            lines = await safeguards.apply(conn, replaced, time.time(), pause=pause)
        await _load(snapshot, target, say, replace=replace)
    say(f"restored {file} into {_name(target)}")
    if not has_checksum:
        say("the file has no checksum, so only its structure was verified")
    for line in lines:
        say(line)


async def move(source: Place, target: Place, say: Say, *, replace: bool) -> None:
    """Copy the data of stopped servers to another database. The source keeps its rows, unused."""
    with contextlib.ExitStack() as stack:
        if isinstance(source, Path):
            _require_file(source)
            if isinstance(target, Path) and target.resolve() == source.resolve():
                raise InvalidError("--from and --to are the same directory")
            stack.enter_context(data_dir.locked(source, shared=False))
        elif _name(source) == _name(target):
            raise InvalidError("--from and --to are the same database")
        else:
            async with _opened(source, revision=None) as db:
                await _require_no_server(db)
        work = stack.enter_context(_work_for(target, source))
        snapshot = await _snapshot(source, work, lambda _: None)
        async with _retiring(source, _name(target)):
            await _load(snapshot, target, say, replace=replace)
    flag = "--data-dir" if isinstance(target, Path) else "--database"
    say(f"moved the data to {_name(target)}; start the server with {flag} for it")


@contextlib.asynccontextmanager
async def _retiring(source: Place, successor: str) -> AsyncIterator[None]:
    """Record that the data of `source` has moved to `successor`, if the block succeeds.

    A server refuses to use a database with that mark. For a data directory, the mark is a file. In
    PostgreSQL, it is a change that is committed when the block ends.
    """
    if isinstance(source, Path):
        yield
        data_dir.remember(source, successor)
        return
    # The mark is written first, so that a read-only source fails the move before anything is
    # loaded.
    async with _opened(source, revision=None) as db, db.write() as conn:
        await conn.execute(_NO_IDLE_TIMEOUT)
        await conn.run_sync(upgrade)
        await restore_history.change(conn, moved_to=successor)
        yield


async def _read_replaced(target: Place, work: Path, say: Say) -> safeguards.Replaced | None:
    """Read what a restore must keep from the database that it replaces, without changing that.

    For example, a token that was revoked after the backup must stay revoked, and a rollout that was
    stopped must stay stopped. Return None if there is no such database, or if it cannot be read. A
    SQLite file is read from a copy in `work`.
    """
    location = target
    if isinstance(target, Path):
        if not (target / FILE_NAME).exists():
            return None
        location = work / "replaced.db"
    else:
        async with _opened(target, revision=None) as db:
            await _require_no_server(db)
            async with db.read() as conn:
                await restore_history.require_current(conn, db.name)
    try:
        if isinstance(target, Path):
            backup_file.unpack(target / FILE_NAME, Path(location))
        async with _opened(location, revision=None) as db, db.read() as conn:
            # The queries need the current schema. This migration is never committed.
            await conn.run_sync(upgrade)
            return await safeguards.read(conn)
    except (ServerError, sa.exc.DBAPIError, ValueError) as error:
        say(f"cannot read the database that is replaced: {str(error).splitlines()[0]}")
        return None


def _name(place: Place) -> str:
    return str(place.absolute()) if isinstance(place, Path) else postgresql.parse(place).name


@contextlib.asynccontextmanager
async def _opened(location: Path | str, revision: str | None = "head") -> AsyncIterator[Database]:
    """Open a database, and migrate it to a schema revision. With None, its schema stays."""
    db = await Database.open(location, revision)
    try:
        yield db
    finally:
        await db.close()


@contextlib.contextmanager
def _work_for(target: Place, source: Place = "") -> Iterator[Path]:
    """Lock `target` if it is a data directory, and yield a temporary directory for the snapshot.

    If the target is a data directory, the temporary directory is inside it, so that the snapshot
    can be renamed into place. Otherwise it is inside `source` if that is a data directory, or else
    in the system's directory for temporary files.
    """
    with contextlib.ExitStack() as stack:
        if isinstance(target, Path):
            stack.enter_context(data_dir.locked(target, shared=False))
        near = next((place for place in (target, source) if isinstance(place, Path)), None)
        yield Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=".load-", dir=near)))


def _require_file(directory: Path) -> Path:
    """Return a data directory's SQLite file. Raise if it is missing, or its data has moved."""
    if other := data_dir.moved_to(directory):
        raise ConflictError(f"the data of {directory} is in {other}", "name that database's URL")
    if not (directory / FILE_NAME).is_file():
        raise InvalidError(f"{directory} has no {FILE_NAME}", "name the server's data directory")
    return directory / FILE_NAME


async def _revision(db: Database) -> str:
    """Return the revision of a database's schema. Raise InvalidError if it has none."""
    async with db.read() as conn:
        revision = await conn.run_sync(revision_of)
    if revision is None:
        raise InvalidError(f"{db.name} has no data of an update server")
    return revision


async def _snapshot(source: Place, work: Path, say: Say) -> Path:
    """Copy a database into a new SQLite file, and verify that. Raise if its data has moved."""
    file = work / FILE_NAME
    location = _require_file(source) if isinstance(source, Path) else source
    async with _opened(location, revision=None) as db:
        revision = await _revision(db)
        async with db.read() as conn:
            await restore_history.require_current(conn, db.name)
        if isinstance(source, Path):
            await asyncio.to_thread(_copy_file, source / FILE_NAME, file)
        else:
            async with _opened(file, revision) as new, new.write() as conn:
                await copy(db, conn, say)
    async with _opened(file, revision=None) as db:
        await _revision(db)  # Raises unless the file has the data of an update server.
    return file


def _copy_file(source: Path, target: Path) -> None:
    target.touch(0o600)
    try:
        with (
            contextlib.closing(sqlite3.connect(source, timeout=30)) as old,
            contextlib.closing(sqlite3.connect(target)) as new,
        ):
            old.backup(new)
    except sqlite3.Error as error:
        raise InvalidError(f"cannot copy {source}: {error}") from error


async def _load(snapshot: Path, target: Place, say: Say, *, replace: bool) -> None:
    """Make a snapshot the target's data, and record the time of this load in it.

    Of two copies of the data, a server takes the one with the later load for the current one. So
    the time must increase, even if the clock has gone back.
    """
    # Opening the snapshot migrates its schema, and closing it merges SQLite's write-ahead log into
    # the file. Both happen before anything in the target is replaced.
    async with _opened(snapshot) as db, db.write() as conn:
        loaded_at = max(time.time(), (await restore_history.load(conn)).loaded_at + 0.001)
        await restore_history.change(conn, loaded_at=loaded_at)
    if isinstance(target, Path):
        _set_aside(target, say, replace=replace)
        if os.geteuid() == 0:  # The server runs as the directory's owner.
            os.chown(snapshot, target.stat().st_uid, target.stat().st_gid)
        _install(snapshot, target / FILE_NAME)
        # The directory may be marked as moved to PostgreSQL. Record that its own file is in use.
        data_dir.remember(target, FILE_NAME)
        data_dir.remember_load(target, loaded_at)
        return
    async with _opened(target, revision=None) as db:
        await _require_no_server(db)
    async with _opened(snapshot) as source, _opened(target) as db, db.write() as conn:
        if not replace and await is_used(conn):
            raise ConflictError(f"{db.name} has data", "pass --replace to delete it")
        await conn.execute(_NO_IDLE_TIMEOUT)
        await copy(source, conn, say)


def _set_aside(directory: Path, say: Say, *, replace: bool) -> None:
    """Move SQLite's file and its log into a directory of their own."""
    possible = [directory / f"{FILE_NAME}{suffix}" for suffix in ("-wal", "-shm", "")]
    existing = [file for file in possible if file.exists()]
    if (directory / FILE_NAME).exists() and not replace:
        raise ConflictError(f"{directory / FILE_NAME} exists", "pass --replace to set it aside")
    if existing:
        kept = Path(tempfile.mkdtemp(prefix=time.strftime("replaced-%Y%m%d-"), dir=directory))
        for file in existing:
            file.rename(kept / file.name)
        say(f"moved the previous database to {kept}")


def _install(file: Path, target: Path) -> None:
    with file.open("rb") as opened:
        os.fsync(opened.fileno())
    file.replace(target)
    files.sync_directory(target.parent)


async def _require_no_server(db: Database) -> None:
    """Raise ConflictError if an update server is connected to a PostgreSQL database."""
    async with db.read() as conn:
        # A connection that was just closed takes a moment to end.
        for _ in range(10):
            if not await conn.scalar(_SERVERS):
                return
            await conn.rollback()  # Within one transaction, `pg_stat_activity` does not change.
            await asyncio.sleep(0.1)
    raise ConflictError(f"a server is using {db.name}", "stop all servers first")
