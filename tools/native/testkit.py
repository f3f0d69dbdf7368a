"""A test helper that installs locked Python packages."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path


def locked_packages(lock: Path, venv: Path) -> Path:
    """Install a lock into a new virtual environment at `venv`, and return its site-packages."""
    # The interpreter that runs the tests has no pip.
    subprocess.run([sys.executable, "-m", "venv", venv], check=True, timeout=120)
    pip = [str(venv / "bin/python"), "-m", "pip", "install", "-qq", "--only-binary", ":all:"]
    subprocess.run([*pip, "--require-hashes", "--no-deps", "-r", lock], check=True, timeout=300)
    return next(venv.glob("lib/python*/site-packages"))
