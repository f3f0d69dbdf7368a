"""Memory and CPU limits, and how users write them."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TypedDict

from services.lib.errors import StrakeError
from services.lib.text.sizes import parse_size

MIB = 1 << 20
_NONE = ("", "none", "max", "infinity")
_UNIT = re.compile(r"[kmgt]")
_CPUS = re.compile(r"[0-9]{1,4}(?:\.[0-9]{1,2})?|\.[0-9]{1,2}")


class LimitError(StrakeError):
    """A limit is invalid, or cannot be applied."""


class Limits(TypedDict, total=False):
    """Bytes of memory and a number of CPUs. None is no limit, and a missing key is no change."""

    memory: int | None
    cpus: float | None


def parse_memory(text: str) -> int | None:
    """Parse a size such as `512M` or `1.5 GiB`, rounded to whole MiB. Raises LimitError."""
    if (plain := text.strip().lower()) in _NONE:
        return None
    size = None
    with suppress(ValueError):
        size = parse_size(plain)
    if size is None or not _UNIT.search(plain):
        raise LimitError(
            f"{text!r} is not a memory size", "write a number with a unit, such as 256M or 1.5G"
        )
    if size >= 1 << 60:
        raise LimitError(f"{text!r} is too large", "leave the field empty for no limit")
    return round(size / MIB) * MIB


def parse_cpus(text: str) -> float | None:
    """Parse a number of CPUs, such as `0.5`. Raises LimitError."""
    if (plain := text.strip().lower()) in _NONE:
        return None
    if not _CPUS.fullmatch(plain) or not float(plain):
        raise LimitError(
            f"{text!r} is not a number of CPUs", "write a number from 0.01 up, such as 0.5 or 2"
        )
    return float(plain)
