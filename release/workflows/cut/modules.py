"""Find the Python modules in the image that no program uses.

Entry points are taken from systemd units, launcher scripts and D-Bus service files. An entry point
is `python3 -m MODULE`, a module name that one launcher passes to another, or a Python script.
Imports are then followed statically. An unreachable module wastes space on every machine and still
has to be kept secure.
"""

import ast
import fnmatch
import itertools
import re
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import IO

PAYLOAD = "usr/lib/strake/python"
"""The directory of the image that holds our services and their third-party dependencies."""
ENTRY_POINT_DIRS = (
    "etc/systemd/",
    "usr/bin/",
    "usr/lib/strake/",
    "usr/lib/systemd/",
    "usr/lib/tmpfiles.d/",
    "usr/lib/udev/",
    "usr/libexec/",
    "usr/sbin/",
    "usr/share/dbus-1/",
)
"""The directories of the image that are searched for entry points."""

_METAL_PROGRAMS = "os/metal/overlay/usr/lib/strake"
_MAX_SCRIPT_SIZE = 1 << 20
_RUN = re.compile(r"python[\d.]*[\"']?\s(?:[^\n;|&]*?\s)?-m\s*[\"']?([A-Za-z_][\w.]*)")
"""Captures MODULE in a command such as `python3 -I -m MODULE`."""
_DOTTED_NAME = re.compile(r"(?<![\w./-])[A-Za-z_]\w*(?:\.\w+)+(?![\w/-])")
"""Matches a name such as `services.update.agent`, unless it is part of a path."""
_FILE = re.compile(rf"{PAYLOAD}/([\w/]+)\.py\b")
_LAUNCHED = re.compile(r"/usr/lib/strake/[\w-]+ (\w+(?:\.\w+)+)")
"""Captures MODULE in a command such as `/usr/lib/strake/LAUNCHER MODULE`."""
_SCRIPT = re.compile(r"#!.*\bpython")
_INIT = "__init__"
_MAIN = "__main__"
_ANY = ".*"
"""The computed part of an imported name. At the end, it matches all modules of a package."""


def unused(tree: Path, sources: Path) -> tuple[str, ...]:
    """Return the paths of the unused modules and packages in a tar archive of the image.

    A third-party package (one that is not in `sources`) counts as used if any of its modules is
    used.
    """
    modules, programs = _read(tree)
    # Both flavors have the same modules, and only the metal flavor can use some of them.
    programs += (path.read_text() for path in sources.glob(f"{_METAL_PROGRAMS}/*"))
    imports = _Imports(modules)
    for text in programs:
        imports.follow_program(text)
    used = {prefix for name in imports.reached for prefix in _prefixes(name)}
    unused_paths = set()
    for name, (path, _) in modules.items():
        outermost_unused = next((prefix for prefix in _prefixes(name) if prefix not in used), None)
        if outermost_unused is None:
            continue
        is_in_used_package = "." in outermost_unused
        if is_in_used_package and not _is_first_party(outermost_unused, sources):
            continue
        is_single_file = outermost_unused == name and not path.endswith(f"/{_INIT}.py")
        relative = path if is_single_file else outermost_unused.replace(".", "/")
        unused_paths.add(f"{PAYLOAD}/{relative}")
    return tuple(sorted(unused_paths))


def _prefixes(name: str) -> Iterator[str]:
    """Return the parent packages of a module, outermost first, followed by the module itself."""
    parts = name.split(".")
    return (".".join(parts[: length + 1]) for length in range(len(parts)))


def _package(name: str) -> str:
    return name.rpartition(".")[0]


def _is_first_party(name: str, sources: Path) -> bool:
    top = sources / name.partition(".")[0]
    return top.is_dir() or top.with_suffix(".py").is_file()


def _read(tree: Path) -> tuple[dict[str, tuple[str, bytes]], list[str]]:
    """Read the image's Python modules and the files that may contain entry points.

    Return a map from module name to path and source, and the text of each of the other files.
    """
    modules = {}
    programs = []
    with tarfile.open(tree) as archive:
        for path, size, file in _searched_files(archive):
            if path.startswith(f"{PAYLOAD}/"):
                inner = path.removeprefix(f"{PAYLOAD}/")
                if name := _name(inner):
                    modules[name] = (inner, file.read() if inner.endswith(".py") else b"")
            elif size <= _MAX_SCRIPT_SIZE:
                data = file.read()
                if b"\0" not in data[:1024]:  # It is text.
                    programs.append(data.decode("utf-8", "replace"))
    return modules, programs


def _searched_files(archive: tarfile.TarFile) -> Iterator[tuple[str, int, IO[bytes]]]:
    """Yield the path, the size and the contents of each regular file in `ENTRY_POINT_DIRS`."""
    for member in archive:
        path = member.name.removeprefix("./")
        if member.isreg() and path.startswith(ENTRY_POINT_DIRS):
            file = archive.extractfile(member)
            assert file is not None
            yield path, member.size, file


