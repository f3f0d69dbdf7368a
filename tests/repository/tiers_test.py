"""Every scenario, end-to-end test and build step is in a tier of the table of checks.

Most checks run only before a release, so these tests also find those that could not even start.
"""

import ast
import os
import re
import sys
import tomllib
from pathlib import Path

import click
import pytest

from cli.commands.testing.torture import torture
from cli.commands.testing.try_ import try_
from cli.hints import resolve_command
from release.branding.brand import create
from release.contents.artifacts import artifact_set
from release.contents.drivers import lock as module_lock
from release.workflows.cut.checks import CHECKS as RELEASE_CHECKS
from release.workflows.qualify import table
from services.lib.proc import run
from services.lib.release.version import Version
from tools.brand import load_brand

ROOT = Path("source-tree") if Path("source-tree").is_dir() else Path()
CHECKS = table.load()
LISTED = {file for check in CHECKS for file in check.tests}
MADE_BY_CHECKS = (
    "os/brands/acme",
    "tests/repository/remote:demo",
    "tools/helper.py",
    "tools/part.py",
    "tools/program.py",
)
"""Names that exist only in the trees that checks create."""


class Symbols(dict):
    """The names in a BUILD file. An unknown one is a target type, whose calls are recorded."""

    def __init__(self):
        super().__init__(
            env=lambda name, default=None: default,
            build_file_dir=lambda: self.directory,
            __defaults__=lambda *_: None,
        )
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


def macros():
    symbols = Symbols()
    for path in (ROOT / "build-support").glob("*macros.py"):
        exec(path.read_text(), symbols)
    return symbols


@pytest.fixture(scope="module")
def targets():
    symbols = macros()
    for directory, children, files in os.walk(ROOT):
        children[:] = [name for name in children if name != "dist" and name[0] != "."]
        if "BUILD" in files:
            symbols.directory = str(Path(directory).relative_to(ROOT)).removeprefix(".")
            exec(Path(directory, "BUILD").read_text(), symbols)
    return symbols.targets


@pytest.mark.parametrize(
    ("flavors", "more"),
    [
        ('flavors = ["metal"]', '[[kernel_module]]\nname = "fan"\nextension = "fans"'),
        ('flavors = ["lean"]', '[[container_image]]\nname = "a"\n[remove]\nparts = ["docker"]'),
        ('flavors = ["metal", "lean"]', '[[kernel_module]]\nname = "z"\npackage = "zfs-dkms"'),
        ("metal_only = true", ""),
        ("", ""),
    ],
)
def test_brand_toml_gives_the_targets_that_a_release_needs(tmp_path, targets, flavors, more):
    path = create(tmp_path, "acme").directory / "brand.toml"
    text = re.sub(r"(?m)^flavors = .*", flavors, path.read_text())
    text = text.replace("\npackages = []", '\npackages = ["jq"]')
    path.write_text(text.replace("architectures = []", 'architectures = ["arm64"]') + more)
    symbols, brand = macros(), load_brand(path.parent)
    symbols.directory = "os/brands/acme"
    symbols["brand_targets"](tomllib.loads(path.read_text()), has_containerfile=False)
    known = targets | symbols.targets
    needed, todo = set(), list(artifact_set(ROOT, brand, Version(400, 0, 0)).targets)
    while todo:
        needed.add(name := todo.pop())
        if known[name]["kind"] == "strake_step":
            inputs = (*known[name].get("dependencies", ()), *known[name].get("debs", ()))
            todo += {address(spec, name) for spec in inputs} - needed
    assert "os/rootfs:compiled" in needed
    assert not [name for name in needed if name.startswith("os/interpreted:")]
    assert ("os/kernel:kernel" in needed) == brand.has_own_kernel
    assert ("os/brands/acme:modules" in needed) == bool(brand.kernel_modules)
    assert ("os/brands/acme:module-debs" in needed) == module_lock.is_needed(brand)
    assert "os/brands/acme:arm64-installed" in needed


