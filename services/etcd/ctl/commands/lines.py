"""Reading and parsing of the lines that `txn` and `watch --interactive` take from stdin."""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence

from services.etcd.ctl.command_table import COMMANDS
from services.etcd.ctl.errors import bad_input
from services.etcd.ctl.invocation import Invocation, flags_of, parse_flags
from services.lib.text.gotext import GoError, unquote

_WORD = re.compile(r""""(?:[^"\\]|\\.)*"|'[^']*'|[^'"\s]\S*[^'"\s]?""", re.ASCII)
"""Matches a word in double quotes with escapes, one in single quotes, or one without quotes."""


def read_line() -> str:
    """Return the next line of stdin without its newline. Raises CtlError at EOF."""
    line = sys.stdin.buffer.readline()
    if not line.endswith(b"\n"):
        raise bad_input("EOF", "end each part of the input with an empty line")
    return line[:-1].decode(errors="surrogateescape")


def split_words(line: str) -> list[str]:
    """Split a line into words.

    Quoted words may contain spaces. Double-quoted words may also contain Go escape sequences.

    Raises:
        CtlError: a quoted word is malformed.
    """
    return [_unquoted(word) for word in _WORD.findall(line)]


def _unquoted(word: str) -> str:
    if word.startswith("'"):
        return word[1:-1]
    if not word.startswith('"'):
        return word
    try:
        value = unquote(word.encode(errors="surrogateescape"))[0]
    except GoError as error:
        raise bad_input(str(error)) from error
    return value.decode(errors="surrogateescape")


def parse_command(tokens: Sequence[str]) -> Invocation | None:
    """Parse tokens as a top-level command with its flags. Return None for an unknown command.

    Raises:
        UsageError: a flag is invalid.
    """
    command = next((row for row in COMMANDS if row.words == tuple(tokens[:1])), None)
    if command is None:
        return None
    parsed = parse_flags(flags_of(command), tokens[1:])
    given = frozenset(parsed.origins)
    return Invocation(command, parsed.args, parsed.values, given, parsed.dash, {})
