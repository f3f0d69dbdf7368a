"""The values of templates, and how Go's `fmt` prints them.

A value is a string, a number, a boolean, a `Pair`, a list, a dictionary, or None for a missing
field. Error messages name only the type of a value, because it may be a secret.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from services.lib.text import gotext

MAX_TEXT = 16 << 20
"""The limit on a rendered file, and on each string along the way."""

_NUMERIC_VERBS: dict[type, str] = {int: "dxXof", float: "f"}
"""The verbs for which Python's `%` operator formats a number of each type."""
_VERB = re.compile(r"%([-+0 ]*)(\d{0,3})(\.\d{1,3})?(.?)", re.DOTALL)
"""A directive such as `%-8.2f`. The groups are its flags, width, precision and verb."""


class TemplateError(Exception):
    """A template is invalid, or cannot be rendered. `line` is 0 if it is not known."""

    def __init__(self, message: str, line: int = 0) -> None:
        super().__init__(message)
        self.message = message
        self.line = line


@dataclass(frozen=True, slots=True)
class Pair:
    """A key with its value. Templates know the fields as `.Key` and `.Value`."""

    key: str
    value: str


_NAMES: dict[type, str] = {
    str: "a string",
    int: "an integer",
    float: "a fraction",
    bool: "a boolean",
    list: "a list",
    dict: "a map",
    Pair: "a key-value pair",
    type(None): "a missing value",
}


def type_name(kind: type) -> str:
    return _NAMES[kind]


def to_bytes(text: str) -> bytes:
    """Encode a string. Bytes that were not UTF-8 in etcd come out as they went in."""
    try:
        return text.encode(errors="surrogateescape")
    except UnicodeEncodeError:
        raise TemplateError("a value contains an invalid Unicode escape") from None


def text_of(value: object) -> str:
    """Format a value like `%v`. Unlike Go, refuse to write `<no value>` into a file."""
    match value:
        case None:
            raise TemplateError("a field has no value: test it with `if` or `with`")
        case bool():
            return str(value).lower()
        case float():
            return repr(value).removesuffix(".0")
        case Pair():
            return f"{{{value.key} {value.value}}}"
        case list():
            return f"[{' '.join(map(text_of, value))}]"
        case dict():
            return f"map[{' '.join(f'{key}:{text_of(value[key])}' for key in sorted(value))}]"
    return str(value)


def concatenate(*values: object) -> str:
    """Format like `fmt.Sprint`, which puts a space between two operands that are not strings."""
    parts = []
    for index, value in enumerate(values):
        if index and not isinstance(value, str) and not isinstance(values[index - 1], str):
            parts.append(" ")
        parts.append(text_of(value))
    return "".join(parts)


def check_format(template: str) -> int:
    """Return the number of operands that a format of `printf` takes. Raises TemplateError."""
    verbs = [match[4] for match in _VERB.finditer(template)]
    if any(not verb or verb not in "%vsqtdxXof" for verb in verbs):
        raise TemplateError("printf supports only %v, %s, %q, %t, %d, %x, %X, %o, %f and %%")
    return sum(verb != "%" for verb in verbs)


def printf(template: str, *values: object) -> str:
    """Format like `fmt.Sprintf`. What Go would mark with `%!` is an error."""
    if (count := check_format(template)) != len(values):
        raise TemplateError(f"the format of printf takes {count} values, not {len(values)}")
    operands = iter(values)

    def replacement(match: re.Match[str]) -> str:
        flags, width, precision, verb = match.groups("")
        if verb == "%":
            return "%"
        value = next(operands)
        if verb in _NUMERIC_VERBS.get(type(value), ""):
            return match[0] % value
        text = _text_for(verb, value)
        text = text[: int(precision[1:])] if precision else text
        size = int(width or 0)
        return text.ljust(size) if "-" in flags else text.rjust(size, "0" if "0" in flags else " ")

    return _VERB.sub(replacement, template)


def _text_for(verb: str, value: object) -> str:
    """Format a value that is not printed as a number. `verb` is the letter after `%`."""
    if verb in "sv" or (verb == "t" and isinstance(value, bool)):
        return text_of(value)
    if isinstance(value, str) and verb == "q":
        return gotext.quote(to_bytes(value))
    if isinstance(value, str) and verb in "xX":
        return to_bytes(value).hex() if verb == "x" else to_bytes(value).hex().upper()
    raise TemplateError(f"printf cannot format {type_name(type(value))} with %{verb}")
