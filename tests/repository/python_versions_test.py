"""ruff.toml says truly which code runs on Debian's Python, and which is host-only."""

import re
import tomllib
from collections import deque
from pathlib import Path

import pytest

from tests.repository import import_graph
from tests.repository.import_graph import ROOT, is_within

ENTRY_POINTS = (
    "cli.installed",
    "release.contents.delta.sandbox_main",
    "release.contents.wheel.backend",
    "release.manual.extension",
    "tools.containerfile.launcher",
    "tools.containerfile.pull",
    "tools.native.emit",
)
"""What Debian's Python runs, besides the services and the modules that are named as build steps."""


def expanded(pattern):
    """Return the globs without braces that a pattern of ruff's stands for."""
    choice = re.search(r"\{(.*?)\}", pattern)
    if choice is None:
        return [pattern]
    variants = (pattern.replace(choice[0], each, 1) for each in choice[1].split(","))
    return [glob for variant in variants for glob in expanded(variant)]


@pytest.fixture(scope="module")
def host_only():
    patterns = tomllib.loads(Path("ruff.toml").read_text())["per-file-target-version"]
    globs = [glob for pattern in patterns for glob in expanded(pattern)]
    older = {path for glob in globs for path in ROOT.glob(glob)}
    found = {module for module, path in import_graph.all_files().items() if path not in older}
    assert "cli.app" in found and "services.programs" not in found
    return found


def runs_on_debians_python(module):
    is_step = module.startswith(("release.", "tools.")) and module.endswith((".step", "_step"))
    return is_step or is_within(module, "services") or module in ENTRY_POINTS


def test_debians_python_imports_no_host_only_code(host_only):
    chains = {name: name for name in import_graph.source_files() if runs_on_debians_python(name)}
    assert chains.keys() >= set(ENTRY_POINTS)
    queue = deque(chains)
    while queue:
        module = queue.popleft()
        for name in {*import_graph.imports_of(module), module.rpartition(".")[0]} - chains.keys():
            chains[name] = f"{chains[module]} -> {name}"
            queue.append(name)
    assert sorted(chains[name] for name in host_only & chains.keys()) == []


def test_host_only_code_has_no_future_imports(host_only):
    assert sorted(name for name in host_only if "__future__" in import_graph.imports_of(name)) == []
