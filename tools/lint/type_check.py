"""Run mypy, for `./pants check` and `./strake presubmit`, which share its cache.

    python -m tools.lint.type_check STORE MYPY [OPTION...] -- FILE...

The interpreter must have the packages of the project's default Python lock file. STORE is the
directory that holds mypy's caches and Pants' virtualenv, and MYPY the one with mypy's packages.
"""

import os
import sys
from collections.abc import Sequence
from pathlib import Path

from services.lib.proc import Output, run
from services.lib.runtime import locks

PLUGIN = "pants-plugins/"
"""The prefix of the files that import Pants. They are checked against Pants' own virtualenv."""


def main(store: Path, mypy: Path, options: Sequence[str], files: Sequence[str]) -> int:
    """Print what mypy finds, and return its exit status."""
    plugin = [file for file in files if file.startswith(PLUGIN)]
    project = [file for file in files if not file.startswith(PLUGIN)]
    status = 0
    if project:
        status = _run(mypy, store / "mypy/project", [*options, *project])
    if plugin:
        pants = f"--python-executable={store / 'pants-venv/bin/python'}"
        status = _run(mypy, store / "mypy/plugin", [pants, *options, *plugin]) or status
    return status


def _run(mypy: Path, cache: Path, arguments: Sequence[str]) -> int:
    argv = [sys.executable, "-sP", "-m", "mypy", f"--cache-dir={cache}", *arguments]
    env = {"PYTHONPATH": str(mypy)}
    cache.mkdir(parents=True, exist_ok=True)
    with locks.held(cache):  # Two runs at once could leave a cache that mixes their files.
        return run(argv, env=env, base=os.environ, output=Output.TERMINAL, check=False).returncode


if __name__ == "__main__":
    end = sys.argv.index("--")
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:end], sys.argv[end + 1 :]))
