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
_HEREDOC_OR_QUOTED = re.compile(
    r"""(?<![^\s\d])<<(-?)(["']?)([A-Za-z_][\w.-]*)\2|\\.|"(?:\\.|[^"\\])*"|'[^']*'"""
)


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
        found = json.loads(text) if text.startswith("[") else None
    except ValueError:
        return None
    return found if isinstance(found, list) and all(isinstance(e, str) for e in found) else None


def parse(text: str, name: str) -> list[Instruction]:
    """Parse the Containerfile `name`. Raises ContainerfileError."""
    if re.match(r"(#.*\n)*#\s*escape\s*=\s*`", text):
        raise ContainerfileError(f"{name}: the escape directive is not supported", "use \\")
    lines = enumerate(text.split("\n"), 1)
    found = []
    for number, line in lines:
        if not _is_blank(line):
            with located(where := f"{name}:{number}"):
                found.append(_instruction(where, _joined(line, lines).strip(), lines))
    return found


def _is_blank(line: str) -> bool:
    return line.strip()[:1] in ("", "#")


def _joined(line: str, lines: Iterator[tuple[int, str]]) -> str:
    while _CONTINUED.search(line):
        following = next((each for _, each in lines if not _is_blank(each)), "")
        line = _CONTINUED.sub("", line) + following
    return line


def _instruction(where: str, line: str, lines: Iterator[tuple[int, str]]) -> Instruction:
    word, text = (*line.split(None, 1), "", "")[:2]
    name = word.upper()
    if name not in _NAMES:
        close = difflib.get_close_matches(name, _NAMES, 1)
        raise ContainerfileError(
            f"{word} is not a supported instruction", f"did you mean {close[0]}?" if close else ""
        )
    flags = []
    while name in _FLAGS and (flag := _FLAG.match(text)):
        if flag[1] not in _FLAGS[name]:
            known = ", ".join(f"--{each}" for each in _FLAGS[name])
            raise ContainerfileError(f"{name} --{flag[1]} is not supported", f"use {known}")
        flags.append((flag[1], flag[2] or ""))
        text = text[flag.end() :]
    if not text:
        raise ContainerfileError(f"{name} needs an argument")
    markers = _HEREDOC_OR_QUOTED.finditer(text) if name in ("ADD", "COPY", "RUN") else ()
    heredocs = tuple(_heredoc(each, lines) for each in markers if each[3])
    return Instruction(where, name, tuple(flags), text, heredocs)


def _heredoc(marker: re.Match[str], lines: Iterator[tuple[int, str]]) -> Heredoc:
    text = ""
    for _, raw in lines:
        line = raw.lstrip("\t") if marker[1] else raw
        if line == marker[3]:
            return Heredoc(marker[0], marker[3], text, bool(marker[2]))
        text += f"{line}\n"
    raise ContainerfileError(f"the here-document is not closed by a line {marker[3]}")
