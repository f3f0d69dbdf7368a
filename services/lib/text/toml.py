"""A validating reader for hand-edited TOML files. Errors name the file and the key.

    with toml.parse(textfile.read(path), "box.toml", BoxError) as top:
        box = Box(top.date("packed"), top.table("labels").mapping())

Leaving the `with` block rejects every key that was not read, so the reading code is the schema. A
missing key is an error unless the caller passes a default.
"""

from __future__ import annotations

import datetime
import difflib
import json
import re
import tomllib
import unicodedata
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from types import TracebackType
from typing import Any, NoReturn, TypeVar

from services.lib.errors import StrakeError
from services.lib.text import textfile

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class StringFormat:
    """A string format: a regex that must match in full, and a description for error messages."""

    pattern: str
    description: str

    def matches(self, value: object) -> bool:
        """Return whether `value` is a string in this format."""
        return isinstance(value, str) and re.fullmatch(self.pattern, value) is not None


NON_EMPTY = StringFormat(r"(?s).*\S.*", "a non-empty string")
ANY = StringFormat(r"(?s).*", "a string")


def parse(text: str, name: str, error: type[StrakeError] = textfile.TextError) -> Table:
    """Parse a TOML document and return its top-level table.

    Args:
        name: the file name for error messages.
        error: the exception class to raise for invalid TOML, an empty key, and every later
            validation failure.
    """
    text = textfile.normalize(text)
    try:
        # With a final newline, an error in the last line has a position, not "at end of document".
        document = tomllib.loads(f"{text}\n")
    except ValueError as cause:
        raise error(f"{name}: {_explain(text, str(cause))}") from cause
    except RecursionError:
        raise error(f"{name}: arrays or tables are nested too deeply") from None
    return Table(document, name, error)


def quote(text: str) -> str:
    """Return `text` as a TOML string literal."""
    # A JSON string is valid TOML, except that TOML also requires an escape for DEL.
    return json.dumps(text, ensure_ascii=False).replace("\x7f", r"\u007F")


class Table:
    """A TOML table with typed accessors. It records which keys have been read."""

    def __init__(self, data: Mapping[str, Any], where: str, error: type[StrakeError]) -> None:
        self._data = data
        self._where = where
        self._error = error
        self._known_keys: set[str] = set()
        self._children: list[Table] = []
        if any(not key.strip() for key in data):
            self.fail("a key is empty", "give it a name, or remove it")

    def __enter__(self) -> Table:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        at: TracebackType | None,
    ) -> None:
        if kind is None:
            self._reject_unknown_keys()

    def __contains__(self, key: str) -> bool:
        return key in self._data

    def names(self) -> tuple[str, ...]:
        """Return the keys in file order, without marking them as known."""
        return tuple(self._data)

    def is_table(self, key: str) -> bool:
        """Return whether a key holds a table."""
        return isinstance(self._data.get(key), dict)

    def string(
        self, key: str, string_format: StringFormat = NON_EMPTY, default: str | None = None
    ) -> str:
        """Return a string in the given format."""
        value = self._get(key, str, "a string", default)
        if key in self._data and not string_format.matches(value):
            self.fail(f"{key} = {value!r}", f"expected {string_format.description}")
        return value

    def strings(
        self,
        key: str,
        string_format: StringFormat = NON_EMPTY,
        default: Iterable[str] | None = None,
    ) -> tuple[str, ...]:
        """Return an array of strings in the given format."""
        values = self._get(key, list, "a list of strings", None if default is None else [*default])
        for number, value in enumerate(values, 1):
            if not string_format.matches(value):
                self.fail(
                    f"{key}: item {number} is {value!r}", f"expected {string_format.description}"
                )
        return tuple(values)

    def fields(self, *keys: str) -> dict[str, str]:
        """Return the non-empty string value of each of `keys`."""
        return {key: self.string(key) for key in keys}

    def integer(self, key: str, minimum: int = 0, default: int | None = None) -> int:
        """Return an integer, which must be at least `minimum`."""
        value = self._get(key, int, "an integer", default)
        if value.bit_length() > 64:
            self.fail(f"{key} must be an integer of at most 64 bits")
        if key in self._data and value < minimum:
            self.fail(f"{key} = {value} must be an integer, at least {minimum}")
        return value

    def boolean(self, key: str) -> bool:
        """Return a boolean."""
        return self._get(key, bool, "true or false", None)

    def date(self, key: str) -> datetime.date:
        """Return a date without a time."""
        if isinstance(self._data.get(key), str):
            self.fail(f"{key} must be a date such as 2026-01-01", "remove the quotes")
        return self._get(key, datetime.date, "a date such as 2026-01-01", None)

    def mapping(
        self, names: StringFormat = NON_EMPTY, values: StringFormat = ANY
    ) -> dict[str, str]:
        """Return all entries of a table that has arbitrary keys and string values."""
        for name in self._data:
            if not names.matches(name):
                self.fail(f"key {name!r}", f"expected {names.description}")
        return {name: self.string(name, values) for name in self._data}

    def integer_mapping(self, minimum: int, maximum: int) -> dict[str, int]:
        """Return all entries of a table that has arbitrary keys and integer values in a range."""
        found = {name: self.integer(name, minimum) for name in self._data}
        for name, number in found.items():
            if number > maximum:
                self.fail(f"{name} = {number} must be at most {maximum}")
        return found

    def table(self, key: str, required: bool = True) -> Table:
        """Return a subtable. A missing optional subtable is returned as an empty table."""
        return self._child(self._get(key, dict, "a table", None if required else {}), key)

    def tables(self) -> dict[str, Table]:
        """Return all entries of a table that has arbitrary keys and table values."""
        return {name: self.table(name) for name in self._data}

    def table_array(self, key: str, name_key: str = "", required: bool = False) -> list[Table]:
        """Return the array of tables `[[key]]`.

        Error messages identify a table by its value for `name_key`, or else by its position.
        """
        description = f"written as [[{key}]]"
        tables = []
        for number, row in enumerate(
            self._get(key, list, description, None if required else []), 1
        ):
            if not isinstance(row, dict):
                self.fail(f"{key} must be {description}")
            name = row.get(name_key)
            tables.append(self._child(row, f"{key} {name if NON_EMPTY.matches(name) else number}"))
        return tables

    def ignore(self, *keys: str) -> None:
        """Mark keys as known without reading them, because another reader handles them."""
        self._known_keys.update(keys)

    def fail(self, problem: str, hint: str = "") -> NoReturn:
        """Raise the caller's error class, with this table's location before the message."""
        raise self._error(f"{self._where}: {problem}", hint)

    def _get(self, key: str, kind: type[_T], description: str, default: _T | None) -> _T:
        """Return a key's value, which must have the type `kind`, and mark the key as known.

        A `default` of None means that the key is required.
        """
        self._known_keys.add(key)
        if key not in self._data:
            if default is None:
                near = difflib.get_close_matches(
                    key, self._data.keys() - self._known_keys, n=1, cutoff=0.8
                )
                self.fail(f"{key} is missing", f"is {near[0]} a typo?" if near else "")
            return default
        value = self._data[key]
        # isinstance() would accept a bool as an int, and a datetime as a date.
        if type(value) is not kind:
            self.fail(f"{key} must be {description}")
        return value

    def _child(self, data: Mapping[str, Any], label: str) -> Table:
        table = Table(data, f"{self._where}: {label}", self._error)
        self._children.append(table)
        return table

    def _reject_unknown_keys(self) -> None:
        for key in self._data:
            if key not in self._known_keys:
                self.fail(f"unknown key {key}", f"known: {', '.join(sorted(self._known_keys))}")
        for table in self._children:
            table._reject_unknown_keys()


