"""Checks of a released update server's databases, tokens and REST routes."""

from __future__ import annotations

import json
import lzma
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.lib.proc import ProgramFailed
from tests.compatibility.released import recorded
from tests.compatibility.released.programs import get, program, server
from tests.harness.ports import reserve_one
from tests.harness.postgres import postgres
from tests.harness.scenario import expect_equal

_KEEP_MACHINES = ("--gone-after=3650d", "--forget-after=3650d")


def check_sqlite(archive: Path, work: Path) -> str:
    """Serve the data directory, and compare the listings and the routes."""
    sample = recorded.unpack(archive, work)
    with _serving(sample, f"--data-dir={sample / 'data'}") as url:
        summary = _compare_listings(url, sample / "expected")
        released = _routes(archive.with_name("update-server-openapi.json").read_text())
        expect_equal(released - _routes(get(f"{url}/openapi.json")), set(), "the lost routes")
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


def _compare_listings(url: str, expected: Path) -> str:
    tokens = dict(line.split() for line in (expected / "tokens.txt").read_text().splitlines())

    def output(command: str, user: str = "admin") -> str:
        env = {"UPDATECTL_SERVER": url, "UPDATECTL_KEY": tokens[user]}
        return program(*shlex.split(command), env=env)

    def is_accepted(user: str) -> bool:
        try:
            return bool(output("updateservicectl app list", user))
        except ProgramFailed:
            return False

    summary = recorded.expect_outputs(recorded.commands(expected), output, ["last_used_at"])
    accepted = [user for user in ("vera", "revoked") if is_accepted(user)]
    expect_equal(accepted, ["vera"], "the accepted tokens")
    return summary


def _routes(openapi: str) -> set[str]:
    paths = json.loads(openapi)["paths"]
    return {f"{method} {path}" for path, methods in paths.items() for method in methods}
