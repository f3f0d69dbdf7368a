"""Every scenario, end-to-end test and build step is in a tier of the table of checks."""

import os
from pathlib import Path

import click
import pytest

from cli.commands.testing.torture import torture
from cli.commands.testing.try_ import try_
from cli.hints import resolve_command
from release.workflows.cut.checks import CHECKS as RELEASE_CHECKS
from tests.runner import table

ROOT = Path("source-tree") if Path("source-tree").is_dir() else Path()
CHECKS = table.load()
LISTED = {file for check in CHECKS for file in check.tests}


class Symbols(dict):
    """The names in a BUILD file. An unknown one is a target type, whose calls are recorded."""

    def __init__(self):
        super().__init__(env=lambda name, default=None: default, __defaults__=lambda *_: None)
        self.directory, self.targets = "", {}

    def __missing__(self, kind):
        if kind in __builtins__:
            raise KeyError(kind)
        return lambda **fields: self.add(kind, fields)

    def add(self, kind, fields):
        name = fields.get("name", self.directory.rpartition("/")[2])
        self.targets[f"{self.directory}:{name}"] = {"kind": kind, **fields}


def address(spec, owner):
    directory, _, name = spec.removeprefix("//").partition(":")
    return f"{directory or owner.partition(':')[0]}:{name or directory.rpartition('/')[2]}"


@pytest.fixture(scope="module")
def targets():
    symbols = Symbols()
    for name in ("macros.py", "testing_macros.py"):
        exec((ROOT / "build-support" / name).read_text(), symbols)
    for directory, children, files in os.walk(ROOT):
        children[:] = [name for name in children if name != "dist" and name[0] != "."]
        if "BUILD" in files:
            symbols.directory = str(Path(directory).relative_to(ROOT)).removeprefix(".")
            exec(Path(directory, "BUILD").read_text(), symbols)
    return symbols.targets


def fields_by_test_file(targets):
    """Yield each test file with the fields that its target gives it."""
    for owner, fields in targets.items():
        if fields["kind"] != "python_tests":
            continue
        directory, globs = ROOT / owner.partition(":")[0], fields.get("sources", ["*_test.py"])
        files = {file for glob in globs if glob[0] != "!" for file in directory.glob(glob)}
        files -= {file for glob in globs if glob[0] == "!" for file in directory.glob(glob[1:])}
        for file in files:
            overrides = fields.get("overrides", {}).items()
            own = {k: v for key, each in overrides if file.name in key for k, v in each.items()}
            yield str(file.relative_to(ROOT)), owner, fields | own


def test_every_scenario_is_in_a_tier():
    listed = {check.command[:2] for check in CHECKS}
    offered = {
        (group.name, name)
        for group in (try_, torture)
        for name in group.list_commands(click.Context(group))
    }
    assert len(offered) > 20
    assert offered - listed == set()


@pytest.mark.parametrize("check", [c for c in CHECKS if c.command], ids=lambda check: check.name)
def test_the_command_of_a_check_parses(check, monkeypatch):
    monkeypatch.setenv("STRAKE_RELEASED_SAMPLES", "/")
    command, arguments = resolve_command(list(check.command))
    assert command.make_context(check.name, arguments).args == []


def test_every_end_to_end_test_is_in_a_tier(targets):
    files = {file: fields for file, _, fields in fields_by_test_file(targets)}
    long = {file for file, fields in files.items() if {"e2e", "slow"} & {*fields.get("tags", ())}}
    assert len(long) > 30
    assert long - LISTED == set()
    assert LISTED - files.keys() == set()


def test_every_test_file_has_a_target(targets):
    tops = ("cli", "pants-plugins", "release", "services", "tests", "tools")
    files = {str(f.relative_to(ROOT)) for top in tops for f in (ROOT / top).rglob("*_test.py")}
    assert files - {file for file, _, _ in fields_by_test_file(targets)} == set()


def test_the_release_checks_of_the_table_exist():
    named = {check.release_check for check in CHECKS} - {""}
    assert {"keys", "boot"} <= named <= {check.name for check in RELEASE_CHECKS}


def test_every_build_step_is_in_a_tier(targets):
    todo = []
    for _, owner, fields in fields_by_test_file(targets):
        todo += (address(spec, owner) for spec in fields.get("runtime_package_dependencies", ()))
    built = set()
    while todo:
        if (target := todo.pop()) in targets and target not in built:
            built.add(target)
            todo += (address(spec, target) for spec in targets[target].get("dependencies", ()))
    steps = {target for target, fields in targets.items() if fields["kind"] == "strake_step"}
    assert len(steps) > 30
    # A vendor's brand repeats the default brand's steps, and its cut builds them.
    assert {step for step in steps - built if not step.startswith("os/brands/")} == set()
