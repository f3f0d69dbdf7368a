"""Python interpreters and packages for tests, from the lock files."""

import os
import shlex
import shutil
import sys
import tempfile
from pathlib import Path

from services.lib.proc import run
from tests.harness import host_imports
from tests.harness.programs import package_tree
from tools.buildsystem.cache import INSTALL_TIMEOUT_S, content_key, create_once, pip_install
from tools.debian import toolstree
from tools.workspace import cache_dir

_LOCKS = Path(__file__).resolve().parents[2] / "3rdparty/python"


def packages(lock_name: str, version: str = "") -> Path:
    """Return a directory with the packages of `3rdparty/python/<lock_name>.lock`.

    They are installed into the cache on first use. `version` selects a CPython version other than
    the running one. The test needs HOME, XDG_CACHE_HOME and pip's settings in its environment.
    """
    lock = _LOCKS / f"{lock_name}.lock"
    target = cache_dir() / "test-packages" / content_key([lock.read_bytes(), version.encode()])

    def install(staging: Path) -> None:
        with tempfile.TemporaryDirectory() as venv:  # The interpreter under Pants has no pip.
            run([sys.executable, "-m", "venv", venv])
            argv = [f"{venv}/bin/python", *pip_install(lock, staging, version), "--no-compile"]
            run(argv, base=os.environ, timeout=INSTALL_TIMEOUT_S)

    create_once(target, install)
    return target


def image_python(directory: Path) -> Path:
    """Create a virtual environment of the image's Python in `directory`, and return its python.

    It imports the image's Debian packages first. Everything else, such as pytest and the wheels
    that the image ships, comes from the default lock. It can import host-only code too.
    """
    root = package_tree("image")
    name = (root / "usr/bin/python3").resolve().name
    *loader, program = toolstree.program(root, f"usr/bin/{name}")
    python = directory / "bin/python3"
    python.parent.mkdir(parents=True)
    # --argv0 makes this script `sys.executable`, so that child processes use the loader too.
    python.write_text(
        f'#!/bin/sh\nexec {shlex.join(loader)} --argv0 "$0" {shlex.quote(program)} "$@"\n'
    )
    python.chmod(0o755)
    (directory / "pyvenv.cfg").write_text(f"home = {root / 'usr/bin'}\n")
    site = directory / "lib" / name / "site-packages"
    site.mkdir(parents=True)
    locked = packages("default", name.removeprefix("python"))
    (site / "packages.pth").write_text(f"{root / 'usr/lib/python3/dist-packages'}\n{locked}\n")
    shutil.copy(host_imports.__file__, site)
    (site / "host_imports.pth").write_text("import host_imports; host_imports.install()\n")
    return python
