"""The WWW-Authenticate header (RFC 9110, section 11.6.1), as registries write it."""

from __future__ import annotations

import re
from collections.abc import Iterable

_PART = re.compile(r'([\w.-]+)(?:\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,]*)))?')
"""A scheme or a parameter, as in `Bearer realm="https://auth.example.com/token",service=hub`."""


def parse(headers: Iterable[str]) -> dict[str, dict[str, str]]:
    """Return the parameters of each scheme. Schemes and parameter names are in lowercase."""
    schemes: dict[str, dict[str, str]] = {}
    parameters: dict[str, str] = {}
    for part in _PART.finditer(", ".join(headers)):
        name, quoted, bare = part.groups()
        if quoted is None and bare is None:
            parameters = schemes.setdefault(name.lower(), {})
        else:
            parameters[name.lower()] = bare if quoted is None else re.sub(r"\\(.)", r"\1", quoted)
    return schemes
