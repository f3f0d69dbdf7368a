"""For tests: the packages of a lock, installed anew, and what tests on them agree upon."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

DIRECTORY = "STRAKE_TEST_COMPILED"
"""The variable that tells `testkit_plugin` which directory `build` has filled."""


def locked_packages(lock: Path, place: Path) -> Path:
    """A directory to import them from, in a virtual environment at `place`."""
    # The interpreter of a test has no pip.
    subprocess.run([sys.executable, "-m", "venv", place], check=True, timeout=120)
    pip = [str(place / "bin/python"), "-m", "pip", "install", "-qq", "--only-binary", ":all:"]
    subprocess.run([*pip, "--require-hashes", "--no-deps", "-r", lock], check=True, timeout=300)
    return next(place.glob("lib/python*/site-packages"))
