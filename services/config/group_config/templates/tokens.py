"""Splits a template into text and the tokens of its actions, which are the parts in `{{ }}`."""

from __future__ import annotations

import re
from collections.abc import Generator, Iterator
from typing import NamedTuple

from services.config.group_config.templates.values import TemplateError

_SPACE = " \t\r\n"
_OPEN = re.compile(r"\{\{(?P<trim>-[ \t\r\n])?")
_COMMENT = re.compile(r"/\*.*?\*/(?=(?:[ \t\r\n]-)?\}\})", re.DOTALL)
_TOKEN = re.compile(
    r"""(?P<close>(?:[ \t\r\n]+-)?\}\})
    |(?P<space>[ \t\r\n]+)
    |(?P<string>"(?:[^"\\\n]|\\.)*"|`[^`]*`)
    |(?P<number>[-+]?[0-9][\w.]*)
    |(?P<field>(?:\.[^\W\d]\w*)+)
    |(?P<variable>\$\w*)
    |(?P<word>[^\W\d]\w*)
    |(?P<mark>:=|[=|(),.])""",
    re.VERBOSE,
)


class Token(NamedTuple):
    """`kind` is "text", "end" for the end of the template, or the name of a group in `_TOKEN`."""

    kind: str
    text: str
    line: int
    adjoins: bool = False
    """Whether it follows the previous token without a space."""


def tokens(source: str) -> Iterator[Token]:
    """Yield the tokens, without comments and the white space that `{{-` and `-}}` remove."""
    position = 0
    line = 1
    trims_next_text = False
    while True:
        opening = _OPEN.search(source, position)
        text = source[position : opening.start() if opening else None]
        if trims_next_text:
            text = text.lstrip(_SPACE)
        if opening and opening["trim"]:
            text = text.rstrip(_SPACE)
        if text:
            yield Token("text", text, line)
        if opening is None:
            yield Token("end", "", line)
            return
        line += source.count("\n", position, opening.end())
        closing = yield from _action_tokens(source, opening.end(), line)
        line += source.count("\n", opening.end(), closing.end())
        position = closing.end()
        trims_next_text = closing[0].endswith("-}}")


def _action_tokens(source: str, position: int, line: int) -> Generator[Token, None, re.Match[str]]:
    """Yield the tokens from `position` to the end of the action, and return the match of `}}`."""
    if comment := _COMMENT.match(source, position):
        position = comment.end()
        line += comment[0].count("\n")
    adjoins = False
    while match := _TOKEN.match(source, position):
        kind = match.lastgroup or ""
        if kind != "space" and not comment:
            yield Token(kind, match[0], line, adjoins)
        if kind == "close":
            return match
        adjoins = kind != "space"
        position = match.end()
        line += match[0].count("\n")
    found = source[position : position + 1]
    reason = f"unexpected {found!r} in an action" if found else "unclosed action"
    raise TemplateError(reason, line)
