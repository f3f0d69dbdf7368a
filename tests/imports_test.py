"""Imports lead one way: also those inside functions, and those for the type checker alone."""

from __future__ import annotations

import ast
from collections.abc import Container, Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
PACKAGES = ("cli", "release", "services", "tools")


def imports(path: Path, modules: Container[str]) -> Iterator[str]:
    for node in ast.walk(ast.parse(path.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            for alias in node.names:
                inner = f"{node.module}.{alias.name}"
                yield inner if inner in modules else node.module


@pytest.fixture(scope="module")
def graph() -> dict[str, set[str]]:
    modules = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
        for package in PACKAGES
        for path in (ROOT / package).rglob("*.py")
        if not path.stem.endswith("_test") and not path.stem.startswith(("testkit", "conftest"))
    }
    assert {"cli.cut", "services.etcd.raft.node"} <= modules.keys()
    return {name: set(imports(path, modules)) for name, path in modules.items()}


def test_there_is_no_circle(graph: dict[str, set[str]]) -> None:
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        pytest.fail(" imports ".join(reversed(error.args[1])))


def test_no_package_needs_the_command_line(graph: dict[str, set[str]]) -> None:
    command_line = {name for name in graph if name.partition(".")[0] == "cli"}
    assert [name for name in graph.keys() - command_line if graph[name] & command_line] == []
