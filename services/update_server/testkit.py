"""Test helpers: a small signed repository, and the real server in a process of its own."""

from __future__ import annotations

import contextlib
import datetime
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from release.manifest import Policy
from release.repository import Repository, add
from release.testkit import make_release, make_repository
from services.lib.release.version import parse_version

_TOP = Path(__file__).resolve().parents[2]
_START_TIMEOUT = 120


def now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC).replace(microsecond=0)


def signed_repository(directory: Path, *versions: str) -> Repository:
    """Create a repository that is valid now, with `versions` in its channel alpha."""
    repository = make_repository(directory, now())
    for version in versions:
        publish(repository, version)
    return repository


def publish(repository: Repository, version: str, policy: Policy | None = None) -> None:
    sources = repository.store.directory.parent / "releases"
    release = make_release(sources, parse_version(version), repository.keys)
    add(repository, release, "alpha", policy or Policy(), now())


@dataclass(frozen=True)
class Running:
    """A server. `url` has no final slash. `token` is empty unless this start created one."""

    url: str
    token: str
    process: subprocess.Popen[bytes]
    log: Path


@contextlib.contextmanager
def running(directory: Path, *flags: str, repository: Path | None = None) -> Iterator[Running]:
    """Run a server on a free port, with its data and its log below `directory`."""
    directory.mkdir(parents=True, exist_ok=True)
    log = directory / "server.log"
    command = [sys.executable, "-m", "services.update_server", "--listen", "127.0.0.1:0"]
    command += ["--data-dir", str(directory / "data"), *flags]
    command += ["--repository", str(repository)] if repository else []
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(_TOP), *sys.path])}
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, env=environment)
    try:
        deadline = time.monotonic() + _START_TIMEOUT
        while not (url := re.search(r"Listening on (\S+)/\n", log.read_text())):
            assert process.poll() is None, log.read_text()
            assert time.monotonic() < deadline, log.read_text()
            time.sleep(0.05)
        token = re.search(r"Admin token: (\S+)", log.read_text())
        yield Running(url[1], token[1] if token else "", process, log)
    finally:
        process.terminate()
        try:
            process.wait(15)
        finally:
            process.kill()
