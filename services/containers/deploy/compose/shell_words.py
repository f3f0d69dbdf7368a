"""Split a command into words as Compose does, which is not quite as a shell would.

For example, `echo 'a b' && true` gives the words `echo` and `a b`, and stops at the operator `&`.
"""

from __future__ import annotations

import re

from services.containers.api.errors import Invalid

_PART = re.compile(
    r"""(?P<space>[ \t\r\n]+)
    |'(?P<literal>[^']*)'
    |"(?P<quoted>(?:[^"\\]|\\.)*+)"
    |(?P<plain>`[^`'"\\]*`|\$\([^()`\\]*\)|\\.|[^'"`\\();&|<>])""",
    re.VERBOSE | re.DOTALL,
)
"""White space, or one part of a word.

A `plain` part is a command substitution, which stays as text, or else a single character that is
escaped or is not special.
"""
_ESCAPES = {"n": "\n", "t": "\t"}
_HINT = "write a list of words, or run the command with sh -c"


def split(command: str) -> tuple[list[str], str]:
    """Return the words, and the shell operator at which Compose drops the rest. Raises Invalid."""
    words: list[list[str]] = [[]]  # Each word is a list of its parts.
    position = 0
    while part := _PART.match(command, position):
        position = part.end()
        if part["space"]:
            words.append([])
        elif part["literal"] is not None:
            words[-1].append(part["literal"])
        else:
            words[-1].append(_unescaped(part["plain"] or part["quoted"]))
    stop = command[position : position + 1]
    if stop in ("'", '"'):
        raise Invalid("no closing quotation")
    if stop in ("`", "\\", "(", ")"):
        raise Invalid(f"the command cannot be split into words at {stop}", _HINT)
    if stop == ">" and "".join(words[-1]).isdecimal():  # The number of a file descriptor.
        words.pop()
    return ["".join(parts) for parts in words if parts], stop


def _unescaped(text: str) -> str:
    return re.sub(r"(?s)\\(.)", lambda match: _ESCAPES.get(match[1], match[1]), text)