def _name(path: str) -> str:
    """Return the module name for a file path, or "" if the file is not a module."""
    file = PurePosixPath(path)
    if file.suffix not in (".py", ".so") or "__pycache__" in file.parts:
        return ""
    packages = file.parts[:-1]
    stem = file.name.partition(".")[0]
    if file.suffix == ".so" and not stem.isidentifier():
        return ""  # A library of compiled modules, which is loaded by its path.
    return ".".join(packages if stem == _INIT else (*packages, stem))


class _Imports:
    """The set of modules in the image that are reachable from the entry points seen so far."""

    def __init__(self, modules: Mapping[str, tuple[str, bytes]]) -> None:
        self._modules = modules
        self.reached: set[str] = set()

    def follow_program(self, text: str) -> None:
        """Mark the modules that a unit file or script runs, and all their imports, as reachable."""
        joined = text.replace("\\\n", " ")
        named = [name for name in _DOTTED_NAME.findall(joined) if name in self._modules]
        for name in (*_RUN.findall(joined), *named):
            self._follow((name, f"{name}.{_MAIN}"))
        self._follow(path.replace("/", ".") for path in _FILE.findall(joined))
        if _SCRIPT.match(joined):
            self._follow(_imported(text.encode(), "", package=False))

    def _follow(self, names: Iterable[str]) -> None:
        pending = list(names)
        while pending:
            name = pending.pop()
            if name.endswith(_ANY):
                pending += (
                    module for module in self._modules if _package(module) == _package(name)
                )
                continue
            if _ANY in name:
                pending += fnmatch.filter(self._modules, name)
                continue
            parent = name.rpartition(".")[0]
            if parent and parent not in self.reached:
                pending.append(parent)
            if name in self.reached or name not in self._modules:
                continue
            self.reached.add(name)
            path, text = self._modules[name]
            pending += _imported(text, name, package=path.endswith(f"{_INIT}.py"))


def _imported(text: bytes, name: str, *, package: bool) -> Iterator[str]:
    """Yield the names of the modules that the source `text` of the module `name` may use.

    These are the modules that it imports, names in a string, or runs as a program. A name may
    contain `_ANY`, or be no module at all. `package` says that `text` is an `__init__.py`.

    Imports under `TYPE_CHECKING` count too, because packages that load their submodules lazily
    declare them that way.
    """
    try:
        tree = ast.parse(text)
    except SyntaxError, ValueError:
        return
    here = name.split(".") if package else name.split(".")[:-1]
    for node in ast.walk(tree):
        match node:
            case ast.Import(names):
                yield from (alias.name for alias in names)
            case ast.ImportFrom(module, names, level):
                # `level` counts the leading dots. One dot means the current package.
                base = here[: len(here) - level + 1] if level else []
                source = ".".join([*base, *([module] if module else [])])
                yield source
                yield from (f"{source}.{alias.name}" for alias in names)
            case ast.Call(
                ast.Name("__import__" | "import_module") | ast.Attribute(_, "import_module"),
                [first, *_],
            ):
                yield from _string_literal(first) or _wildcard(first)
            case ast.Call(ast.Name("in_package"), [ast.Constant(str(commands)), *_]):
                # `services.lib.cli.commands.in_package` loads commands from a package's modules.
                yield commands + _ANY
            case ast.Constant(str(value)) if _DOTTED_NAME.fullmatch(value):
                yield value  # A table of modules that are imported on demand.
            case ast.Constant(str(value)):
                yield from (f"{module}.{_MAIN}" for module in _LAUNCHED.findall(value))
            case ast.List(items) | ast.Tuple(items):
                yield from _run_as_programs(items)


def _run_as_programs(words: Iterable[ast.expr]) -> Iterator[str]:
    """Yield the modules that a command such as `[python, "-m", "a.b"]` may run."""
    for flag, started in itertools.pairwise(words):
        if "-m" in _string_literal(flag):
            for program in _string_literal(started):
                yield program
                yield f"{program}.{_MAIN}"


def _string_literal(node: ast.AST) -> tuple[str, ...]:
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return (node.value,)
    return ()


def _wildcard(node: ast.AST) -> tuple[str, ...]:
    """Return a wildcard for the modules that `f"a.{choice}"` or `f"a.{choice}.b"` can be."""
    match node:
        case ast.JoinedStr([ast.Constant(str(text)), _]) if text.endswith("."):
            return (text[:-1] + _ANY,)
        case ast.JoinedStr([ast.Constant(str(text)), _, ast.Constant(str(end))]):
            return (text.removesuffix(".") + _ANY + end,)
    return ()
