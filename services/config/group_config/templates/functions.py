"""The functions of templates: Go's predefined ones, and confd's.

None of them runs a program, reads a file or uses the network, so the same keys give the same text.
"""

from __future__ import annotations

import base64
import json
import operator
import posixpath
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from services.config.group_config.templates import values
from services.config.group_config.templates.values import MAX_TEXT, Pair, TemplateError, type_name
from services.lib.text import gotext

_MAX_SEQUENCE = 100_000
_INTEGER = re.compile(r"[-+]?[0-9]{1,19}")


@dataclass(frozen=True, slots=True)
class Inputs:
    """What a template can read."""

    keys: Mapping[str, str]
    environment: Mapping[str, str]

    def get(self, key: str) -> Pair:
        if key not in self.keys:
            raise TemplateError(f"key does not exist: {key[:200]}")
        return Pair(key, self.keys[key])

    def getv(self, key: str, default: str | None = None) -> str:
        return self.get(key).value if default is None else self.keys.get(key, default)

    def gets(self, pattern: str) -> list[Pair]:
        """Return the pairs that match a pattern of Go's `path.Match`, in which `*` stops at `/`."""
        parts = pattern.replace("[^", "[!").split("/")  # fnmatch negates a class with `!`.
        literal_prefix = re.split(r"[*?\[]", pattern)[0]
        return [
            Pair(key, self.keys[key])
            for key in sorted(key for key in self.keys if key.startswith(literal_prefix))
            if key.count("/") + 1 == len(parts) and all(map(fnmatchcase, key.split("/"), parts))
        ]

    def getvs(self, pattern: str) -> list[str]:
        return sorted(pair.value for pair in self.gets(pattern))

    def ls(self, path: str) -> list[str]:
        """Return the names directly below `path`, and its own last name if it is itself a key."""
        own = {_base(path)} if path in self.keys else set()
        return sorted(own | {name.partition("/")[0] for name in self._below(path)})

    def lsdir(self, path: str) -> list[str]:
        return sorted({name.partition("/")[0] for name in self._below(path) if "/" in name})

    def getenv(self, name: str, default: str = "") -> str:
        return self.environment.get(name) or default

    def _below(self, path: str) -> list[str]:
        start = path.rstrip("/") + "/"
        return [key.removeprefix(start) for key in self.keys if key.startswith(start)]


@dataclass(frozen=True, slots=True)
class Function:
    """A function with the types of its parameters."""

    call: Callable[..., object]
    required: tuple[type, ...]
    """The type of each required argument. `object` accepts any value."""
    optional: type | None = None
    """The type of further arguments."""
    max_optional: int = 1000
    reads_inputs: bool = False

    def check_count(self, name: str, count: int) -> None:
        """Raise TemplateError unless the function takes `count` arguments."""
        least = len(self.required)
        most = least + (self.max_optional if self.optional else 0)
        if not least <= count <= most:
            raise TemplateError(f"wrong number of arguments for {name}: {count}")

    def apply(self, name: str, inputs: Inputs, arguments: list[object]) -> object:
        """Call the function. Raises TemplateError."""
        for index, argument in enumerate(arguments):
            kind = self.required[index] if index < len(self.required) else self.optional or object
            if kind not in (object, type(argument)):
                found = type_name(type(argument))
                raise TemplateError(f"{name} takes {type_name(kind)}, not {found}")
        result = self.call(inputs, *arguments) if self.reads_inputs else self.call(*arguments)
        if isinstance(result, str) and len(result) > MAX_TEXT:
            raise TemplateError(f"the result of {name} is too long")
        return result


def _base(path: str) -> str:
    return path.rstrip("/").rpartition("/")[2] or ("/" if path else ".")


def _directory(path: str) -> str:
    return posixpath.normpath(re.sub("/+", "/", path[: path.rfind("/") + 1]))


def _json(kind: type) -> Callable[[str], object]:
    def parse(text: str) -> object:
        try:
            value = json.loads(text)
        except (ValueError, RecursionError):
            raise TemplateError("a value is not valid JSON") from None
        if not isinstance(value, kind):
            raise TemplateError(f"a JSON value is not {type_name(kind)}")
        return value

    return parse


def _map(*items: object) -> dict[object, object]:
    if len(items) % 2 or not all(isinstance(key, str) for key in items[::2]):
        raise TemplateError("map takes pairs of a string and a value")
    return dict(zip(items[::2], items[1::2], strict=True))


def _join(items: list[object], separator: str) -> str:
    if len(items) * len(separator) > MAX_TEXT:
        raise TemplateError("the result of join is too long")
    return separator.join(map(values.text_of, items))


def _replace(text: str, old: str, new: str, count: int) -> str:
    if text.count(old) * len(new) > MAX_TEXT:
        raise TemplateError("the result of replace is too long")
    # str.replace cannot take an arbitrarily large count. A negative one means "all".
    return text.replace(old, new, max(-1, min(count, len(text) + 1)))


def _base64_decode(text: str) -> str:
    try:
        data = base64.b64decode(re.sub("[\r\n]", "", text), validate=True)
    except ValueError:
        raise TemplateError("a value is not valid base64") from None
    return data.decode(errors="surrogateescape")


def _parse_bool(text: str) -> bool:
    try:
        return gotext.parse_bool(text)
    except gotext.GoError:
        raise TemplateError("a value is not a boolean") from None


def _atoi(text: str) -> int:
    if not _INTEGER.fullmatch(text):
        raise TemplateError("a value is not an integer")
    return int(text)


def _seq(first: int, last: int) -> list[int]:
    if last - first >= _MAX_SEQUENCE:
        raise TemplateError(f"seq is limited to {_MAX_SEQUENCE} numbers")
    return list(range(first, last + 1))


