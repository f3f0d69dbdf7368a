"""Lets a short-lived command put off loading modules until it uses them.

A command that only reads shares modules with the programs that write, download and parse. It names
what it rarely needs in one place, and those modules keep their ordinary imports. A wrong name in
such a list costs time, and never changes the result.
"""

from __future__ import annotations

import os
import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import module_from_spec
from types import ModuleType


def defer(*names: str) -> None:
    """Make an import of these modules return at once. The first use of a name in one loads it.

    This is for programs with one thread, and for modules that are written in Python. A module of
    a deferred package loads without the package, which must not give its name to something else.
    """
    sys.meta_path.insert(0, _Finder(frozenset(names)))


class _Finder:
    def __init__(self, names: frozenset[str]) -> None:
        self._names = names

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in self._names:
            return None
        for finder in sys.meta_path:
            if not isinstance(finder, _Finder) and (spec := finder.find_spec(name, path)):  # type: ignore[arg-type]
                return _deferring(spec)
        return None


class _Loader:
    """Unlike importlib's LazyLoader, it does not load a module when that is imported again."""

    def __init__(self, spec: ModuleSpec) -> None:
        self._spec = spec

    def create_module(self, _spec: ModuleSpec) -> ModuleType:
        return module_from_spec(self._spec)

    def exec_module(self, module: ModuleType) -> None:
        def load(attribute: str) -> object:
            places = self._spec.submodule_search_locations or ()
            if any(os.path.exists(f"{place}/{attribute}.py") for place in places):
                return import_module(f"{self._spec.name}.{attribute}")
            del module.__dict__["__getattr__"]
            assert self._spec.loader is not None
            module.__spec__ = self._spec
            self._spec.loader.exec_module(module)
            return getattr(module, attribute)

        module.__dict__["__getattr__"] = load


def _deferring(spec: ModuleSpec) -> ModuleSpec:
    deferring = ModuleSpec(spec.name, _Loader(spec), origin=spec.origin)  # type: ignore[arg-type]
    deferring.submodule_search_locations = spec.submodule_search_locations
    return deferring
