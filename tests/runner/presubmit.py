"""Choose what `./strake presubmit` checks for one change.

By default, that is the unit tests beside the changed files, and the tests of the rules that the
change can break. Finding these does not need Pants. The tests that depend on the change do.
"""

import ast
import os
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from release.source_tree.git import WorkTree
from release.workflows.qualify import table
from release.workflows.qualify.table import Check, Tier
from services.lib.proc import run
from tools.lab.mode import Mode

_CODE = ("cli/", "pants-plugins/", "release/", "services/", "tests/", "tools/")
_TESTS_ELSEWHERE = {
    "*.py": ("tests/repository/idioms_test.py",),
    "*.md": ("tests/repository/docs/*_test.py", "cli/docs_test.py"),
    "docs/*": ("tests/repository/docs/*_test.py",),
    "*BUILD": ("tests/repository/tiers_test.py",),
    "tests/checks.toml": ("tests/repository/tiers_test.py", "release/workflows/qualify/*_test.py"),
    "build-support/*": ("tests/repository/*_test.py",),
    "pants": ("tests/repository/setup_test.py",),
    "pants.toml": ("tests/repository/setup_test.py",),
    "strake": ("tests/repository/setup_test.py",),
    "conftest.py": ("tests/plugins/*_test.py",),
    "3rdparty/python/*": ("tests/repository/shadowing_test.py",),
    "3rdparty/debian/*": ("tools/debian/*_test.py",),
    "os/*/overlay/*": ("tests/repository/rootfs/*_test.py",),
    "os/brands/*": ("tools/brand/*_test.py",),
    "os/image/formats/*": ("tools/formats/*_test.py",),
    "os/kernel/*": ("tools/kernel/*_test.py",),
    "os/packages/*": ("tools/debian/*_test.py",),
    "os/selinux/*": ("tools/selinux/*_test.py",),
}
"""The tests that are not beside the files that they test. In a key, `*` matches slashes too."""
_STRUCTURE_TESTS = (
    "tests/repository/imports_test.py",
    "tests/repository/package_maps_test.py",
    "tests/repository/tiers_test.py",
)
_PAGE_INPUTS = (
    *("cli/*", "*/cli/*", "*ctl/*", "*/api/*", "*/settings/*", "*flags*", "*/__main__.py"),
    *("*.toml", "os/*/usr/bin/*", "tests/bench/results.json", "tools/brand/*"),
)
_DEFINES_PAGES = re.compile(rb"\b(argparse|click|services\.lib\.cli|(benchmarks|measured)\.md)\b")
"""Marks the other files that define a command, or that quote a figure."""
_INVENTORY_INPUTS = {
    "lean": ("os/rootfs/*", "os/packages/packages.*"),
    "metal": ("os/metal/*", "os/packages/packages.*"),
}
_DEFINE_PATHS = ("*.toml", "*.lock", "*/sysusers.d/*", "*/tmpfiles.d/*", "*/system-preset/*")
"""The inputs of the image whose content says which files or accounts it has."""


@dataclass(frozen=True, slots=True)
class SourceChange:
    """The files that differ from the commit at which the change began.

    Attributes:
        added_or_removed: those of the `paths` that only one side has.
        alters_imports: whether a module or a table of parts has come, gone or changed its imports.
    """

    paths: tuple[str, ...]
    added_or_removed: tuple[str, ...] = ()
    alters_imports: bool = False

    @classmethod
    def since(cls, tree: WorkTree, revision: str) -> SourceChange:
        """Compare the work tree with a branch or commit. Raises GitError."""
        paths = tuple(p for p in tree.changed_since(revision) if not _is_installed(tree.root, p))
        if not paths:
            return cls(())
        before = tree.read_files(tree.merge_base(revision), *map(Path, paths))
        one_sided = [p for p in paths if (Path(p) in before) != os.path.lexists(tree.root / p)]

        def alters_imports(path: str) -> bool:
            if path in one_sided or path.endswith("/__init__.py"):
                return True
            file = tree.root / path
            return file.is_file() and _imports(before[Path(path)]) != _imports(file.read_bytes())

        modules = (path for path in paths if path.endswith(".py"))
        return cls(paths, tuple(one_sided), any(map(alters_imports, modules)))

    def may_outdate_pages(self, root: Path) -> bool:
        """Return whether a command, a setting, a check, a route or a figure may have changed."""
        sources = [path for path in self.paths if not path.endswith("_test.py")]
        files = (root / path for path in sources if (root / path).is_file())
        if _matching(sources, _PAGE_INPUTS):
            return True
        return any(_DEFINES_PAGES.search(file.read_bytes()) for file in files)

    def outdated_inventories(self) -> list[str]:
        """Return the flavors whose image has gained or lost a file, a unit or an account."""
        paths = [*self.added_or_removed, *_matching(self.paths, _DEFINE_PATHS)]
        return [flavor for flavor, inputs in _INVENTORY_INPUTS.items() if _matching(paths, inputs)]


