"""Run tests against the image's compiled modules, under the image's Python."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from services.lib.runtime.compiled import INDEX
from tests.harness.python import image_python, packages

ROOT = Path(__file__).resolve().parents[2]
OUTPUT_DIRS = (ROOT / "os.rootfs/compiled", ROOT / "dist/os.rootfs/compiled")
"""The output directories of Pants: in a test sandbox, and after `./pants package`."""
Python = Callable[..., subprocess.CompletedProcess[str]]
INSTALL = "import pathlib, services.lib.runtime.compiled as c; c.install(pathlib.Path({!r}))"
EXCLUDED = ("services.etcd.api.raw_text", "services.etcd.rpc.json_syntax")
"""Modules that neither are compiled nor import compiled code, so their tests are not rerun."""


@pytest.fixture(scope="module")
def compiled() -> Path:
    """The directory of compiled modules that the image ships."""
    for directory in OUTPUT_DIRS:
        if (directory / INDEX).is_file():
            return directory
    pytest.fail("no compiled modules: ./pants package os/rootfs:compiled")


@pytest.fixture(scope="module")
def python(compiled: Path, tmp_path_factory: pytest.TempPathFactory) -> Python:
    """A function that runs the image's Python. It and its children use the compiled modules."""
    venv = tmp_path_factory.mktemp("venv")
    program = image_python(venv)
    (site,) = venv.glob("lib/*/site-packages")
    # The tests' generated client stubs need a newer grpcio than Debian's. The server uses neither.
    (site / "grpc").symlink_to(
        packages("default", site.parent.name.removeprefix("python")) / "grpc"
    )
    (site / "sitecompiled.pth").write_text(f"{ROOT}\n{INSTALL.format(str(compiled))}\n")
    env = {**os.environ, "PYTHONPATH": str(ROOT), "PYTHONPYCACHEPREFIX": str(venv / "pycache")}
    return lambda *args: subprocess.run(
        [program, *args], env=env, cwd=ROOT, capture_output=True, text=True, timeout=1200
    )


def assert_passes(python: Python, *suite: str) -> None:
    """Run the tests in these files and directories."""
    ignored = [f"--ignore={module.replace('.', '/')}_test.py" for module in EXCLUDED]
    options = ("-q", "--disable-warnings", "-p", "no:cacheprovider", *ignored)
    done = python("-m", "pytest", *options, *suite)
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-2000:]
    assert " passed" in done.stdout and "skipped" not in done.stdout