def _divide(left: int, right: int) -> int:
    """Divide as Go does, towards zero."""
    if not right:
        raise TemplateError("division by zero")
    return abs(left) // abs(right) * (1 if (left < 0) == (right < 0) else -1)


def _arithmetic(operation: Callable[[int, int], int]) -> Function:
    """Return a function of two integers whose result wraps around as Go's int64 does."""

    def wrapping(left: int, right: int) -> int:
        return (operation(left, right) + (1 << 63)) % (1 << 64) - (1 << 63)

    return Function(wrapping, (int, int))


def _by_length(items: list[object]) -> list[object]:
    return sorted(items, key=lambda i: len(i.key if isinstance(i, Pair) else values.text_of(i)))


def _length(value: object) -> int:
    if isinstance(value, str):
        return len(values.to_bytes(value))
    if isinstance(value, list | dict):
        return len(value)
    raise TemplateError(f"len cannot measure {type_name(type(value))}")


def _index(value: object, *indexes: object) -> object:
    for index in indexes:
        if isinstance(value, dict) and isinstance(index, str):
            value = value.get(index)
        elif not (isinstance(value, list) and isinstance(index, int)):
            raise TemplateError(
                f"cannot index {type_name(type(value))} with {type_name(type(index))}"
            )
        elif 0 <= index < len(value):
            value = value[index]
        else:
            raise TemplateError("index out of range")
    return value


def _slice(value: object, start: int = 0, end: int | None = None) -> object:
    if not isinstance(value, str | list):
        raise TemplateError(f"cannot slice {type_name(type(value))}")
    items = values.to_bytes(value) if isinstance(value, str) else value
    if end is None:
        end = len(items)
    if not 0 <= start <= end <= len(items):
        raise TemplateError("index out of range")
    part = items[start:end]
    return part.decode(errors="surrogateescape") if isinstance(part, bytes) else part


def _compare(operation: Callable[[Any, Any], bool], left: object, right: object) -> bool:
    kinds = {type(left), type(right)}
    is_ordered = kinds == {str} or kinds <= {int, float}
    has_only_equality = kinds == {bool} or type(None) in kinds
    if is_ordered or (has_only_equality and operation is operator.eq):
        return operation(left, right)
    raise TemplateError(f"cannot compare {type_name(type(left))} with {type_name(type(right))}")


def _equal(left: object, *others: object) -> bool:
    return any(_compare(operator.eq, left, right) for right in others)


def _order(operation: Callable[[Any, Any], bool]) -> Function:
    return Function(lambda left, right: _compare(operation, left, right), (object, object))


KEY_FUNCTIONS = {
    "exists": Function(lambda inputs, key: key in inputs.keys, (str,), reads_inputs=True),
    "get": Function(Inputs.get, (str,), reads_inputs=True),
    "gets": Function(Inputs.gets, (str,), reads_inputs=True),
    "getv": Function(Inputs.getv, (str,), str, max_optional=1, reads_inputs=True),
    "getvs": Function(Inputs.getvs, (str,), reads_inputs=True),
    "ls": Function(Inputs.ls, (str,), reads_inputs=True),
    "lsdir": Function(Inputs.lsdir, (str,), reads_inputs=True),
}
FUNCTIONS = {
    # Go's. The evaluator passes `and` and `or` only the arguments up to the one that decides.
    "and": Function(lambda *arguments: arguments[-1], (object,), object),
    "or": Function(lambda *arguments: arguments[-1], (object,), object),
    "not": Function(operator.not_, (object,)),
    "eq": Function(_equal, (object, object), object),
    "ne": Function(lambda left, right: not _equal(left, right), (object, object)),
    "lt": _order(operator.lt),
    "le": _order(operator.le),
    "gt": _order(operator.gt),
    "ge": _order(operator.ge),
    "index": Function(_index, (object,), object),
    "len": Function(_length, (object,)),
    "slice": Function(_slice, (object,), int, max_optional=2),
    "print": Function(values.concatenate, (), object),
    "printf": Function(values.printf, (str,), object),
    "println": Function(lambda *items: " ".join(map(values.text_of, items)) + "\n", (), object),
    # confd's.
    **KEY_FUNCTIONS,
    "getenv": Function(Inputs.getenv, (str,), str, max_optional=1, reads_inputs=True),
    "base": Function(_base, (str,)),
    "dir": Function(_directory, (str,)),
    "split": Function(lambda text, by: text.split(by) if by else list(text), (str, str)),
    "join": Function(_join, (list, str)),
    "toUpper": Function(str.upper, (str,)),
    "toLower": Function(str.lower, (str,)),
    "contains": Function(operator.contains, (str, str)),
    "replace": Function(_replace, (str, str, str, int)),
    "trimSuffix": Function(str.removesuffix, (str, str)),
    "json": Function(_json(dict), (str,)),
    "jsonArray": Function(_json(list), (str,)),
    "map": Function(_map, (), object),
    "base64Encode": Function(lambda text: base64.b64encode(values.to_bytes(text)).decode(), (str,)),
    "base64Decode": Function(_base64_decode, (str,)),
    "parseBool": Function(_parse_bool, (str,)),
    "atoi": Function(_atoi, (str,)),
    "reverse": Function(lambda items: items[::-1], (list,)),
    "sortByLength": Function(_by_length, (list,)),
    "sortKVByLength": Function(_by_length, (list,)),
    "seq": Function(_seq, (int, int)),
    "add": _arithmetic(operator.add),
    "sub": _arithmetic(operator.sub),
    "mul": _arithmetic(operator.mul),
    "div": _arithmetic(_divide),
    "mod": _arithmetic(lambda left, right: left - right * _divide(left, right)),
}
