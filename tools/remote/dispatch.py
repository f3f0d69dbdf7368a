"""The replacement for the step driver that runs a step on a worker.

It starts in the sandbox that Pants prepared for the driver, writes the same outputs and the same
log, and exits with status 0 only if every output has arrived. Pants never caches another status.
"""

import argparse
import os
import re
import sys
import time
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text.sizes import mebibytes
from tools.debian import fetch, lock, toolstree
from tools.remote import action, merkle
from tools.remote.client import Client
from tools.remote.endpoint import Endpoint
from tools.remote.execution import Execution, Result
from tools.remote.protocol import Key
from tools.sandbox.step import StepSpec

_PYTHON_LOCK = Path(__file__).resolve().parents[2] / "3rdparty/debian/forky.lock"
_SANDBOX_DIRECTORIES = ("src", "in", "packages")
_ENV = {"PYTHONPATH": "src", "PATH": "/usr/bin:/bin:/usr/sbin:/sbin"}
_DONE = re.compile(r"done in [\d.]+ s")
_NO_NAMESPACES = re.compile(
    r"^error: cannot (create .*namespace|mount proc|write /proc/self)", re.M
)
_NAMESPACE_HINT = (
    "the worker must let an action create user namespaces and mount /proc; "
    "see docs/release/remote-builds.md"
)


def run_step(
    endpoint: Endpoint,
    spec_file: Path,
    outputs: Sequence[str],
    store: Path,
    log: Callable[[str], None],
) -> Result:
    """Run the step in the current directory on a worker.

    Raises:
        RemoteError: the worker did not return a usable result.
        DebianError: a package that the worker lacks cannot be downloaded.
    """
    spec = StepSpec.parse(spec_file.read_text())
    packages = {
        package for path in (spec.tools, *spec.debs) for package in lock.load_packages(path)
    }
    interpreter = lock.load(_PYTHON_LOCK).subset("cpython315")
    if not toolstree.tree_path(interpreter, store).exists():
        log("unpack the Python interpreter for workers (first use only)")
    python = toolstree.materialise(interpreter, store)
    inputs = action.runtime_files(python) | action.package_files(packages, store)
    for name in (str(spec_file), *filter(os.path.exists, _SANDBOX_DIRECTORIES)):
        inputs |= merkle.scan(Path(name), name)
    request = action.create(
        action.step_command(str(spec_file), outputs),
        _ENV,
        inputs,
        [str(spec.out / name) for name in outputs],
        endpoint.platform(),
        endpoint.step_timeout,
    )

    def provide(missing: Collection[Key]) -> None:
        """Download the packages that the server lacks, so that they can be sent."""
        wanted = set(missing)
        by_digest = {(package.sha256, package.size): package for package in packages}
        to_fetch = [package for key, package in by_digest.items() if key in wanted]
        fetch.ensure(to_fetch, store, log_progress)

    last_logged = time.monotonic()

    def log_progress(progress: fetch.Progress) -> None:
        nonlocal last_logged
        if time.monotonic() - last_logged >= 1.0:
            last_logged = time.monotonic()
            log(f"fetch {progress.bytes_done >> 20} of {mebibytes(progress.bytes)}")

    def report(line: str) -> None:
        # Drop the worker's last line. `main` logs its own when the outputs have been downloaded.
        if not _DONE.fullmatch(line):
            log(line)

    with Client(endpoint) as client:
        return Execution(client, request, report, provide).run(Path())


def describe_failure(name: str, url: str, result: Result) -> str:
    """Return the `error:` and `hint:` lines for a step that failed on a worker."""
    lines = result.stderr.strip().splitlines()
    if _NO_NAMESPACES.search(result.stderr):
        lines = [line for line in lines if not line.startswith("hint: ")]
        return "\n".join([*lines, f"hint: {_NAMESPACE_HINT}"])
    if any(line.startswith("error: ") for line in lines):
        return "\n".join(lines)
    status = f"error: {name} exited with status {result.exit_code} on {url}"
    return "\n".join([status, *(f"  {line}" for line in lines[-15:])])


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line and return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--endpoint", type=Endpoint.load, required=True, help="the server (JSON)")
    parser.add_argument("--store", type=Path, required=True, help="the package and tools store")
    parser.add_argument("--spec", type=Path, required=True, help="the step's spec (JSON)")
    parser.add_argument("outputs", nargs="*", help="the files that the step must produce")
    options = parser.parse_args(argv)
    name = StepSpec.parse(options.spec.read_text()).name
    started = time.monotonic()
    store = options.store.resolve()
    log_path = store / "log" / f"{name.replace('/', '.').replace(':', '-')}.log"
    log_path.parent.mkdir(parents=True, exist_ok=True)
    with log_path.open("w", buffering=1) as log_file:

        def log(line: str) -> None:
            print(line, flush=True)
            log_file.write(f"{time.time():.2f} {line}\n")

        try:
            log(f"send to {options.endpoint.url}")
            result = run_step(options.endpoint, options.spec, options.outputs, store, log)
            if result.exit_code == 0:
                log(f"done in {time.monotonic() - started:.1f} s")
                return 0
            failure = describe_failure(name, options.endpoint.url, result)
        except StrakeError as error:
            failure = StrakeError(f"{name}: {error.message}", error.hint).render()
        except OSError as error:
            failure = f"error: {name}: {error.filename or store}: {error.strerror}"
    print(failure, file=sys.stderr)
    return 1
