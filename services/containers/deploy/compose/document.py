"""Reads the YAML of a Compose file as `Value`s, which know their file and line.

So every message can say where its problem is, as in `compose.yaml:4: services.web.pid: gear does
not support this key`. Most errors are collected in the `Document`, and reading goes on, so that the
user sees all of them at once. `Document.check` then raises them.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from difflib import get_close_matches
from typing import cast

from services.containers.api.errors import Invalid
from services.containers.deploy.compose.variables import interpolate, names_in
from services.containers.deploy.local_files import LocalFiles
from services.lib.cli.durations import parse_duration
from services.lib.text import yamltext

_MAX_VALUES = 100_000
"""The limit for the values in a project's files.

A value behind a YAML alias counts each time it is read. Otherwise, nested aliases in a small file
could expand to billions of values.
"""
_MAX_CHARACTERS = 32 << 20
"""The limit for the text of all values, after their variables have been replaced."""
_MAX_ERRORS = 100
_SPACE_HINT = "replace it with an ordinary space"
_REWRITTEN = re.compile(
    r"""True|TRUE|False|FALSE|\d{4}-\d\d?-\d\d?([Tt\ ]\d\d?:.*)?|\+[\d.]+
    |[-+]?(0\d+(\.\d*)?|0[xob][0-9a-fA-F_]+|\d+_[\d_.]*|\d{20,}
          |\d+\.(\d*0)?|\.\d+|\d+(\.\d*)?[eE][-+]?\d+)""",
    re.VERBOSE,
)
"""Unquoted values that Compose reads as a Boolean, a date or a number, and prints differently.

Examples are `True`, `2024-01-31`, `+1`, `007`, `0x1f`, `1_000`, `1.10`, `.5` and `1e3`.
"""
RESET = "!reset"
OVERRIDE = "!override"
"""Compose's YAML tags for a file that is merged over an earlier one.

`ports: !reset []` removes the earlier file's ports, and `ports: !override [80]` replaces them.
"""
_FLAGS = dict.fromkeys(("true", "yes", "y", "on"), True) | dict.fromkeys(
    ("false", "no", "n", "off"), False
)


class LocatedError(Invalid):
    """An error whose message has its line already."""


class TooLarge(LocatedError):
    """A limit is reached, so the rest of the file is not read."""


class ProjectErrors(LocatedError):
    """All errors of a project's files."""

    def __init__(self, errors: Sequence[Invalid]) -> None:
        super().__init__("; ".join(error.message for error in errors), errors[0].advice)
        self.errors = errors

    def render(self) -> str:
        return "\n".join(error.render() for error in self.errors)


@dataclass(frozen=True, eq=False)
class ComposeFile:
    """A file of a project. `include` and `extends` give it variables and paths of its own."""

    name: str
    variables: Mapping[str, str]
    neighbours: LocalFiles
    """The directory to which the paths in this file are relative."""
    project_files: LocalFiles
    """The directory of the project or of the included part, which is a build's default context."""


@dataclass
class Document:
    """What all files of a project share: the variables, the messages, and the size read so far."""

    variables: dict[str, str]
    warnings: dict[str, str] = field(default_factory=dict)
    errors: dict[str, Invalid] = field(default_factory=dict)
    """The key of a warning or an error is its message without the service's name.

    Many services may share one line through a YAML anchor, and its problem is then reported once.
    """
    values_read: int = 0
    characters_read: int = 0

    def warn(self, text: str) -> None:
        self.warnings.setdefault(_without_service(text), text)

    def refuse(self, error: Invalid) -> None:
        """Note an error, so that reading can go on and find the others."""
        if len(self.errors) < _MAX_ERRORS:
            self.errors.setdefault(_without_service(error.message), error)

    def check(self) -> None:
        """Raise the errors that have been noted."""
        if self.errors:
            raise ProjectErrors(list(self.errors.values()))

    def parse(self, text: str, file: ComposeFile) -> list[Value]:
        """Return a file's YAML documents, which Compose merges. An empty file has a null value."""
        # The parser counts keys too, and a value has at most one.
        limits = yamltext.Limits(max_values=2 * _MAX_VALUES)
        try:
            roots = yamltext.parse_as_written(text, limits, source=file)
        except yamltext.TooManyValuesError as error:
            problem = f"the file has more than {_MAX_VALUES} values"
            raise TooLarge(f"{file.name}:{error.line}: {problem}") from None
        except yamltext.YamlError as error:
            raise _syntax_error(error, text, file.name) from None
        values = [Value(self, root, "", line=1) for root in roots]
        empty = Value(self, yamltext.Scalar(1, "", source=file), "", line=1)
        return [value for value in values if not value.is_null] or [empty]


