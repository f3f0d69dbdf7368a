import functools
import json
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from cli.testkit import call
from release.manifest import Policy
from release.repository import add, refresh
from release.testkit import DAY, HOUR, NOW, ONE, make_release, make_repository
from tests.harness.servers import in_thread


@pytest.fixture
def repository(tmp_path):
    made = make_repository(tmp_path)
    add(made, make_release(tmp_path / "work", ONE, made.keys), "alpha", Policy(), NOW)
    return made


@pytest.fixture
def monitor(repository, monkeypatch):
    handler = functools.partial(SimpleHTTPRequestHandler, directory=repository.store.directory)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server, in_thread(server):

        def run(later, *options):
            monkeypatch.setattr("cli.commands.releases.monitor.now", lambda: NOW + later)
            url = f"http://127.0.0.1:{server.server_port}"
            return call(
                "monitor", url, "--root", str(repository.keys.path / "1.root.json"), *options
            )

        yield run


def overdue(done):
    (found,) = json.loads(done.stdout)["repositories"]
    roles = {each["role"]: each["state"] for each in found["roles"] if each["state"] != "ok"}
    return done.exit_code, roles


def test_a_missed_refresh_is_reported_before_the_timestamp_expires(monitor):
    assert overdue(monitor(25 * HOUR, "--json")) == (0, {})
    assert overdue(monitor(25 * HOUR, "--json", "--hours", "24")) == (3, {"timestamp": "expiring"})
    assert overdue(monitor(33 * HOUR, "--json")) == (3, {"timestamp": "expiring"})
    assert overdue(monitor(2 * DAY, "--json")) == (3, {"timestamp": "expired"})
    done = monitor(3 * DAY)
    assert "24 hours ago" in done.stdout
    assert "./strake refresh" in done.stderr


def test_a_channel_that_nobody_renews_is_reported(monitor, repository):
    (repository.keys.path / "private/alpha-1.pem").unlink()
    keys = type(repository.keys)(repository.keys.path, input)
    refresh(type(repository)(repository.store.directory, keys), NOW + 80 * DAY)
    assert overdue(monitor(80 * DAY, "--json")) == (3, {"alpha": "expiring"})


def test_forged_or_missing_metadata_is_a_failure(monitor, repository):
    path = repository.store.directory / "metadata/timestamp.json"
    path.write_text(path.read_text().replace('"2026-11-23', '"2027-11-23'))
    for _ in range(2):
        done = monitor(HOUR, "--json")
        assert (done.exit_code, json.loads(done.stdout)["state"]) == (1, "failed")
        path.unlink(missing_ok=True)