_POSITION = re.compile(r"(?s)(.*) \(at line (\d+), column (\d+)\)")
_STRAY_MARKERS = {
    "```": ("a Markdown fence", "remove both fences"),
    "~~~": ("a Markdown fence", "remove both fences"),
    "<<<<<<<": ("a merge conflict marker", "choose one side and remove the markers"),
}
_PARSER_MESSAGES = {
    r"Illegal character '\n'": ("unterminated string", 'write "text" on one line'),
    "Invalid value": ("invalid value", "put strings in quotes"),
    "Cannot overwrite a value": ("duplicate key", "remove one of the two"),
    "Unescaped '\\' in a string": ("a backslash", r"write \\, or put the string in single quotes"),
    "Invalid hex value": ("a backslash", r"write \\, or put the string in single quotes"),
}
"""Maps tomllib's messages to a clearer message and a hint."""
_QUOTES = ("Pi", "Pf", "Ps")
"""The Unicode categories of typographic quotes."""


def _explain(text: str, message: str) -> str:
    """Rewrite a tomllib error for users, pointing out lookalike and invisible characters."""
    if "integer string conversion" in message:
        return _explain_long_number(text)
    position = _POSITION.fullmatch(message)
    if position is None:
        return message
    reason = position[1]
    row = int(position[2])
    column = int(position[3])
    line = text.split("\n")[row - 1]
    culprit = line[column - 1 : column]
    quote_columns = [number for number, char in enumerate(line, 1) if _is_quote(char)]
    if not culprit and '"' in line and quote_columns:
        # The error is at the end of the line, so a string is unterminated. The author may have
        # closed it with a typographic quote, so the message points at the last of those.
        column = quote_columns[-1]
        culprit = line[column - 1]
    problem, advice = _PARSER_MESSAGES.get(reason, (reason, ""))
    for mark, explanation in _STRAY_MARKERS.items():
        if line.lstrip().startswith(mark):
            problem, advice = explanation
    is_printable_ascii = " " <= culprit <= "~"
    if culprit and not is_printable_ascii:
        name = unicodedata.name(culprit, "a control character")
        problem = f"U+{ord(culprit):04X}, {name}"
        advice = _suggest_replacement(culprit)
    return f"{problem} (at line {row}, column {column}){': ' if advice else ''}{advice}"


def _explain_long_number(text: str) -> str:
    """Describe a number that has too many digits for Python. tomllib gives no position for it."""
    longest = max(re.finditer("[0-9][0-9_]*", text), key=lambda number: len(number[0]))
    row = text.count("\n", 0, longest.start()) + 1
    return f"a number is too long (at line {row}): if it is text, put it in quotes"


def _is_quote(char: str) -> bool:
    return unicodedata.category(char) in _QUOTES and not char.isascii()


def _suggest_replacement(char: str) -> str:
    plain = unicodedata.normalize("NFKC", char)
    if _is_quote(char):
        return 'type a straight quote " instead'
    if unicodedata.category(char)[0] in "ZC":  # A space, or a control or invisible character.
        return "remove it, or type an ordinary space"
    return f"type {plain} instead" if plain.isascii() else "put the word in quotes"
