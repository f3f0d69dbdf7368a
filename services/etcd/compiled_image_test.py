"""The image's compiled modules load under the image's Python, and HTTP and TLS work in them."""

from pathlib import Path

import pytest

from services.etcd import testkit_compiled
from services.etcd.compiled_modules import MODULES
from services.etcd.testkit_compiled import EXCLUDED, Python, assert_passes

pytestmark = pytest.mark.costly

compiled = testkit_compiled.compiled
python = testkit_compiled.python

USE = "import importlib, sys; print(*[importlib.import_module(n).__file__ for n in sys.argv[1:]])"


def test_all_compiled_modules_are_loaded(python: Python, compiled: Path) -> None:
    done = python("-c", USE, *MODULES)
    files = done.stdout.split()
    assert len(files) == len(MODULES), done.stderr
    assert all(file.startswith(f"{compiled}/") for file in files)


def test_excluded_modules_import_no_compiled_code(python: Python) -> None:
    done = python("-c", f"import sys, {', '.join(EXCLUDED)}; print(*sys.modules)")
    assert set(EXCLUDED) <= set(done.stdout.split()), done.stderr
    assert set(MODULES).isdisjoint(done.stdout.split())


@pytest.mark.time_limit(900)  # It runs hundreds of tests.
def test_the_transport_suite_passes(python: Python) -> None:
    assert_passes(python, "services/lib/transport")
