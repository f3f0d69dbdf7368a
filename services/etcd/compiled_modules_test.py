"""The image's compiled modules pass the tests of their sources, under the image's Python."""

from __future__ import annotations

import ast
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from services.etcd.compiled_modules import MODULES, SOURCES
from services.lib.compiled import INDEX
from tools.testing.python import image_python, packages

ROOT = Path(__file__).resolve().parents[2]
OUTPUT_DIRS = (ROOT / "os.rootfs/compiled", ROOT / "dist/os.rootfs/compiled")
"""The output directories of Pants: in a test sandbox, and after `./pants package`."""
Python = Callable[..., subprocess.CompletedProcess[str]]
INSTALL = "import pathlib, services.lib.compiled as c; c.install(pathlib.Path({!r}))"
USE = "import importlib, sys; print(*[importlib.import_module(n).__file__ for n in sys.argv[1:]])"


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


def test_all_modules_are_in_the_source_directories() -> None:
    packages = tuple(f"{source}/".replace("/", ".") for source in SOURCES)
    assert [name for name in MODULES if not name.startswith(packages)] == []


def _suspends(node: ast.AST) -> bool:
    return any(isinstance(one, ast.Await | ast.Yield | ast.YieldFrom) for one in ast.walk(node))


@pytest.mark.parametrize("module", MODULES)
def test_no_await_or_yield_in_except_blocks(module: str) -> None:
    """In compiled code the exception would stay active and become the context of later ones."""
    tree = ast.parse((ROOT / f"{module.replace('.', '/')}.py").read_text())
    handlers = [node for node in ast.walk(tree) if isinstance(node, ast.ExceptHandler)]
    assert [handler.lineno for handler in handlers if _suspends(handler)] == []


def test_all_compiled_modules_are_loaded(python: Python, compiled: Path) -> None:
    done = python("-c", USE, *MODULES)
    files = done.stdout.split()
    assert len(files) == len(MODULES), done.stderr
    assert all(file.startswith(f"{compiled}/") for file in files)


EXCLUDED = ("services.etcd.api.raw_text", "services.etcd.rpc.json_syntax")
"""Modules that neither are compiled nor import compiled code, so their tests are not rerun."""


def test_excluded_modules_import_no_compiled_code(python: Python) -> None:
    done = python("-c", f"import sys, {', '.join(EXCLUDED)}; print(*sys.modules)")
    assert set(EXCLUDED) <= set(done.stdout.split()), done.stderr
    assert set(MODULES).isdisjoint(done.stdout.split())


RAFT = (
    "services/etcd/raft/log_test.py",
    "services/etcd/raft/node_test.py",
    "services/etcd/raft/reads_test.py",
    "services/etcd/raft/quorum",
    "services/etcd/raft/tracker",
    "services/etcd/raft/sim/sim_test.py::test_seeds",
    "tests/conformance/raft/traces_test.py",
)


@pytest.mark.time_limit(900)  # Each case runs hundreds of tests.
@pytest.mark.parametrize(
    "suite",
    [
        pytest.param(("services/lib/transport",), id="transport"),
        pytest.param(("services/etcd/mvcc",), id="mvcc"),
        pytest.param(("services/etcd/storage",), id="storage"),
        pytest.param(("services/etcd/api", "services/etcd/state", "services/etcd/rpc"), id="api"),
        pytest.param(("services/etcd/peers",), id="peers"),
        pytest.param(("services/etcd/v2/store", "services/etcd/v2/keys_api"), id="v2"),
        pytest.param(RAFT, id="raft"),
    ],
)
def test_suite(python: Python, suite: tuple[str, ...]) -> None:
    ignored = [f"--ignore={module.replace('.', '/')}_test.py" for module in EXCLUDED]
    options = ("-q", "--disable-warnings", "-p", "no:cacheprovider", *ignored)
    done = python("-m", "pytest", *options, *suite)
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-2000:]
    assert " passed" in done.stdout and "skipped" not in done.stdout
