"""Measure the cost of an update check against a channel with 300 releases."""

import json
from pathlib import Path

from release.repository import Repository
from release.repository.testkit_large_channel import VERSIONS, publish_all
from release.signing.keys import KeyDirectory
from services.lib.proc import run
from services.lib.release.version import Version
from services.update.machine.boot import utc_now
from tests.bench.updates import check_probe
from tests.harness.measurements import Row, median_row
from tests.harness.releases.serving import serve_repository
from tools.buildsystem.interpreter import same_python
from tools.workspace import repo_root

UPDATE_KB = 50.0
NO_UPDATE_KB = 20.0
NO_UPDATE_MS = 1000.0
_ROUNDS = 5


def rows(keys: KeyDirectory, root: bytes, work: Path) -> list[Row]:
    """Measure a first check that finds an update, and later checks that find none."""
    repository = Repository(work / "repository", keys)
    publish_all(repository, utc_now())
    (work / "root.json").write_bytes(root)
    with serve_repository(repository.store.directory, root) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        first_size, _ = _check(url, work, VERSIONS[-2])
        sizes, times = zip(*(_check(url, work, VERSIONS[-1]) for _ in range(_ROUNDS)), strict=True)
    cpu_ms = [1e3 * seconds for seconds in times]
    return [
        Row(
            "check, update found: metadata",
            first_size / 1e3,
            "kB",
            UPDATE_KB,
            f"{len(VERSIONS)} releases",
        ),
        Row("check, no update: metadata", max(sizes) / 1e3, "kB", NO_UPDATE_KB),
        median_row("check, no update: CPU time", cpu_ms, "ms", NO_UPDATE_MS, "with Python's start"),
    ]


def _check(url: str, work: Path, running: Version) -> tuple[int, float]:
    argv = (url, work / "root.json", work / "trust", str(running))
    env = {"PYTHONPATH": str(repo_root())}
    size, seconds = json.loads(
        run([*same_python(), "-m", check_probe.__name__, *argv], env=env).text
    )
    return size, seconds
