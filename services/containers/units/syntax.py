"""Write text so that systemd and podman take it literally."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from services.containers.model.environment import Variables, is_multiline

_HEADER = "# gear derives this file from its record of the container {}, and replaces edits.\n"


def header(owner: str) -> str:
    """Return the first line of each file of the container `owner`."""
    return _HEADER.format(owner)


def unit(owner: str, sections: Mapping[str, Iterable[str]]) -> str:
    """Return a unit file of the container `owner`. Empty sections are left out."""
    bodies = {name: "".join(f"{line}\n" for line in lines) for name, lines in sections.items()}
    parts = (f"[{name}]\n{body}" for name, body in bodies.items() if body)
    return header(owner) + "\n".join(parts)


def owner_of(text: str) -> str:
    """Return the container whose unit file this is, or an empty string if gear did not write it."""
    before, _, after = _HEADER.partition("{}")
    match = re.match(f"{re.escape(before)}(\\S+){re.escape(after)}", text)
    return match[1] if match else ""


def word(text: str) -> str:
    """Quote one word of a setting in which systemd expands specifiers. It has no line breaks."""
    if not re.fullmatch(r"[\w@%+=:,./-]+", text, re.ASCII):
        text = '"' + re.sub(r'["\\]', r"\\\g<0>", text) + '"'
    return text.replace("%", "%%")


def argument(text: str) -> str:
    """Quote one argument of a command, in which systemd also expands variables."""
    return word(text).replace("$", "$$")


def command_word(text: str) -> str:
    """Quote an argument that may have line breaks and other control characters."""
    if text in ("", ";"):
        # Quadlet ends a command at an empty word, and systemd at a semicolon that Quadlet has
        # unquoted. systemd replaces this variable, which is never set, with nothing.
        return text + "${GEAR_NOTHING}"
    return re.sub(r"[\x00-\x1f\x7f]", lambda match: f"\\x{ord(match[0]):02x}", argument(text))


def podman_variables(variables: Variables) -> str:
    """Return a file for `podman run --env-file`, without the values that have line breaks."""
    return "".join(
        f"{name}={value}\n" for name, value in variables.items() if not is_multiline(value)
    )
