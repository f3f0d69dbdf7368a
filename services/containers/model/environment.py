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
_QUOTED = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*+\"""", re.DOTALL)
_COMMENT = re.compile(r"\s#")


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
    others = []
    variables = {}
    for word in words:
        name, equals, value = word.partition("=")
        if equals:
            variables[name] = value
        else:
            others.append(word)
    return others, checked(variables)


def parse_file(text: str, where: str) -> tuple[dict[str, str], list[str]]:
    """Return the variables of an environment file, and warnings about doubtful lines.

    As in geard, space around a value is dropped, and a value in double quotes is a string literal.
    A value in single quotes is taken as it is. Both may span lines, and be followed by a comment.
    """
    variables: dict[str, str] = {}
    warnings = []
    start = 0
    line_number = 1
    while start < len(text):
        end = _line_end(text, start)
        name, equals, value = (part.strip() for part in text[start:end].partition("="))
        is_blank = not name and not equals
        is_entry = not is_blank and not name.startswith("#")
        if is_entry and not equals:
            warnings.append(f"{where}:{line_number}: the line has no '=' and is ignored")
        elif is_entry:
            name = re.sub(r"^export[ \t]+", "", name)
            try:
                if value.startswith(("'", '"')):
                    after_equals = text.index("=", start) + 1
                    opening_quote = text.index(value, after_equals)
                    value, end = _quoted(text, opening_quote, name)
                elif _COMMENT.search(value):
                    problem = f"what follows '#' is part of the value of {name}"
                    warnings.append(f"{where}:{line_number}: {problem}; put the value in quotes")
                variables |= checked({name: value})
            except Invalid as error:
                raise Invalid(f"{where}:{line_number}: {error.message}", error.advice) from None
        line_number += text.count("\n", start, end + 1)
        start = end + 1
    return checked(variables), warnings


def format_file(variables: Variables) -> str:
    """Return a file that `parse_file` reads as the same variables."""
    lines = []
    for name, value in variables.items():
        is_special = is_multiline(value) or value.startswith(("'", '"')) or _COMMENT.search(value)
        plain = not is_special and value.strip() == value
        lines.append(f"{name}={value if plain else json.dumps(value, ensure_ascii=False)}\n")
    return "".join(lines)


def _line_end(text: str, start: int) -> int:
    end = text.find("\n", start)
    return len(text) if end < 0 else end


def _quoted(text: str, start: int, name: str) -> tuple[str, int]:
    """Return the value whose quote opens at `start`, and the end of its last line."""
    if not (match := _QUOTED.match(text, start)):
        raise Invalid(f"the value of {name} has no closing quote")
    end = _line_end(text, match.end())
    if not re.fullmatch(r"\s*|\s+#.*", text[match.end() : end]):
        hint = 'put the whole value in double quotes, and write \\" for a quote in it'
        raise Invalid(f"the value of {name} goes on after its closing quote", hint)
    if text[start] == "'":
        return match[0][1:-1], end
    try:
        return str(json.loads(match[0], strict=False)), end
    except ValueError:
        hint = "write \\\\ for a backslash, or use single quotes"
        raise Invalid(f"the value of {name} has an unknown escape sequence", hint) from None
