"""Backups, moves, the migration, and the guard against a lost database."""

import asyncio
import contextlib
import sqlite3

import pytest
import sqlalchemy as sa

from services.update_server import data_dir
from services.update_server.__main__ import main
from services.update_server.errors import ConflictError, DamagedError
from services.update_server.store import audit
from services.update_server.store.database import Database
from tests.harness.postgres import postgres


def fill(db, table, **values):
    """Insert a row, with empty values for the required columns that are not given."""
    for _, name, kind, required, *_ in db.execute(f"PRAGMA table_info({table})").fetchall():
        if required:
            values.setdefault(name, {"TEXT": "", "JSON": "{}"}.get(kind, 0))
    marks = ",".join("?" * len(values))
    db.execute(f"INSERT INTO {table} ({','.join(values)}) VALUES ({marks})", [*values.values()])


def query(directory, statement):
    with contextlib.closing(sqlite3.connect(directory / "server.db")) as db:
        return db.execute(statement).fetchall()


def opening(location, action=None, revision="head"):
    async def run():
        db = await Database.open(location, revision)
        try:
            return action and await action(db)
        finally:
            await db.close()

    return asyncio.run(run())


@pytest.fixture
def old(tmp_path):
    """A data directory with the first schema. Its rollout of 2 stopped, and was then replaced."""
    directory = tmp_path / "old"
    directory.mkdir()
    opening(directory / "server.db", revision="0001")
    with contextlib.closing(sqlite3.connect(directory / "server.db")) as db, db:
        scope = {"app_id": "a", "group_id": "g"}
        fill(db, "applications", id="a")
        fill(db, "groups", app_id="a", id="g", rollout_id=8)
        fill(db, "rollouts", **scope, id=7, version="2", state="superseded", note="1 rolled back")
        fill(db, "rollouts", **scope, id=8, version="3", state="paused", granted=1, brake_failed=1)
        fill(db, "machines", **scope, id="m", target="3", state="gone", error_text="no contact for")
        fill(db, "audit", id=41)
    return directory


def test_the_migration_keeps_stops_and_failures(old):
    opening(old / "server.db")
    assert '"2": {"rollout": "2"' in query(old, "SELECT halts FROM groups")[0][0]
    found = query(old, "SELECT machine_id, version, failure, strike FROM participants")
    assert found == [("m", "3", "silent", "silent")]


@pytest.mark.costly
def test_a_backup_is_private_and_changes_nothing_and_its_restore_pauses(old, tmp_path, capsys):
    file, restore = tmp_path / "backup", ["restore", str(tmp_path / "backup"), f"--data-dir={old}"]
    assert main(["backup", str(file), f"--data-dir={old}"]) == 0
    assert file.stat().st_mode & 0o777 == 0o600
    assert query(old, "SELECT * FROM alembic_version") == [("0001",)]
    assert main(restore) == 1
    with data_dir.locked(old, shared=True):
        assert main([*restore, "--replace"]) == 1
    (old / "server.db-wal").write_bytes(b"of another file")
    assert main([*restore, "--replace"]) == 0
    assert query(old, "SELECT id FROM groups WHERE paused_at > 0") == [("g",)]
    assert len(list(old.glob("replaced-*/server.db*"))) == 2
    file.write_bytes(file.read_bytes()[:20_000])
    assert main([*restore, "--replace"]) == 1
    errors = capsys.readouterr().err
    assert all(each in errors for each in ("--replace", "a server is using", "not an intact"))


def test_a_restore_renews_a_pause_so_that_earlier_orders_wait(old, tmp_path):
    with contextlib.closing(sqlite3.connect(old / "server.db")) as db, db:
        db.execute("UPDATE groups SET paused_at = 5")
    assert main(["restore", str(old / "server.db"), f"--data-dir={tmp_path / 'new'}"]) == 0
    assert query(tmp_path / "new", "SELECT id FROM groups WHERE paused_at > 5") == [("g",)]


def test_a_damaged_database_is_named(old):
    with (old / "server.db").open("r+b") as file:
        file.seek(4096 * 3)
        file.write(b"\xff" * 8192)
    with pytest.raises(DamagedError, match="is damaged") as raised:
        opening(old / "server.db")
    assert "update-server restore" in raised.value.hint


