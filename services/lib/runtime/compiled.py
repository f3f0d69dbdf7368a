"""An import hook that loads mypyc-compiled modules in place of their Python sources."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib.abc import MetaPathFinder
from importlib.machinery import ExtensionFileLoader, ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from types import ModuleType

from services.lib.errors import StrakeError

INDEX = "modules.json"
CURRENT_PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"


class NativeError(StrakeError):
    """Modules cannot be compiled on this host, or the compiled library cannot be used."""


def library_file(python: str = CURRENT_PYTHON) -> str:
    """Return the file name of the shared library for a CPython version.

    Libraries for several versions can share one directory and one index.
    """
    return f"modules-{python}.so"


@dataclass(frozen=True, slots=True)
class ModuleIndex:
    """The index of a compiled library.

    Attributes:
        library: the module name under which the compiled modules import their shared code.
        modules: the names of the compiled modules.
    """

    library: str
    modules: tuple[str, ...]

    def write(self, path: Path) -> None:
        """Write the index as JSON."""
        path.write_text(json.dumps({"library": self.library, "modules": self.modules}))

    @classmethod
    def read(cls, path: Path) -> ModuleIndex:
        """Read an index. Raises NativeError if the file is unreadable or malformed."""
        try:
            fields = json.loads(path.read_text())
            return cls(fields["library"], tuple(fields["modules"]))
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise NativeError(
                f"{path}: {error}", "delete the directory that contains this file"
            ) from error


def init_function_suffix(module: str) -> str:
    """Return a module's name as it appears in the name of its `PyInit_` function."""
    return module.replace(".", "_")


class CompiledLoader(ExtensionFileLoader):
    """A loader for a shared library that contains several extension modules.

    CPython derives the init function from the last component of a module's name, which is not
    unique. This loader uses the fully qualified name.
    """

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Create the module by calling its init function in the library."""
        entry = ModuleSpec(init_function_suffix(spec.name), self, origin=spec.origin)
        module = super().create_module(entry)
        # CPython may have registered the module under the other name that it was loaded by.
        if entry.name != spec.name:
            sys.modules.pop(entry.name, None)
        return module


class CompiledFinder(MetaPathFinder):
    """A meta path finder that maps module names to shared libraries."""

    def __init__(self, files: Mapping[str, Path]) -> None:
        self._files = files

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of a compiled module, or None for any other module."""
        file = self._files.get(fullname)
        if file is None:
            return None
        loader = CompiledLoader(fullname, str(file))
        return spec_from_file_location(fullname, file, loader=loader)  # type: ignore[arg-type]


def install(directory: Path) -> CompiledFinder:
    """Install an import hook for the compiled modules in `directory`.

    Call this function before any of those modules is imported.

    Raises:
        NativeError: the directory has no valid index, or a listed module is already imported.
    """
    index = ModuleIndex.read(directory / INDEX)
    imported = sorted(sys.modules.keys() & index.modules)
    if imported:
        raise NativeError(f"{imported[0]} is imported already", "this is a bug in the caller")
    file = directory / library_file()
    finder = CompiledFinder(dict.fromkeys((*index.modules, index.library), file))
    sys.meta_path.insert(0, finder)
    return finder


def is_active() -> bool:
    """Return whether imports use compiled modules."""
    return any(isinstance(finder, CompiledFinder) for finder in sys.meta_path)