def test_only_boot_and_push_use_the_image_without_compiled_modules(targets):
    sources = (
        path for top in ("cli", "release", "tests/bench") for path in (ROOT / top).rglob("*")
    )
    texts = (
        path for path in sources if path.suffix in (".py", ".toml") and "_test" not in path.stem
    )
    users = [
        str(path.relative_to(ROOT)) for path in texts if b"os/interpreted" in path.read_bytes()
    ]
    assert users == ["cli/work_tree_images.py"]
    for name in ("os/rootfs:tree-layer", "os/image:metal-tree-layer"):
        assert "os/rootfs:compiled" in targets[name]["dependencies"]
    assert "os/rootfs:compiled" not in targets["os/interpreted:metal-tree-layer"]["dependencies"]
    assert "root.slot" not in targets["os/interpreted:metal"]["outputs"]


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


def test_the_change_tier_builds_nothing(targets):
    files = fields_by_test_file(targets)
    building = {file for file, _, fields in files if fields.get("runtime_package_dependencies")}
    assert len(building) > 30
    assert building - LISTED == set(), "add these tests to tests/checks.toml"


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


@pytest.mark.costly
def test_every_test_file_of_the_table_can_be_collected():
    options = ("--collect-only", "-q", "--assert=plain", "-p", "no:cacheprovider")
    argv = [sys.executable, "-m", "pytest", "--import-mode=importlib", *options, *sorted(LISTED)]
    done = run(argv, base=os.environ, check=False)
    assert done.returncode == 0, done.text[-5000:] + done.stderr.decode()
    assert LISTED - set(re.findall(r"(?m)^(\S+?)::", done.text)) == set()


def test_the_paths_of_the_table_exist():
    patterns = {pattern for check in CHECKS for pattern in check.paths}
    assert len(patterns) > 80
    assert {pattern for pattern in patterns if not path_exists(pattern)} == set()


def test_every_source_file_has_an_area():
    tops = ("cli", "release", "services", "tests", "tools")
    files = {str(file.relative_to(ROOT)) for top in tops for file in (ROOT / top).rglob("*.py")}
    sources = {file for file in files if not file.endswith("_test.py")}
    assert {file for file in sources if not table.has_area(file)} == set(), "see tests/checks.toml"


def test_the_modules_paths_and_targets_that_checks_name_exist(targets):
    sources = (path for top in ("cli", "tests") for path in (ROOT / top).rglob("*.py"))
    files = {path for path in sources if not path.stem.endswith(("_test", "testkit"))}
    files |= {Path(file) for file in LISTED if file.startswith("tests/")}
    named = {(str(file), word) for file in files for word in names_in(file)}
    named |= {(check.name, word) for check in CHECKS for word in check.command}
    assert len(named) > 1000
    assert sorted((where, word) for where, word in named if is_missing(word, targets)) == []


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("release.workflows.qualify.release_check", False),
        ("tests.runner.gone", True),
        ("os/image:strake", False),
        ("os/image:gone", True),
        ("tests/bench/results.json", False),
        ("tests/bench/gone.json", True),
    ],
)
def test_a_missing_name_is_noticed(targets, name, expected):
    assert is_missing(name, targets) == expected


def names_in(file):
    """Yield a module's strings and imports, including the imports inside functions."""
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.JoinedStr):
            node.values = []  # The parts of an f-string are not whole names.
        elif isinstance(node, ast.ImportFrom):
            yield node.module
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value


def is_missing(name, targets):
    """Return whether a string has the form of one of our names, but names nothing."""
    top = "(3rdparty|build-support|cli|os|release|services|tests|tools)"
    if name.startswith(MADE_BY_CHECKS):
        return False
    if re.fullmatch(rf"{top}(/[\w-]+)*:[\w-]*\w", name):
        return name not in targets
    if re.fullmatch(rf"{top}(/[\w.-]+)+", name):
        return not any(map(path_exists, (name, f"docs/{name}", f"docs/{name}.md")))
    if re.fullmatch(rf"{top}(\.\w+){{2,}}", name):
        path = name.replace(".", "/")
        return not any(map(path_exists, (path, f"{path}.py", path.replace("_pb2", ".proto"))))
    return False


def path_exists(pattern):
    """The manual is not part of the target `//:tree`, and so is beside it in a sandbox."""
    return any((Path() if pattern.startswith("docs/") else ROOT).glob(pattern.rstrip("/")))
