"""Parsers for `[X-Fleet]` values: CPU amounts, port lists and booleans."""

from __future__ import annotations

import re

TRUE_VALUES = ("true", "yes", "1", "on", "t")
FALSE_VALUES = ("false", "no", "0", "off", "f", "")

_CPUS = re.compile(r"(\d+(?:\.\d+)?)\s*([%m]?)", re.ASCII)
_PORTS = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?(?:/(?:tcp|udp))?", re.IGNORECASE | re.ASCII)
LAST_PORT = 65535


def cpus(text: str) -> float:
    """Parse a CPU amount such as `0.5`, `50%` or `500m`. Raises ValueError."""
    match = _CPUS.fullmatch(text)
    if match is None:
        raise ValueError("expected a number of CPUs such as 0.5, 50% or 2")
    number, suffix = match.groups()
    per_cpu = {"": 1, "%": 100, "m": 1000}[suffix]
    return float(number) / per_cpu


def ports(text: str) -> frozenset[int]:
    """Parse ports such as `80 443 8000-8010`, separated by spaces or commas. Raises ValueError."""
    found: set[int] = set()
    for word in text.replace(",", " ").split():
        match = _PORTS.fullmatch(word)
        first, last = (int(match[1]), int(match[2] or match[1])) if match else (0, 0)
        if not 0 < first <= last <= LAST_PORT:
            raise ValueError("expected ports such as 80 443 8000-8010")
        found.update(range(first, last + 1))
    return frozenset(found)


def boolean(text: str) -> bool:
    """Parse a boolean, one of `TRUE_VALUES` and `FALSE_VALUES`. Raises ValueError."""
    if text.lower() not in TRUE_VALUES + FALSE_VALUES:
        raise ValueError("expected true or false")
    return text.lower() in TRUE_VALUES
