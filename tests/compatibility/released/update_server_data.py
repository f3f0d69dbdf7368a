"""Checks of a released update server's databases, tokens and REST routes.

A *sample* has the data that such a server stored, and its recorded outputs in `expected`. It has
three API tokens: `admin`, the viewer `vera`, and `revoked`. Each check starts this tree's server on
that data, and expects the same outputs. `suite` calls the checks, which return a one-line summary.
"""

import json
import lzma
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx

from services.lib.omaha.messages import UpdateCheck
from services.lib.omaha.wire import parse_response
from services.lib.proc import ProgramFailed
from tests.compatibility.released import recorded, update_server_changes
from tests.compatibility.released.programs import get, program, server
from tests.harness.ports import reserve_one
from tests.harness.postgres import postgres
from tests.harness.scenario import expect, expect_equal

_NOT_COMPARED = ("last_used_at", "pilots", "soaked_at", "was_paused")
"""A field that follows the clock, and three that have been removed."""
_KEEP_MACHINES = ("--gone-after=3650d", "--forget-after=3650d")
"""A sample's machines have been silent since it was recorded. The server must not expire them."""


def check_sqlite(archive: Path, work: Path) -> str:
    """Serve the data directory and any backup, and compare the listings and the routes."""
    sample = recorded.unpack(archive, work)
    update_server_changes.correct(archive.parent.name, sample / "expected")
    with _serving(sample, f"--data-dir={sample / 'data'}") as url:
        summary = _compare_listings(url, sample / "expected")
        released = _routes(archive.with_name("update-server-openapi.json").read_text())
        expect_equal(released - _routes(get(f"{url}/openapi.json")), set(), "the lost routes")
        _call_routes(url, released, _tokens(sample / "expected"))
        if (checks := sample / "expected/next-checks.jsonl").exists():
            summary += f", {_compare_update_checks(url, checks)}"
    if (backup := sample / "backup.db").exists():
        restored = f"--data-dir={work / 'restored'}"
        program("update-server", "restore", backup, restored, "--no-pause")
        with _serving(sample, restored) as url:
            summary += f", {_compare_listings(url, sample / 'expected')} of the backup"
    return f"{summary}, {len(released)} routes"


def check_postgresql(dump: Path, work: Path) -> str:
    """Load the dump into an empty database, serve it, and compare the listings."""
    sample = recorded.unpack(dump.with_name("update-server.tar.xz"), work)
    with postgres(work / "postgres") as database_server:
        database = database_server.create_database()
        database_server.restore(database, lzma.decompress(dump.read_bytes()))
        with _serving(sample, f"--database={database}", f"--data-dir={work / 'data'}") as url:
            return _compare_listings(url, sample / "expected-postgresql")


@contextmanager
def _serving(sample: Path, *storage: str) -> Iterator[str]:
    address = f"127.0.0.1:{reserve_one()}"
    options = (f"--repository={sample / 'releases'}", f"--listen={address}", *_KEEP_MACHINES)
    ready = f"http://{address}/openapi.json"
    with server("update-server", *options, *storage, ready=ready, work=sample):
        yield f"http://{address}"


def _tokens(expected: Path) -> dict[str, str]:
    return dict(line.split() for line in (expected / "tokens.txt").read_text().splitlines())


def _call_routes(url: str, routes: set[str], tokens: dict[str, str]) -> None:
    """Request every route, to check that the server still handles it.

    Requests other than GET use the viewer's token, so that they are refused and change no data. A
    refusal counts as handled, unless it is the response to an unknown route.
    """
    names = {"app_id": "os", "group_id": "db", "rollout_id": "6"}
    with httpx.Client(base_url=url, timeout=60, trust_env=False) as http:
        no_route = http.get("/api/v1/no-such-route").text
        for route in sorted(routes):
            method, path = re.sub(r"{(\w+)}", lambda name: names.get(name[1], "x"), route).split()
            token = tokens["admin" if method == "get" else "vera"]
            response = http.request(method, path, headers={"Authorization": f"Bearer {token}"})
            is_refused = response.status_code in (400, 403, 404) and response.text != no_route
            expect(response.is_success or is_refused, f"{route}: {response.text}")


def _compare_listings(url: str, expected: Path) -> str:
    tokens = _tokens(expected)

    def output(command: str, user: str = "admin") -> str:
        env = {"UPDATECTL_SERVER": url, "UPDATECTL_KEY": tokens[user]}
        return update_server_changes.without_additions(program(*shlex.split(command), env=env))

    def is_accepted(user: str) -> bool:
        try:
            return bool(output("updateservicectl app list", user))
        except ProgramFailed:
            return False

    summary = recorded.expect_outputs(recorded.commands(expected), output, _NOT_COMPARED)
    accepted = [user for user in ("vera", "revoked") if is_accepted(user)]
    expect_equal(accepted, ["vera"], "the accepted tokens")
    return summary


def _compare_update_checks(url: str, file: Path) -> str:
    """Send the machines' next update checks in their recorded order, and compare the responses."""
    checks = [json.loads(line) for line in file.read_text().splitlines()]
    with httpx.Client(base_url=url, timeout=60, trust_env=False) as http:
        for check in checks:
            response = http.post("/v1/update/", content=check["request"])
            expect(response.is_success, f"{check['machine']}: {response.text}")
            (app,) = parse_response(response.content).apps
            offer = app.update_check or UpdateCheck(error="no update check")
            reason = offer.reason.code if offer.reason else ""
            expect_equal(
                (offer.error, offer.version, reason, offer.hold_reboot),
                ("", check["version"], check["reason"], check["hold_reboot"]),
                f"the response to {check['machine']}",
            )
    return f"{len(checks)} update checks"


def _routes(openapi: str) -> set[str]:
    paths = json.loads(openapi)["paths"]
    return {f"{method} {path}" for path, methods in paths.items() for method in methods}
