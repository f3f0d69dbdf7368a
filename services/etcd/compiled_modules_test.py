"""The modules that mypyc compiles keep to its restrictions."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

from services.etcd.compiled_modules import MODULES, SOURCES

ROOT = Path(__file__).resolve().parents[2]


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
