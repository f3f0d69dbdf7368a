"""Find the modules that the services import.

`./strake push` uses this to learn which changed Python files a machine needs, and which services
must restart for them.

Regular expressions find the imports, because parsing all files would take seconds.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator

_FROM = re.compile(r"^ *from (services[\w.]*) import (\([^)]*|.*)", re.MULTILINE)
_NAMED = re.compile(r"""(?:^ *import |["'])(services(?:\.\w+)+)""", re.MULTILINE)
"""An import statement, or a string such as the argument of `import_module`."""


class ImportGraph:
    """The imports among the files `paths`, such as `services/lib/files.py`."""

    def __init__(self, paths: Collection[str], read: Callable[[str], bytes]) -> None:
        self._paths = paths
        self._read = read
        self._imports: dict[str, frozenset[str]] = {}

    def closure(self, modules: Iterable[str]) -> set[str]:
        """Return the files of some modules, and of all that they import, directly or not.

        The result has every file that could hold such a module, whether it exists or not. For
        `services.lib`, it has both services/lib.py and services/lib/__init__.py.
        """
        pending = [file for module in modules for file in _files(module)]
        found = set(pending)
        while pending:
            new = self._imported_by(pending.pop()) - found
            found |= new
            pending += new
        return found

    def _imported_by(self, path: str) -> frozenset[str]:
        if path not in self._paths:
            return frozenset()
        if path not in self._imports:
            text = self._read(path).decode(errors="replace")
            modules = _NAMED.findall(text)
            for package, names in _FROM.findall(text):
                modules += [f"{package}.{name}" for name in re.findall(r"\w+", names)]
            self._imports[path] = frozenset(file for name in modules for file in _files(name))
        return self._imports[path]


def module_of(path: str) -> str:
    """Return the name of the module in a file."""
    return path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def _files(module: str) -> Iterator[str]:
    """Yield the files that could hold a module, or a package above it."""
    stem = module.replace(".", "/")
    while stem:
        yield from (f"{stem}.py", f"{stem}/__init__.py")
        stem = stem.rpartition("/")[0]
