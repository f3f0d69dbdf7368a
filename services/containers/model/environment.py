"""Environment variables: their rules, and the files that users write."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping

from services.containers.api.errors import Invalid

Variables = Mapping[str, str]

MAX_VALUE_BYTES = 32 * 1024
"""podman reads lines of up to 64 KiB."""
MAX_TOTAL_BYTES = 512 * 1024
"""The kernel limits the size of a new process's environment."""


def is_multiline(value: str) -> bool:
    return "\n" in value or "\r" in value


def checked(variables: Variables) -> dict[str, str]:
    """Return the variables in order of their names. Errors never repeat a value."""
    for name, value in variables.items():
        if not (re.fullmatch(r"[^\s=#][^\s=]{0,1023}", name) and name.isprintable()):
            raise Invalid(f"{name!r} is not a valid name for a variable", "write NAME=VALUE")
        if re.search("[\0\ud800-\udfff]", value):
            raise Invalid(f"the value of {name} is not UTF-8 text", "encode it, as with base64")
        if len(value.encode()) > MAX_VALUE_BYTES:
            message = f"the value of {name} is longer than {MAX_VALUE_BYTES} bytes"
            raise Invalid(message, "pass it as a file in a volume")
        if is_multiline(value) and not (name.isascii() and name.isidentifier()):
            message = f"the variable {name!r} cannot hold several lines"
            raise Invalid(message, "use only letters, digits and '_' in its name")
    if sum(len(f"{name}={value}".encode()) for name, value in variables.items()) > MAX_TOTAL_BYTES:
        raise Invalid(f"the variables are larger than {MAX_TOTAL_BYTES} bytes together")
    return dict(sorted(variables.items()))


def split_words(words: Iterable[str]) -> tuple[list[str], dict[str, str]]:
    """Separate a command's NAME=VALUE arguments from the others. Values are taken as they are."""
    others, variables = [], {}
    for word in words:
        name, equals, value = word.partition("=")
        if equals:
            variables[name] = value
        else:
            others.append(word)
    return others, checked(variables)


def parse_file(text: str, where: str) -> tuple[dict[str, str], list[str]]:
    """Return the variables of an environment file, and a warning for each line without `=`.

    As in geard, space around a value is dropped, and a value in double quotes is a string literal.
    """
    variables: dict[str, str] = {}
    warnings = []
    for number, line in enumerate(text.split("\n"), 1):
        name, equals, value = (part.strip() for part in line.partition("="))
        if name.startswith("#") or not (name or equals):
            continue
        if not equals:
            warnings.append(f"{where}:{number}: the line has no '=' and is ignored")
            continue
        try:
            variables |= checked({name.removeprefix("export ").lstrip(): _unquoted(value)})
        except Invalid as error:
            raise Invalid(f"{where}:{number}: {error.message}", error.advice) from None
    return checked(variables), warnings


def format_file(variables: Variables) -> str:
    """Return a file that `parse_file` reads as the same variables."""
    lines = []
    for name, value in variables.items():
        plain = not is_multiline(value) and _unquoted(value.strip()) == value
        lines.append(f"{name}={value if plain else json.dumps(value, ensure_ascii=False)}\n")
    return "".join(lines)


def _unquoted(value: str) -> str:
    if value.startswith('"'):
        try:
            return str(json.loads(value, strict=False))
        except ValueError:
            pass
    return value
