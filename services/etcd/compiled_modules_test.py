"""The image's compiled modules load under the image's Python, and HTTP and TLS work in them."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

from services.etcd import testkit_compiled
from services.etcd.compiled_modules import MODULES, SOURCES
from services.etcd.testkit_compiled import EXCLUDED, ROOT, Python, assert_passes

compiled, python = testkit_compiled.compiled, testkit_compiled.python

USE = "import importlib, sys; print(*[importlib.import_module(n).__file__ for n in sys.argv[1:]])"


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


@pytest.mark.full_size
def test_all_compiled_modules_are_loaded(python: Python, compiled: Path) -> None:
    done = python("-c", USE, *MODULES)
    files = done.stdout.split()
    assert len(files) == len(MODULES), done.stderr
    assert all(file.startswith(f"{compiled}/") for file in files)


def test_excluded_modules_import_no_compiled_code(python: Python) -> None:
    done = python("-c", f"import sys, {', '.join(EXCLUDED)}; print(*sys.modules)")
    assert set(EXCLUDED) <= set(done.stdout.split()), done.stderr
    assert set(MODULES).isdisjoint(done.stdout.split())


@pytest.mark.full_size
@pytest.mark.time_limit(900)  # It runs hundreds of tests.
def test_the_transport_suite_passes(python: Python) -> None:
    assert_passes(python, "services/lib/transport")
