"""Checks of values that all config formats have.

A `*_problem` function returns a message or nothing.
"""

from __future__ import annotations

import re

MAX_PATH = 4095
_MAX_NAME = 255
_HEADER_NAME = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_HEADER_VALUE = re.compile(r"[\t -~\xa0-\xff]+")


def path_length_problem(path: str) -> str:
    """Check that the kernel accepts a path."""
    data = path.encode(errors="replace")
    if len(data) > MAX_PATH or max(map(len, data.split(b"/"))) > _MAX_NAME:
        return f"path is too long: want at most {_MAX_NAME} bytes a name, and {MAX_PATH} in all"
    return "path contains a NUL character" if "\0" in path else ""


def is_plausible_mode(mode: int) -> bool:
    """Return whether a file mode looks intended.

    The owner can read, the group has no right that the owner lacks, and others have none that the
    group lacks. The setuid, setgid and sticky bits are not set.
    """
    owner = mode >> 6 & 7
    group = mode >> 3 & 7
    others = mode & 7
    is_no_wider = (group & ~owner) == 0 and (others & ~group) == 0
    owner_can_read = (owner & 4) != 0
    has_special_bits = mode >= 0o1000
    return is_no_wider and owner_can_read and not has_special_bits


def header_name_problem(name: str) -> str:
    """Check the name of an HTTP header. The message omits it, because it may hold the value too."""
    if not name:
        return "HTTP header name can't be empty"
    return "" if _HEADER_NAME.fullmatch(name) else "invalid HTTP header name: want a single word"


def header_value_problem(value: str) -> str:
    """Check the value of an HTTP header. The message omits it, because it may be a credential."""
    if not value:
        return "unable to parse HTTP header"
    advice = "remove line breaks and other special characters"
    return "" if _HEADER_VALUE.fullmatch(value) else f"invalid HTTP header value: {advice}"
