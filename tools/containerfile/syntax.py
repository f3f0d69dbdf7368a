"""The syntax of a Containerfile, after Docker's Dockerfile reference."""

from __future__ import annotations

import difflib
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass

from tools.containerfile.errors import ContainerfileError, located

_FLAGS = {
    "ADD": ("chmod", "chown", "link"),
    "COPY": ("chmod", "chown", "from", "link"),
    "FROM": ("platform",),
    "HEALTHCHECK": ("interval", "retries", "start-interval", "start-period", "timeout"),
    "RUN": ("mount", "network"),
}
_NAMES = (
    *_FLAGS, "ARG", "CMD", "ENTRYPOINT", "ENV", "EXPOSE", "LABEL", "MAINTAINER", "SHELL",
    "STOPSIGNAL", "USER", "VOLUME", "WORKDIR",
)  # fmt: skip
_CONTINUED = re.compile(r"\\[ \t]*$")
_FLAG = re.compile(r"""--([\w-]+)(?:=((?:"[^"]*"|'[^']*'|\S)*))?(?:\s+|$)""")
"""Captures the name and the value of `--NAME` or `--NAME=VALUE`. The value may have quotes."""
_HEREDOC_OR_QUOTED = re.compile(
    r"""(?<![^\s\d])<<(?P<dash>-?)(?P<quote>["']?)(?P<name>[A-Za-z_][\w.-]*)(?P=quote)"""
    r"""|\\.|"(?:\\.|[^"\\])*"|'[^']*'"""
)
"""Matches a marker such as `<<EOF`. Escapes and quoted text match too, to skip any `<<` in them.

A marker must come at the start, or after white space or the number of a file descriptor.
"""


@dataclass(frozen=True, slots=True)
class Heredoc:
    """A here-document. `marker` is how the instruction refers to it, such as `<<-"EOF"`."""

    marker: str
    name: str
    text: str
    quoted: bool


@dataclass(frozen=True, slots=True)
class Instruction:
    """An instruction. `where` is `FILE:LINE`, and `text` is what follows the name and the flags."""

    where: str
    name: str
    flags: tuple[tuple[str, str], ...]
    text: str
    heredocs: tuple[Heredoc, ...] = ()

    def flag(self, name: str) -> str:
        """Return the value of a flag, or "" if it is not given."""
        return dict(self.flags).get(name, "")

    def __str__(self) -> str:
        return " ".join((self.name, *(f"--{key}={value}" for key, value in self.flags), self.text))


def json_form(text: str) -> list[str] | None:
    """Return the arguments if they are written as a JSON array of strings."""
    try:
        parsed = json.loads(text) if text.startswith("[") else None
    except ValueError:
        return None
    if isinstance(parsed, list) and all(isinstance(item, str) for item in parsed):
        return parsed
    return None


def parse(text: str, name: str) -> list[Instruction]:
    """Parse the Containerfile `name`. Raises ContainerfileError."""
    if re.match(r"(#.*\n)*#\s*escape\s*=\s*`", text):
        raise ContainerfileError(f"{name}: the escape directive is not supported", "use \\")
    # `_joined` and `_heredoc` take the further lines of an instruction from this same iterator.
    lines = enumerate(text.split("\n"), 1)
    instructions = []
    for number, line in lines:
        if not _is_blank(line):
            where = f"{name}:{number}"
            with located(where):
                instructions.append(_instruction(where, _joined(line, lines).strip(), lines))
    return instructions


def _is_blank(line: str) -> bool:
    return line.strip()[:1] in ("", "#")


def _joined(line: str, lines: Iterator[tuple[int, str]]) -> str:
    while _CONTINUED.search(line):
        following = next((later for _, later in lines if not _is_blank(later)), "")
        line = _CONTINUED.sub("", line) + following
    return line


def _instruction(where: str, line: str, lines: Iterator[tuple[int, str]]) -> Instruction:
    parts = line.split(maxsplit=1)
    word = parts[0] if parts else ""
    text = parts[1] if len(parts) > 1 else ""
    name = word.upper()
    if name not in _NAMES:
        close = difflib.get_close_matches(name, _NAMES, 1)
        raise ContainerfileError(
            f"{word} is not a supported instruction", f"did you mean {close[0]}?" if close else ""
        )
    flags, text = _split_flags(name, text)
    if not text:
        raise ContainerfileError(f"{name} needs an argument")
    markers = _HEREDOC_OR_QUOTED.finditer(text) if name in ("ADD", "COPY", "RUN") else ()
    heredocs = tuple(_heredoc(marker, lines) for marker in markers if marker["name"])
    return Instruction(where, name, tuple(flags), text, heredocs)


def _split_flags(name: str, text: str) -> tuple[list[tuple[str, str]], str]:
    """Return the flags at the start of an instruction's text, and the rest of the text."""
    flags = []
    while name in _FLAGS and (flag := _FLAG.match(text)):
        key, value = flag.groups("")
        if key not in _FLAGS[name]:
            known = ", ".join(f"--{supported}" for supported in _FLAGS[name])
            raise ContainerfileError(f"{name} --{key} is not supported", f"use {known}")
        flags.append((key, value))
        text = text[flag.end() :]
    return flags, text


def _heredoc(marker: re.Match[str], lines: Iterator[tuple[int, str]]) -> Heredoc:
    name = marker["name"]
    text = ""
    for _, raw in lines:
        line = raw.lstrip("\t") if marker["dash"] else raw
        if line == name:
            return Heredoc(marker[0], name, text, quoted=bool(marker["quote"]))
        text += f"{line}\n"
    raise ContainerfileError(f"the here-document is not closed by a line {name}")
