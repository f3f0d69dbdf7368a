"""Find the modules to put in a wheel: its programs and their transitive imports."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from release.contents.wheel.errors import WheelError
from release.contents.wheel.names import TOP

GENERATED_FROM = "services/**/*.proto"
"""The glob of the protobuf files that modules are generated from."""

_NAMED = re.compile(rf"(?:{'|'.join(TOP)})\.\w")
"""The start of a string that may name a first-party module, such as `services.etcd`."""
_TESTS = re.compile(r"(.*_test|test.*|conftest)\.py")


@dataclass(frozen=True, slots=True)
class Tree:
    """The source tree, and the directory with the modules generated from it."""

    root: Path
    generated: Path

    def file(self, module: str) -> Path | None:
        """Return the file of a first-party module, or None if there is no such module."""
        first, *others = module.split(".")
        if first not in TOP or not all(map(str.isidentifier, others)):
            return None
        path = module.replace(".", "/")
        for place in (self.root, self.generated):
            for name in (f"{path}/__init__.py", f"{path}.py"):
                if (place / name).is_file():
                    return place / name
        return None

    def modules_in(self, package: str) -> Iterator[str]:
        """Yield the name of a package and of every module in it, except tests."""
        directory = self.root / package.replace(".", "/")
        if not directory.is_dir():
            yield package
            return
        for path in directory.rglob("*.py"):
            if not _TESTS.fullmatch(path.name):
                parts = path.relative_to(self.root).with_suffix("").parts
                yield ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


@dataclass(frozen=True, slots=True)
class Closure:
    """A set of first-party modules with their files, and the third-party packages they import."""

    modules: dict[str, Path]
    third_party: frozenset[str]


def closure(tree: Tree, packages: Iterable[str]) -> Closure:
    """Return the transitive imports of the given packages or modules, including themselves.

    A string that names a module counts as an import, as it does for Pants.

    Raises:
        WheelError: a module does not exist or has a syntax error.
    """
    modules: dict[str, Path] = {}
    third_party: set[str] = set()
    todo = [module for package in packages for module in tree.modules_in(package)]
    while todo:
        module = todo.pop()
        if module in modules:
            continue
        path = tree.file(module)
        if path is None:
            raise WheelError(
                f"there is no module {module}", "see release/contents/wheel/contents.py"
            )
        modules[module] = path
        if "." in module:
            todo.append(module.rpartition(".")[0])
        for name in _imported(path):
            if tree.file(name):
                todo.append(name)
            elif name.partition(".")[0] not in (*TOP, *sys.stdlib_module_names):
                third_party.add(name.partition(".")[0])
    return Closure(dict(sorted(modules.items())), frozenset(third_party))


def _imported(path: Path) -> Iterator[str]:
    """Yield candidate module names. Third-party names come only from import statements."""
    try:
        tree = ast.parse(path.read_bytes())
    except SyntaxError as error:
        raise WheelError(f"{path}:{error.lineno}: {error.msg}") from error
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)
        elif isinstance(node, ast.Constant) and _NAMED.match(str(node.value)):
            yield str(node.value)