@pytest.mark.costly
def test_the_data_moves_to_postgresql_and_back_and_is_never_left_behind(old, tmp_path):
    def start(location, *, start_empty=False):
        opening(
            location, lambda db: data_dir.require_own_database(old, db, start_empty=start_empty)
        )

    async def add_entry(db):
        async with db.write() as conn:
            await audit.record(conn, audit.SERVER, "app.updated")
            return await conn.scalar(sa.text("SELECT max(id) FROM audit"))

    with postgres(tmp_path / "postgres") as server:
        url, back = server.create_database(), tmp_path / "back"
        with pytest.raises(ConflictError, match="is empty, but .* has a server's data"):
            start(url)
        assert main(["move", f"--from={old}", f"--to={url}"]) == 0
        start(url)
        with pytest.raises(ConflictError, match="is out of date"):
            start(old / "server.db")
        assert opening(url, add_entry) == 42
        assert main(["move", f"--from={url}", f"--to={back}"]) == 0
        assert main(["move", f"--from={back}", f"--to={url}"]) == 1
    opening(old / "server.db")
    for table in ("groups", "rollouts", "machines", "participants"):
        assert query(back, f"SELECT * FROM {table}") == query(old, f"SELECT * FROM {table}")
    (old / "server.db").unlink()
    with pytest.raises(ConflictError, match="is empty, but .* was used with postgresql"):
        start(old / "server.db")
    start(old / "server.db", start_empty=True)


def test_a_damaged_backup_is_refused_and_replaces_nothing(old, tmp_path, capsys):
    file, database = tmp_path / "backup", (old / "server.db").read_bytes()
    assert main(["backup", str(file), f"--data-dir={old}"]) == 0
    whole = file.read_bytes()
    flipped = [whole[:n] + bytes([whole[n] ^ 1]) + whole[n + 1 :] for n in (68, 9000, -80, -5)]
    for damaged in (*flipped, whole[:-8], whole[: len(database)], database[:-8], b""):
        file.write_bytes(damaged)
        assert main(["restore", str(file), f"--data-dir={old}", "--replace"]) == 1
        assert "not an intact backup" in capsys.readouterr().err
    assert (old / "server.db").read_bytes() == database


def test_the_database_from_before_a_restore_is_refused(old):
    assert main(["restore", str(old / "server.db"), f"--data-dir={old}", "--replace"]) == 0
    (former,) = old.glob("replaced-*/server.db")
    with pytest.raises(ConflictError, match="after a later restore"):
        opening(former, lambda db: data_dir.require_own_database(old, db, start_empty=False))


def test_a_second_restore_knows_no_more_than_the_first(old, tmp_path, capsys):
    for day in ("monday", "tuesday"):
        with contextlib.closing(sqlite3.connect(old / "server.db")) as db, db:
            fill(db, "tokens", id=day, digest=day, roles="[]")
            fill(db, "lock_groups", name=day)
            fill(db, "lock_clients", group_name=day, id=day, holding=1)
        assert main(["backup", str(tmp_path / day), f"--data-dir={old}"]) == 0
    for day in ("monday", "tuesday"):
        assert (
            main(["restore", str(tmp_path / day), f"--data-dir={tmp_path / 'new'}", "--replace"])
            == 0
        )
        assert "no database shows what happened" in capsys.readouterr().out
    assert ("tuesday",) in query(tmp_path / "new", "SELECT id FROM lock_clients")


def test_a_restore_keeps_a_later_group_that_was_held(old, tmp_path):
    assert main(["backup", str(tmp_path / "backup"), f"--data-dir={old}"]) == 0
    with contextlib.closing(sqlite3.connect(old / "server.db")) as db, db:
        fill(db, "groups", app_id="a", id="web", paused_at=5)
    assert (
        main(["restore", str(tmp_path / "backup"), f"--data-dir={old}", "--replace", "--no-pause"])
        == 0
    )
    assert query(old, "SELECT paused_at FROM groups WHERE id = 'web'") == [(5,)]
