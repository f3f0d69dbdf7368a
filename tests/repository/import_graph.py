"""The modules of the source tree and their imports, found without running them."""

import ast
from collections import defaultdict
from collections.abc import Iterator, Mapping, Set
from functools import cache
from pathlib import Path

ROOT = Path("source-tree") if Path("source-tree").is_dir() else Path(__file__).resolve().parents[2]
TOP_PACKAGES = ("cli", "release", "services", "tests", "tools")

SiblingImports = dict[tuple[str, str], str]
"""An example of an import for each (importing part, imported part) of one package."""


@cache
def all_files() -> dict[str, Path]:
    """Return the file of each module and package, including test code."""
    return {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
        for package in TOP_PACKAGES
        for path in sorted((ROOT / package).rglob("*.py"))
        if not _is_generated(path.stem)
    }


def source_files() -> dict[str, Path]:
    """Return the file of each module and package that is not test code."""
    return {module: path for module, path in all_files().items() if not is_test_code(module)}


def source_graph() -> dict[str, frozenset[str]]:
    """Return the imports of each module and package that is not test code."""
    return {module: imports_of(module) for module in source_files()}


def is_test_code(module: str) -> bool:
    """Return whether a module of this tree is a test file, a test kit or a conftest.py."""
    if module not in all_files():
        return False
    stem = all_files()[module].stem
    return stem.endswith("_test") or stem.startswith(("testkit", "conftest"))


def is_within(module: str, package: str) -> bool:
    """Return whether `module` is `package`, or is in it at any depth."""
    return f"{module}.".startswith(f"{package}.")


@cache
def imports_of(module: str) -> frozenset[str]:
    """Return the modules that a module imports, or none if it is not in this tree."""
    path = all_files().get(module)
    return imports_in(path.read_text("utf-8"), str(path)) if path else frozenset()


def imports_in(text: str, filename: str) -> frozenset[str]:
    """Return the modules that Python source imports, also inside functions and for typing.

    Raises:
        ValueError: an import is relative.
    """
    found: set[str] = set()
    for node in _statements(ast.parse(text, filename)):
        if isinstance(node, ast.Import):
            found.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            if node.level or not node.module:
                raise ValueError(f"{filename}:{node.lineno}: make this import absolute")
            for alias in node.names:
                inner = f"{node.module}.{alias.name}"
                found.add(inner if inner in all_files() or _is_generated(inner) else node.module)
    return frozenset(found)


def siblings(graph: Mapping[str, Set[str]]) -> defaultdict[str, SiblingImports]:
    """Return the imports between the parts of each package. `__init__` counts as a part."""
    packages: defaultdict[str, SiblingImports] = defaultdict(dict)
    for importer, imports in graph.items():
        ours = [*importer.split("."), "__init__"]
        for imported in sorted(imports - {importer}):
            theirs = [*imported.split("."), "__init__"]
            depth = next(index for index, part in enumerate(ours) if part != theirs[index])
            if depth:
                package = packages[".".join(ours[:depth])]
                package[ours[depth], theirs[depth]] = f"{importer} imports {imported}"
    return packages


def _statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the statements at any depth. `ast.walk` is slower, because it visits expressions."""
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, block, ()):
            yield child
            yield from _statements(child)


def _is_generated(module: str) -> bool:
    """Such a module can be imported, although the source tree may not have it."""
    return module.endswith("_pb2")
