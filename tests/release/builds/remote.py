"""A build on an empty worker that is killed twice, compared with the local build."""

import os
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from services.lib.files import remove_tree
from tests.harness.scenario import ScenarioError, expect
from tests.harness.scenario.context import Context
from tools.buildsystem.pants import BuildError
from tools.remote import execution
from tools.remote.endpoint import Endpoint
from tools.workspace import cache_dir, repo_root

Digests = Mapping[str, str]
"""The SHA-256 of each file of a build, by path."""
Build = Callable[[Endpoint, Callable[[str], None]], Digests]
"""A function that builds on a worker, and passes each line of progress to a callback."""
Log = Callable[[str], None]

_GONE_S = 5.0
_RETURN_S = 600.0


class Worker:
    """A `worker` command on the loopback interface, which keeps its port when it is restarted."""

    def __init__(self, strake: Sequence[str], work: Path) -> None:
        self._command = [*strake, "worker", f"--directory={work}/data", f"--credentials={work}"]
        self._work = work
        self._port = 0
        self._process: subprocess.Popen[str] | None = None

    def start(self) -> Endpoint:
        """Start the worker and wait until it is ready. Raises ScenarioError."""
        log = self._work / "worker.log"
        self._work.mkdir(exist_ok=True)
        with log.open("w") as errors:
            self._process = subprocess.Popen(
                [*self._command, f"--port={self._port}"],
                env={**os.environ, "PYTHONPATH": str(repo_root())},
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )
        assert self._process.stdout is not None
        with self._process.stdout as output:
            url = output.readline().strip()
        expect(url, f"the worker did not start: {log.read_text().strip()}")
        self._port = urlsplit(url).port or 0
        return Endpoint(url, str(self._work / "worker.crt"), str(self._work / "token"))

    def kill(self) -> None:
        """Kill the worker with SIGKILL."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()


def run(context: Context, strake: Sequence[str], local: Digests, build: Build) -> None:
    """Run the scenario.

    Args:
        strake: the command that runs `./strake`.
        local: the result of the local build.

    Raises:
        ScenarioError, BuildError: the scenario failed.
    """
    for path in local:  # so that a file in dist/ can only have come from the worker
        (repo_root() / path).unlink()
    # The cache has room for a kernel build, which /tmp may not have.
    work = Path(tempfile.mkdtemp(prefix="try-remote-", dir=cache_dir()))
    log = context.log
    first = Worker(strake, work / "first")
    second = Worker(strake, work / "second")
    try:
        _lose_worker(first, build, log)
        found = _restart_worker(second, build, log)
    finally:
        first.kill()
        second.kill()
        remove_tree(work)
    paths = sorted(local.keys() | found.keys())
    different = [path for path in paths if local.get(path) != found.get(path)]
    for path in paths:
        verdict = "DIFFERS" if path in different else "same"
        log(f"{verdict:7} {found.get(path, 'missing'):64} {path}")
    expect(
        not different,
        f"{len(different)} of {len(paths)} files differ from the local build",
        "check that two local builds of the target give the same files",
    )
    log("the worker's result is bit-identical to the local build")


def _lose_worker(worker: Worker, build: Build, log: Log) -> None:
    endpoint = replace(worker.start(), timeout=_GONE_S)
    log(f"an empty worker listens on {endpoint.url}; it will be killed and stay away")
    killed = False

    def watch(line: str) -> None:
        nonlocal killed
        if line == execution.RUNNING and not killed:
            killed = True
            worker.kill()
            log("killed the worker")

    try:
        build(endpoint, watch)
    except BuildError as error:
        if not killed or f"lost the connection to {endpoint.url}" not in error.message:
            raise
        log(f"the build failed, as it must: {error.message}")
        return
    raise ScenarioError(
        "the build ended before the worker could be killed", "choose a target with a build step"
    )


def _restart_worker(worker: Worker, build: Build, log: Log) -> Digests:
    endpoint = replace(worker.start(), timeout=_RETURN_S)
    log(f"another empty worker listens on {endpoint.url}; it will be killed and restarted")
    killed = retried = False

    def watch(line: str) -> None:
        nonlocal killed, retried
        retried = retried or execution.RETRYING in line
        if line.startswith("run ") and not killed:  # The driver has started the step's program.
            killed = True
            worker.kill()
            log("killed the worker")
            worker.start()
            log("restarted the worker")

    found = build(endpoint, watch)
    expect(
        retried,
        "the step ended before the worker could be killed",
        "choose a target that takes longer",
    )
    return found
