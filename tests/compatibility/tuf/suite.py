"""Run a checkout of the official TUF conformance suite against the update client.

    ./pants run tests/compatibility/tuf/suite.py -- DIR

The exit status is 0 if all tests passed and none was skipped.
"""

import argparse
import os
import re
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from services.lib.proc import run
from tests.compatibility.tuf import client

_TESTS = "tuf_conformance"
_TIMEOUT = 3600
"""In seconds. The suite is slow because each test starts the client several times."""
_ALL_PASSED = re.compile(r"[1-9]\d* passed in .*")


def main(argv: Sequence[str] | None = None) -> int:
    """Run the suite, print its output and return the exit status."""
    parser = argparse.ArgumentParser(prog="suite", description=__doc__)
    parser.add_argument("checkout", type=Path, help="a checkout of tuf-conformance")
    checkout: Path = parser.parse_args(argv).checkout.absolute()
    if not (checkout / _TESTS).is_dir():
        print(
            f"error: {checkout} is not a checkout of the suite: missing {_TESTS}", file=sys.stderr
        )
        return 2
    with tempfile.TemporaryDirectory(prefix="strake-tuf-") as scratch:
        last = _run(checkout, _entrypoint(Path(scratch)))
    return 0 if _ALL_PASSED.fullmatch(last.strip("= ")) else 1


def _run(checkout: Path, entrypoint: Path) -> str:
    """Run pytest on the suite, and return its final summary line."""
    lines = [""]

    def show(line: str) -> None:
        print(line, flush=True)
        lines.append(line)

    path = os.pathsep.join([str(checkout), *(entry for entry in sys.path if entry)])
    command: list[str | Path] = [
        sys.executable, "-B",
        "-m", "pytest", "-q", "-ra",
        "-p", "no:cacheprovider",
        "--rootdir", checkout,
        "--entrypoint", entrypoint,
        checkout / _TESTS,
    ]  # fmt: skip
    run(
        command,
        env={"PYTHONPATH": path},
        timeout=_TIMEOUT,
        check=False,
        on_line=show,
    )
    return lines[-1]


def _entrypoint(directory: Path) -> Path:
    """Write a wrapper script for the client, since the suite expects a single executable."""
    command = directory / "client"
    command.write_text(f'#!/bin/sh\nexec "{sys.executable}" -B "{client.__file__}" "$@"\n')
    command.chmod(0o755)
    return command


if __name__ == "__main__":
    sys.exit(main())
