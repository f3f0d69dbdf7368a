"""Lets a program start in a third of the time; it is the same program without.

Most of what a machine does to read a configuration is Python preparing itself: `dataclasses` loads
a parser of Python and compiles up to eight functions a class, `typing` is only for people, and
`yaml` builds tables for a parser that its C library replaces. Each has a lighter double here, with
what `services.config` uses of it. `python3 -m services.config.fast_imports MODULE …` runs a module
with them, as /usr/lib/strake/configure does; all else, tests too, has the real modules.
"""

from __future__ import annotations

import sys
from types import ModuleType, SimpleNamespace

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def install() -> None:
    """Goes before all imports but `sys`. What is loaded already stays."""
    members = (dataclass, field, fields, replace, asdict)
    doubles = (
        _Double("dataclasses", {member.__name__: member for member in members}),
        _Double("typing", {"Any": object, "Protocol": object, "TYPE_CHECKING": False}),
        _Yaml("yaml"),
    )
    for double in doubles:
        sys.modules.setdefault(double.__name__, double)


class _Double(ModuleType):
    """A module with what is used of another one, which takes over when more is asked for."""

    def __init__(self, name: str, members: dict[str, Any]) -> None:
        super().__init__(name)
        self.__dict__.update(members)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__") or sys.modules.get(self.__name__) is not self:
            raise AttributeError(name)
        from importlib import import_module

        del sys.modules[self.__name__]
        self.__dict__.update(import_module(self.__name__).__dict__)
        return getattr(self, name)


# dataclasses

_NOTHING: Any = object()


class Field:
    """What is known of an attribute."""

    __slots__ = ("compare", "default", "factory", "name", "shown")

    def __init__(self, default: Any, factory: Any, shown: bool, compare: bool) -> None:
        self.name = ""
        self.default = default
        self.factory = factory
        self.shown = shown
        self.compare = compare


def field(
    *,
    default: Any = _NOTHING,
    default_factory: Any = _NOTHING,
    repr: bool = True,  # noqa: A002 - as `dataclasses` has it
    compare: bool = True,
) -> Any:
    """An attribute with more than a default."""
    return Field(default, default_factory, repr, compare)


def dataclass(cls: Any = None, /, *, frozen: bool = False, slots: bool = False) -> Any:
    """A class with the methods of a data class, the same ones for all. Nothing keeps it frozen."""
    if cls is None:
        return lambda cls: dataclass(cls, frozen=frozen)
    known: dict[str, Field] = {}
    for base in reversed(cls.__mro__[1:]):
        known |= base.__dict__.get("__dataclass_fields__", {})
    for name, kind in cls.__dict__.get("__annotations__", {}).items():
        if not kind.startswith("ClassVar"):
            known[name] = _field(cls, name)
    methods: dict[str, Any] = {"__init__": _init, "__repr__": _repr, "__eq__": _eq}
    methods["__match_args__"] = tuple(known)
    for name, method in methods.items():
        if name not in cls.__dict__:
            setattr(cls, name, method)
    if "__hash__" not in cls.__dict__ or cls.__hash__ is None:
        cls.__hash__ = _hash if frozen else None
    cls.__dataclass_fields__ = known
    return cls


def _field(cls: Any, name: str) -> Field:
    value = cls.__dict__.get(name, _NOTHING)
    one = value if isinstance(value, Field) else Field(value, _NOTHING, True, True)
    if one is value and one.default is _NOTHING:
        delattr(cls, name)
    elif one is value:
        setattr(cls, name, one.default)
    one.name = name
    return one


def _init(self: Any, *given: Any, **named: Any) -> None:
    known = self.__dataclass_fields__
    values = self.__dict__
    values.update(zip(known, given, strict=False))
    values.update(named)
    if len(values) < len(known):
        for name in known.keys() - values.keys():
            one = known[name]
            values[name] = one.default if one.factory is _NOTHING else one.factory()
            if values[name] is _NOTHING:
                raise TypeError(f"{type(self).__name__} needs {name}")
    if hasattr(self, "__post_init__"):
        self.__post_init__()


def _compared(self: Any) -> list[Any]:
    known = self.__dataclass_fields__.values()
    return [getattr(self, one.name) for one in known if one.compare]


def _eq(self: Any, other: object) -> bool:
    return type(other) is type(self) and _compared(self) == _compared(other)


def _hash(self: Any) -> int:
    return hash(tuple(_compared(self)))


def _repr(self: Any) -> str:
    known = self.__dataclass_fields__.values()
    shown = (f"{one.name}={getattr(self, one.name)!r}" for one in known if one.shown)
    return f"{type(self).__qualname__}({', '.join(shown)})"


def fields(instance: Any) -> tuple[Field, ...]:
    """The attributes of a data class, or of one of its instances."""
    return tuple(instance.__dataclass_fields__.values())


def replace(instance: Any, /, **changes: Any) -> Any:
    """Another instance, with some attributes changed."""
    values = {name: getattr(instance, name) for name in instance.__dataclass_fields__}
    return type(instance)(**values | changes)


def asdict(instance: Any) -> Any:
    """An instance and all that is in it as dictionaries."""
    if hasattr(instance, "__dataclass_fields__"):
        return {one.name: asdict(getattr(instance, one.name)) for one in fields(instance)}
    if isinstance(instance, dict):
        return {key: asdict(value) for key, value in instance.items()}
    if isinstance(instance, list | tuple):
        return type(instance)(map(asdict, instance))
    return instance


# yaml


class _Yaml(ModuleType):
    """The parser in C with its events and errors, loaded when the first of them is asked for."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__") or "__path__" in self.__dict__:
            raise AttributeError(name)
        self._load()
        return getattr(self, name)

    def _load(self) -> None:
        from importlib import import_module
        from importlib.machinery import PathFinder

        found = PathFinder.find_spec("yaml")
        if found is None:
            raise ModuleNotFoundError("No module named 'yaml'", name="yaml")
        self.__path__ = found.submodule_search_locations or []
        for name in ("error", "events", "nodes", "tokens"):
            self.__dict__.update(import_module(f"yaml.{name}").__dict__)
        for name in "scanner parser composer constructor emitter serializer representer".split():
            kind = f"{name.capitalize()}Error"
            setattr(self, name, SimpleNamespace(**{kind: type(kind, (self.MarkedYAMLError,), {})}))
        self.reader = SimpleNamespace(ReaderError=_reader_error(self.YAMLError))
        self.BaseLoader = self.CBaseLoader = import_module("yaml._yaml").CParser


def _reader_error(base: type[Exception]) -> type[Exception]:
    class ReaderError(base):  # type: ignore[misc, valid-type]
        def __init__(self, _name: str, _at: int, character: int, _encoding: str, why: str) -> None:
            super().__init__(why)
            self.character = character

    return ReaderError


def main() -> None:
    """Run the module that the first argument names, with the others."""
    import runpy

    install()
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
