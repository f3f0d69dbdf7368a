"""Compose's interpolation, and its dialect of environment files. There is no I/O."""

from __future__ import annotations

import re
from collections import ChainMap
from collections.abc import Callable, Mapping

from services.containers.api.errors import Invalid

_NAME = r"[A-Za-z_][A-Za-z0-9_]*"
_REFERENCE = re.compile(rf"\$(?:(\$)|({_NAME})|\{{({_NAME})(?:(\}})|(:?[-?+]))|(\{{))")
"""Its groups match, in order: `$$`, `$NAME`, `${NAME`, then `}` or an operator, and a lone `${`."""
_BRACES = re.compile(r"[{}]")
_ENTRY = re.compile(
    r"""(?:export[ \t]+)?(?P<name>[\w.\[\]-]+)[ \t]*
    (?:[=:](?:[ \t]*(?:'(?P<single>(?:[^'\\]|\\.)*+)'|"(?P<double>(?:[^"\\]|\\.)*+)")
              [ \t]*(?:\#[^\n]*)?
             |(?![ \t]*['"])(?P<bare>[^\n]*)))?$""",
    re.VERBOSE | re.DOTALL | re.MULTILINE,
)
"""`[export] NAME[=VALUE]`, with the value in single quotes, in double quotes or bare."""
_SKIPPED = re.compile(r"(?:\s|#[^\n]*)*+")
_ESCAPES = {
    "a": "\a",
    "b": "\b",
    "f": "\f",
    "v": "\v",
    "n": "\n",
    "r": "\r",
    "t": "\t",
    "\\": "\\",
    '"': '"',
    "$": "$$",
}
"""The escapes in double quotes. An escaped `$` is doubled, because `interpolate` runs next."""
_MAX_DEPTH = 20
_MAX_CHARACTERS = 1 << 20


def interpolate(
    text: str, variables: Mapping[str, str], on_unset: Callable[[str], None], depth: int = 0
) -> str:
    """Replace `$NAME`, `${NAME}` and `${NAME:-DEFAULT}` with its relatives. Raises Invalid."""
    parts = []
    position = 0
    size = 0
    while match := _REFERENCE.search(text, position):
        dollar, bare, braced, _, operator, malformed = match.groups()
        parts.append(text[position : match.start()])
        name = bare or braced
        position = match.end()
        if malformed or depth > _MAX_DEPTH:
            raise _malformed()
        if dollar:
            parts.append("$")
        elif not operator:
            if name not in variables:
                on_unset(name)
            parts.append(variables.get(name, ""))
        else:
            end = _closing_brace(text, position)
            if _uses_word(name, operator, variables):
                value = interpolate(text[position:end], variables, on_unset, depth + 1)
                if operator.endswith("?"):
                    raise _required(name, value)
                parts.append(value)
            elif not operator.endswith("+"):
                parts.append(variables[name])
            position = end + 1
        size += len(parts[-1])
        if size > _MAX_CHARACTERS:
            raise Invalid(f"a value is longer than {_MAX_CHARACTERS} characters")
    return "".join(parts) + text[position:]


def _uses_word(name: str, operator: str, variables: Mapping[str, str]) -> bool:
    """Return whether a reference such as `${NAME:-WORD}` or `${NAME+WORD}` takes its WORD."""
    # The colon makes an empty variable count as unset.
    is_set = bool(variables.get(name)) if operator.startswith(":") else name in variables
    return is_set if operator.endswith("+") else not is_set


def _required(name: str, reason: str) -> Invalid:
    message = f"the variable {name} is required{f': {reason}' if reason else ''}"
    return Invalid(message, "set it in .env, or in the environment")


def names_in(text: str) -> list[str]:
    """Return the variables to which a text refers."""
    return [name for match in _REFERENCE.finditer(text) if (name := match[2] or match[3])]


def parse_raw_file(text: str, known: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of a file with `format: raw`, in which quotes and `$` are text."""
    variables = {}
    for line in text.split("\n"):
        name, equals, value = line.lstrip().partition("=")
        if not name.startswith("#") and (equals or name in known):
            variables[name] = value if equals else known[name]
    return variables


def parse_file(
    text: str,
    where: str,
    known: Mapping[str, str],
    warn: Callable[[str], None],
    earlier: Mapping[str, str] | None = None,
) -> dict[str, str]:
    """Return the variables of a file such as `.env`, added to those of `earlier` files.

    A reference takes its value from `known`, or else from the last line that has set it.
    """
    variables = dict(earlier or {})
    visible = ChainMap(dict(known), variables)
    size = sum(map(len, variables.values()))
    position = 0
    line = 1
    while (skipped := _SKIPPED.match(text, position)) and skipped.end() < len(text):
        line += text.count("\n", position, skipped.end())
        if not (entry := _ENTRY.match(text, skipped.end())):
            hint = "write NAME=VALUE, and close each quote"
            raise Invalid(f"{where}:{line}: the line is malformed", hint)
        name = entry["name"]
        value = _value_of(entry, f"{where}:{line}", visible, warn)
        if value is not None:
            variables[name] = value
        elif name in known:
            variables[name] = known[name]
        size += len(variables.get(name, ""))
        if size > _MAX_CHARACTERS:
            raise Invalid(f"{where}:{line}: the values have more than {_MAX_CHARACTERS} characters")
        position = entry.end()
        line += entry[0].count("\n")
    return variables


def _value_of(
    entry: re.Match[str], place: str, visible: Mapping[str, str], warn: Callable[[str], None]
) -> str | None:
    """Return the value in a match of `_ENTRY`, or None if the line has only a name."""

    def on_unset(name: str) -> None:
        # What looks like a name may be the end of a password.
        warn(
            f"{place}: a variable is not set, and counts as empty; to keep a $,"
            " put the value in single quotes"
        )

    if entry["single"] is not None:
        return entry["single"].replace("\\'", "'")
    if entry["double"] is not None:
        template = re.sub(r"\\(0[0-3][0-7]{2}|.)", _unescaped, entry["double"])
    elif entry["bare"] is not None:
        template = entry["bare"].lstrip().partition(" #")[0].rstrip()
        if re.match(r"[ \t]+#", entry["bare"]) or "\t#" in template:
            warn(f"{place}: as in Compose, this # starts no comment; quote the value")
    else:
        return None
    try:
        return interpolate(template, visible, on_unset)
    except Invalid as error:
        raise Invalid(f"{place}: {error.message}", error.advice) from None


def _unescaped(match: re.Match[str]) -> str:
    """Return what an escape stands for. It has an octal code such as 0101, or one character."""
    return chr(int(match[1], 8)) if len(match[1]) > 1 else _ESCAPES.get(match[1], match[0])


def _closing_brace(text: str, start: int) -> int:
    depth = 1
    for match in _BRACES.finditer(text, start):
        depth += 1 if match[0] == "{" else -1
        if not depth:
            return match.start()
    raise _malformed()


def _malformed() -> Invalid:
    return Invalid(
        "a reference to a variable is malformed", "write ${NAME}, or $$ for a dollar sign"
    )
