"""What a group's credential closes, on the real server."""

import asyncio
import os
import subprocess
import sys

import httpx
import pytest

from services.update_server.api.testkit import Api, eventually
from services.update_server.auth.closed import Closed
from services.update_server.store import schema
from services.update_server.store.database import Database
from services.update_server.testkit import running, signed_repository

LOCK = {"client_params": {"id": "a", "group": "default"}}


@pytest.mark.parametrize(
    ("name", "is_closed"),
    [
        ("targets/stable/1.0.0/abc.disk.raw", True),
        ("metadata/3.stable.json", True),
        ("metadata/1.stable-1.0.0.json", True),
        ("targets/alpha/1.0.0/abc.disk.raw", False),
        ("metadata/3.alpha.json", False),
        ("metadata/3.snapshot.json", False),
        ("metadata/timestamp.json", False),
    ],
)
def test_a_group_closes_only_its_channel(name, is_closed):
    assert Closed(channels=frozenset({"stable"})).has_file(name) is is_closed
    assert Closed(everything=True).has_file(name)


@pytest.fixture
def repository(tmp_path):
    return signed_repository(tmp_path, "1.0.0").store.directory


def statuses(server, repository, **login):
    """Return the server's answers to a download and to a request for a lock."""
    file = next(path for path in (repository / "targets/alpha").rglob("*") if path.is_file())
    with httpx.Client(base_url=server.url, trust_env=False, **login) as http:
        download = http.get(f"/repository/{file.relative_to(repository)}")
        lock = http.post("/v1/pre-reboot", json=LOCK, headers={"fleet-lock-protocol": "true"})
    assert ("public" in download.headers.get("Cache-Control", "")) <= (not login)
    return download.status_code, lock.status_code


def api_of(server, token):
    return Api(httpx.Client(base_url=server.url, trust_env=False), token)


@pytest.mark.costly
def test_a_credential_closes_files_and_locks_unless_an_upgrade_has_left_them_open(
    tmp_path, repository
):
    with running(tmp_path, repository=repository) as server:
        admin, api = server.token, api_of(server, server.token)
        assert statuses(server, repository) == (200, 200)
        api("PATCH", "apps/os/groups/alpha", {"require_credential": True})
        assert statuses(server, repository) == (401, 401)
        assert statuses(server, repository, auth=("x", admin)) == (401, 401)
        token = api.as_user("machines", "machine:alpha").token
        assert statuses(server, repository, auth=("x", token)) == (200, 200)
        api("PATCH", "apps/os", {"open_access": True})
    with running(tmp_path, repository=repository) as server:
        assert statuses(server, repository) == (200, 200)
        api_of(server, admin)("PATCH", "apps/os/groups/alpha", {"require_credential": False})
    # The opening was for what was closed at the upgrade, and not for what is closed later.
    with running(tmp_path, repository=repository) as server:
        api_of(server, admin)("PATCH", "apps/os/groups/alpha", {"require_credential": True})
        assert statuses(server, repository) == (401, 401)


def test_the_upgrade_keeps_a_server_with_machines_open(tmp_path):
    async def upgraded():
        old = await Database.open(tmp_path / "server.db", "0004")
        async with old.write() as conn:
            await conn.exec_driver_sql(
                "INSERT INTO applications VALUES ('os', '', '', '', TRUE, '', '', 0)"
            )
            await conn.execute(schema.lock_groups.insert().values(name="default", slots=1))
        await old.close()
        db = await Database.open(tmp_path / "server.db")
        async with db.read() as conn:
            row = (await conn.execute(schema.applications.select())).one()
        await db.close()
        return row

    assert asyncio.run(upgraded()).open_access


@pytest.mark.costly
def test_the_admin_token_stays_out_of_the_journal(tmp_path):
    log, data = tmp_path / "journal", tmp_path / "data"
    with log.open("wb") as output:
        stream = f"{log.stat().st_dev}:{log.stat().st_ino}"
        variables = {"JOURNAL_STREAM": stream, "PYTHONPATH": os.pathsep.join(sys.path)}
        command = ["-m", "services.update_server", "--listen=127.0.0.1:0", f"--data-dir={data}"]
        server = subprocess.Popen(
            [sys.executable, *command], stdout=output, stderr=output, env=os.environ | variables
        )
    try:
        eventually(lambda: "Listening" in log.read_text())
    finally:
        server.terminate()
        server.wait()
    assert "upd_" not in log.read_text()
    assert (data / "admin-token").read_text().startswith("upd_")
    assert (data / "admin-token").stat().st_mode & 0o777 == 0o600
