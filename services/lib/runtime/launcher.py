"""Starts a command of the image quickly: `python -m services.lib.runtime.launcher MODULE [ARG…]`.

Nearly all the time of a short command goes into imports. Four things shorten them:

1. A module of the services or of the standard library runs when one of its names is first used,
   not when it is imported. So none of ours may be imported only for its side effects. Other
   libraries and protobuf's generated modules rely on such imports, and run at once.
2. A module is found by its .pyc file, without listing directories. The image's .pyc files need no
   comparison with their sources.
3. The methods that `dataclass` generates are not compiled, but read from `GENERATED`, which the
   build fills. Each file is named after a hash of its source, so none is ever out of date. A class
   that `./strake push` has changed is compiled as usual.
4. The garbage collector waits until the imports are over, and does not run at exit.

docs/contribute/architecture.md says what each saves.

This module imports only what `python -m` has loaded already.
"""

from __future__ import annotations

import atexit
import gc
import marshal
import os
import runpy
import sys
from _thread import RLock
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import MAGIC_NUMBER, source_hash
from types import CodeType, ModuleType

TYPE_CHECKING = False  # Type checkers know this name, and it saves the import of `typing`.
if TYPE_CHECKING:
    from collections.abc import Sequence

GENERATED = "services/lib/runtime/generated"
"""The directory of the generated code, relative to that of the packages."""

_ROOT = __file__.rsplit("/", 4)[0]
_STANDARD_LIBRARY = os.path.dirname(os.__file__)
_UNCHECKED_HASH = MAGIC_NUMBER + (1).to_bytes(4, "little")
"""The start of a .pyc file that need not be compared with its source (PEP 552)."""
_PYC_HEADER_BYTES = 16
_KNOWN_BEFORE_RUNNING = frozenset({"__class__", "__file__", "__name__", "__path__", "__spec__"})
"""The attributes that a module has from its import, so that reading them need not run it."""
_ALLOCATIONS_PER_COLLECTION = 200_000


def generated_path(source: str) -> str:
    """Return the file that has the compiled `source`, relative to the directory of the packages."""
    return f"{GENERATED}/{source_hash(source.encode()).hex()}"


def compile_generated(source: str) -> CodeType:
    """Compile what `dataclasses` passes to `exec`."""
    return compile(source, "<string>", "exec", dont_inherit=True)


def _read(path: str) -> bytes:
    """Return the content of a file, or nothing if there is none."""
    try:
        with open(path, "rb", buffering=0) as file:
            return file.readall()
    except FileNotFoundError:
        return b""


def _exec_generated(source: str, *scopes: dict[str, object]) -> None:
    """Take the place of `exec` in `dataclasses`."""
    data = _read(f"{_ROOT}/{generated_path(source)}")
    exec(marshal.loads(data) if data else compile_generated(source), *scopes)


class _Loader(SourceFileLoader):
    """The loader of one module. `cached` is the path of its .pyc file, if that is known."""

    def __init__(self, name: str, path: str, cached: str = "") -> None:
        super().__init__(name, path)
        self._cached = cached
        self._code: CodeType | None = None
        self._lock = RLock()
        self._is_running = False

    def get_code(self, fullname: str) -> CodeType | None:
        if self._code is None:
            pyc = _read(self._cached)
            if pyc.startswith(_UNCHECKED_HASH):
                self._code = marshal.loads(memoryview(pyc)[_PYC_HEADER_BYTES:])
            else:
                self._code = super().get_code(fullname)
        return self._code

    def exec_module(self, module: ModuleType) -> None:
        if self.name == "dataclasses":
            vars(module)["exec"] = _exec_generated
        package = self.name.partition(".")[0]
        is_ours = package == "services" and not self.name.endswith("_pb2")
        # `collections.abc` has no file. It exists only once its package has run.
        if is_ours or (package in sys.stdlib_module_names and package != "collections"):
            module.__class__ = _UnusedModule  # `run` executes it at its first use.
        else:
            super().exec_module(module)

    def run(self, module: ModuleType) -> None:
        """Run an `_UnusedModule`. Other threads wait, and after a failure the next use retries."""
        package = sys.modules.get(self.name.rpartition(".")[0])
        # As in a normal import, the package runs before its module.
        if type(package) is _UnusedModule and not (self._is_running or self._is_self_contained()):
            _run(package)
        with self._lock:
            # Either this thread is inside the module's own code, or the module has run meanwhile.
            if self._is_running or type(module) is not _UnusedModule:
                return
            self._is_running = True
            try:
                super().exec_module(module)
                module.__class__ = ModuleType  # type: ignore[assignment]
            finally:
                self._is_running = False

    def _is_self_contained(self) -> bool:
        """Return whether the module is ours and imports no other, so it needs no package."""
        code = self.get_code(self.name) if self.name.startswith("services.") else None
        return code is not None and not any(name.startswith("services") for name in code.co_names)


class _UnusedModule(ModuleType):
    """A module that runs when one of its names is first used.

    Unlike the modules of importlib's `LazyLoader`, it does not run when imported again.
    """

    def __getattribute__(self, name: str) -> object:
        if name not in _KNOWN_BEFORE_RUNNING:
            _run(self)
        return ModuleType.__getattribute__(self, name)

    def __setattr__(self, name: str, value: object) -> None:
        # The module runs first, or it would overwrite the value later. But importing a submodule
        # sets an attribute of its package, and that does not count as a use.
        is_submodule = isinstance(value, ModuleType) and value.__name__ == f"{self.__name__}.{name}"
        if not is_submodule:
            _run(self)
        ModuleType.__setattr__(self, name, value)


def _run(module: ModuleType) -> None:
    ModuleType.__getattribute__(module, "__loader__").run(module)


class _Finder:
    """Finds a module by its .pyc file, or else as usual, and gives it a `_Loader`."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if path is None and name in sys.stdlib_module_names:
            directories: Sequence[str] = (_STANDARD_LIBRARY,)
        else:
            directories = sys.path if path is None else path
        for directory in directories:
            if spec := _precompiled(name, directory):
                return spec
        spec = PathFinder.find_spec(name, path, target)
        if spec and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(name, spec.loader.path)
        return spec


def _precompiled(name: str, directory: str) -> ModuleSpec | None:
    leaf = name.rpartition(".")[2]
    for folder, stem in ((directory, leaf), (f"{directory}/{leaf}", "__init__")):
        cached = f"{folder}/__pycache__/{stem}.{sys.implementation.cache_tag}.pyc"
        if os.access(cached, os.F_OK):
            source = f"{folder}/{stem}.py"
            spec = ModuleSpec(name, _Loader(name, source, cached), origin=source)
            spec.has_location = True
            spec.cached = cached
            spec.submodule_search_locations = None if folder == directory else [folder]
            return spec
    return None


def main() -> None:
    """Run the module that the first argument names, as `python -m` would."""
    gc.set_threshold(_ALLOCATIONS_PER_COLLECTION)
    atexit.register(gc.freeze)  # The final collection skips frozen objects.
    sys.meta_path.insert(sys.meta_path.index(PathFinder), _Finder)
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