def _is_installed(root: Path, path: str) -> bool:
    """Return whether a file is part of a virtual environment that git does not ignore."""
    marks = ("pyvenv.cfg", "conda-meta")
    return any((root / parent / mark).exists() for parent in Path(path).parents for mark in marks)


def _imports(source: bytes) -> set[str]:
    try:
        nodes = ast.walk(ast.parse(source))
    except SyntaxError:  # The linter reports it.
        return set()
    return {ast.dump(node) for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)}


def _matching(paths: Iterable[str], patterns: Sequence[str]) -> list[str]:
    return [path for path in paths if any(fnmatchcase(path, pattern) for pattern in patterns)]


@dataclass(frozen=True, slots=True)
class PresubmitPlan:
    """The tests to run, and the other checks of CI that the change can affect."""

    unit_tests: tuple[str, ...]
    labs: tuple[Check, ...]
    left_out: tuple[Check, ...]

    @property
    def files(self) -> tuple[str, ...]:
        """All test files to run."""
        return (*self.unit_tests, *(file for lab in self.labs for file in lab.tests))


def choose(changed: Sequence[str], tests: Collection[str], lab: Mode | None) -> PresubmitPlan:
    """Return the plan with the unit tests among `tests`. It has labs only if `lab` allows them."""
    affected = table.affected((c for c in table.load() if c.tier is Tier.MERGE), changed)
    labs: tuple[Check, ...] = ()
    if lab not in (None, Mode.MACHINES):
        labs = tuple(check for check in affected if {"lab", "namespaces"} & set(check.needs))
    left_out = tuple(check for check in affected if check not in labs)
    return PresubmitPlan(tuple(sorted(set(tests) - _checks_files())), labs, left_out)


def _checks_files() -> set[str]:
    return {file for check in table.load() for file in check.tests}


def own_tests(root: Path, change: SourceChange) -> set[str]:
    """Return the test files of the changed packages, and of the rules that apply to the change."""
    found: set[str] = set()
    for path in change.paths:
        if path.endswith("_test.py"):
            found |= _existing(root, [path])
        elif path.startswith(_CODE) and not path.endswith(".md"):
            found |= _nearest_unit_tests(root, path)
    for pattern, tests in _TESTS_ELSEWHERE.items():
        if _matching(change.paths, [pattern]):
            found |= _existing(root, tests)
    if change.alters_imports:
        found |= _existing(root, _STRUCTURE_TESTS)
    return found


def _existing(root: Path, globs: Iterable[str]) -> set[str]:
    return {str(file.relative_to(root)) for glob in globs for file in root.glob(glob)}


def _nearest_unit_tests(root: Path, path: str) -> set[str]:
    """Return the unit tests beside a file, or else those of the nearest directory above it."""
    for directory in Path(path).parents[:-1]:
        if tests := _existing(root, [f"{directory}/*_test.py"]) - _checks_files():
            return tests
    return set()


def dependent_tests(root: Path, since: str) -> set[str]:
    """Ask Pants for the test files that depend on the changes. Raises ProgramError."""
    options = ("--changed-dependents=transitive", "--filter-target-type=python_test")
    argv = [str(root / "pants"), f"--changed-since={since}", *options, "list"]
    addresses = run(argv, base=os.environ, cwd=root).text.splitlines()
    return {address.partition(":")[0] for address in addresses}
