"""Amounts as people write them: sizes, processors, ports and yes or no."""

from __future__ import annotations

import re

YES = ("true", "yes", "1", "on", "t")
NO = ("false", "no", "0", "off", "f", "")

_SIZE = re.compile(r"(\d+(?:\.\d+)?)\s*([KMGTP]?)(?:i?B)?", re.IGNORECASE | re.ASCII)
_PROCESSORS = re.compile(r"(\d+(?:\.\d+)?)\s*([%m]?)", re.ASCII)
_PORTS = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?(?:/(?:tcp|udp))?", re.IGNORECASE | re.ASCII)
_LAST_PORT = 65535


def size(text: str) -> int:
    """Bytes: `512M`, `1.5 GiB`; a unit is 1024 of the one before. Raises ValueError."""
    match = _SIZE.fullmatch(text)
    if match is None:
        raise ValueError("want a size such as 512M or 2G")
    return int(float(match[1]) * 1024 ** " KMGTP".index(match[2].upper() or " "))


def processors(text: str) -> float:
    """Processors: `0.5`, `50%`, `500m`. Raises ValueError."""
    match = _PROCESSORS.fullmatch(text)
    if match is None:
        raise ValueError("want a number of processors such as 0.5, 50% or 2")
    return float(match[1]) / {"": 1, "%": 100, "m": 1000}[match[2]]


def ports(text: str) -> frozenset[int]:
    """Ports: `80 443 8000-8010`, with commas too. Raises ValueError."""
    found: set[int] = set()
    for word in text.replace(",", " ").split():
        match = _PORTS.fullmatch(word)
        first, last = (int(match[1]), int(match[2] or match[1])) if match else (0, 0)
        if not 0 < first <= last <= _LAST_PORT:
            raise ValueError("want ports such as 80 443 8000-8010")
        found.update(range(first, last + 1))
    return frozenset(found)


def truth(text: str) -> bool:
    """Yes or no, in any of the words for it. Raises ValueError."""
    if text.lower() not in YES + NO:
        raise ValueError("want true or false")
    return text.lower() in YES