def _syntax_error(error: yamltext.YamlError, text: str, name: str) -> Invalid:
    # The parser often notices an invisible character only on the next line. So both the reported
    # line and the one before it are searched.
    suspect_lines = list(enumerate(text.split("\n"), 1))[max(error.line - 2, 0) : error.line]
    for number, content in suspect_lines:
        if odd := _odd_space(content):
            return Invalid(f"{name}:{number}: not valid YAML: the line has {odd}", _SPACE_HINT)
    return Invalid(f"{name}:{error.line}: not valid YAML: {error.message}", error.hint)


def _odd_space(text: str) -> str:
    """Describe the first unusual space in a text, or return "" if there is none.

    A no-break space, for example, looks like an ordinary one, but YAML reads it as part of a word.
    """
    if not (match := re.search("[\u00a0\u2000-\u200d\u202f\u205f\u2060\u3000\ufeff]", text)):
        return ""
    return f"the character U+{ord(match[0]):04X} ({unicodedata.name(match[0]).lower()})"


def _without_service(message: str) -> str:
    """Return a message without its service's name, so that a shared line is reported once."""
    return re.sub(r"(:[0-9]+: )services\.[^.: ]+\.", r"\1", message, count=1)


@dataclass(frozen=True)
class Value:
    """A scalar, list or mapping of a Compose file. Its methods convert it, or raise an error."""

    document: Document
    node: yamltext.Node
    path: str
    """Its keys from the top of the file, such as `services.web.ports`."""
    line: int
    """The line of the value, or of its key."""

    @property
    def file(self) -> ComposeFile:
        return cast(ComposeFile, self.node.source)

    @property
    def written(self) -> str:
        """A single value as the file has it, with its variables. It is empty for any other."""
        return self.node.text if isinstance(self.node, yamltext.Scalar) else ""

    @property
    def is_plain(self) -> bool:
        """Whether it is a single value without quotes."""
        return isinstance(self.node, yamltext.Scalar) and self.node.plain

    @property
    def is_null(self) -> bool:
        return isinstance(self.node, yamltext.Scalar) and self.node.null

    @property
    def is_mapping(self) -> bool:
        return isinstance(self.node, yamltext.Mapping)

    @property
    def is_list(self) -> bool:
        return isinstance(self.node, yamltext.Sequence)

    def error(self, problem: str, hint: str = "") -> LocatedError:
        text = self.written if self.is_plain else ""
        if odd := _odd_space(self.path + text):
            return LocatedError(self._placed(f"{problem}, and it has {odd}"), _SPACE_HINT)
        return LocatedError(self._placed(problem), hint)

    def warn(self, problem: str) -> None:
        self.document.warn(self._placed(problem))

    @contextmanager
    def located(self) -> Iterator[None]:
        """Add this value's file, line and path to an error that the block raises."""
        try:
            yield
        except LocatedError:
            raise
        except Invalid as error:
            raise self.error(error.message, error.advice) from None

    def refuse(self, problem: str, hint: str = "") -> None:
        self.document.refuse(self.error(problem, hint))

    @contextmanager
    def collected(self) -> Iterator[None]:
        """Note the block's error with this value's file and line, and go on after the block."""
        try:
            with self.located():
                yield
        except TooLarge:
            raise
        except Invalid as error:
            self.document.refuse(error)

    def variables_used(self) -> list[str]:
        """Return the names of the variables in this value or its elements, as TAG in `web:$TAG`.

        A variable that is unset or empty is left out.
        """
        parts = self.entries().values() if self.is_mapping else self.items()
        names = (name for part in parts for name in names_in(part.written))
        return [name for name in names if self.file.variables.get(name)]

    def text(self) -> str:
        """Return a single value, with its variables replaced."""
        if not isinstance(self.node, yamltext.Scalar):
            raise self.error("it must be a single value")

        def on_unset(name: str) -> None:
            # In `PASSWORD=ab$cd`, the supposed variable cd is probably part of the password. So
            # the warning does not name a variable that starts in the middle of a word.
            if re.search(rf"[^\s=]\${name}", self.written):
                self.warn("a variable is not set, and counts as empty; write $$ for a dollar sign")
            else:
                self.warn(f"the variable {name} is not set, and counts as empty")

        if self.is_null:
            return ""
        with self.located():
            text = interpolate(self.written, self.file.variables, on_unset)
        self.document.characters_read += max(len(text), len(self.written))
        if self.document.characters_read > _MAX_CHARACTERS:
            raise TooLarge(self._placed(f"the values have more than {_MAX_CHARACTERS} characters"))
        return text

    def flag(self) -> bool:
        if (found := _FLAGS.get(self.text().lower())) is None:
            raise self.error("it must be true or false")
        return found

    def integer(self) -> int:
        text = self.text()
        if not re.fullmatch(r"[0-9]{1,10}", text):
            raise self.error(f"{text!r} is not a whole number")
        return int(text)

    def seconds(self) -> float:
        try:
            return parse_duration(self.text())
        except ValueError:
            raise self.error(f"{self.text()!r} is not a duration", "write one like 1m30s") from None

    def items(self) -> list[Value]:
        """Return a list's elements. A single value counts as a list of one."""
        if self.is_mapping:
            raise self.error("it must be a list")
        if not isinstance(self.node, yamltext.Sequence):
            return [] if self.is_null else [self]
        kept = (node for node in self.node.items if node.tag != RESET)
        return [self._child(node, self.path, node.line) for node in kept]

    def texts(self) -> list[str]:
        return [item.text() for item in self.items()]

    def distinct_texts(self) -> list[str]:
        return list(dict.fromkeys(self.texts()))

    def entries(self) -> dict[str, Value]:
        """Return a mapping's entries, with those that `<<` merges into it."""
        return {
            key: value
            for key, value in self.entries_and_resets().items()
            if value.node.tag != RESET
        }

    def entries_and_resets(self) -> dict[str, Value]:
        """Like `entries`, but include the keys whose value has the tag `!reset`."""
        if self.is_null:
            return {}
        if not isinstance(self.node, yamltext.Mapping):
            raise self.error("it must be a mapping of keys to values")
        # A mapping's own keys win over merged ones, and an earlier merge over a later one.
        own: dict[str, Value] = {}
        merged: dict[str, Value] = {}
        for entry in self.node.entries:
            if entry.key == "<<":
                sources = self._child(entry.value, self.path, entry.line)
                for source in sources.items() if sources.is_list else [sources]:
                    merged = source.entries_and_resets() | merged
                continue
            value = self._child(entry.value, f"{self.path}.{entry.key}".lstrip("."), entry.line)
            if entry.key in own:
                value.refuse("the key is given twice")
            else:
                own[entry.key] = value
        return merged | own

    def fields(self, known: Collection[str], harmless: Collection[str] = ()) -> dict[str, Value]:
        """Return the entries with `known` keys, warn of `harmless` ones, and refuse the others.

        A known key without a value is left out, and keys that start with `x-` are skipped silently.
        """
        found: dict[str, Value] = {}
        for key, value in self.entries().items():
            if key in known:
                if not value.is_null:
                    found[key] = value
            elif key in harmless:
                value.warn("gear ignores this key")
            elif not key.startswith("x-"):
                close = get_close_matches(key, sorted(known), n=1, cutoff=0.8)
                hint = f"did you mean {close[0]}?" if close else "remove it, or use Docker Compose"
                value.refuse("gear does not support this key", hint)
        return found

    def assigned(self) -> dict[str, Value]:
        """Return the entries of a mapping such as `environment`, whose values reach a container.

        For `VERSION: 1.10`, gear passes `1.10`, while Compose would pass `1.1`. Each value for
        which the two differ gets a warning.
        """
        entries = self.entries()
        for value in entries.values():
            if value.is_plain and _REWRITTEN.fullmatch(value.written):
                value.warn(
                    "gear passes this value as it is written, while Compose rewrites it, as True to"
                    " true and 1.10 to 1.1; put the one that you mean in quotes"
                )
        return entries

    def pairs(self) -> dict[str, str | None]:
        """Read a mapping, or a list of `NAME=VALUE`. A name without a value gives None."""
        if self.is_mapping:
            return {
                key: None if value.is_null else value.text()
                for key, value in self.assigned().items()
            }
        split = (text.partition("=") for text in self.texts())
        return {name: value if equals else None for name, equals, value in split}

    def _placed(self, problem: str) -> str:
        place = f"{self.file.name}:{self.line}"
        return ": ".join(filter(None, (place, self.path, problem)))

    def _child(self, node: yamltext.Node, path: str, line: int) -> Value:
        """Return an element or an entry of this value."""
        value = Value(self.document, node, path, line)
        self.document.values_read += 1
        if self.document.values_read > _MAX_VALUES:
            raise TooLarge(value._placed(f"the file has more than {_MAX_VALUES} values"))
        if node.tag.startswith("!") and node.tag not in (RESET, OVERRIDE):
            value.refuse(f"gear does not support the tag {node.tag}")
        return value
