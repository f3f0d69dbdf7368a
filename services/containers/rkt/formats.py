"""Durations, times and tables in the formats of rkt and its Go libraries."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Sequence

from services.lib.errors import StrakeError

_SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_TERM = re.compile(r"([0-9]+\.?[0-9]*|\.[0-9]+)(ns|us|µs|ms|s|m|h)")
_DAY = 86400
_PERIODS = {
    "year": 360 * _DAY,
    "month": 30 * _DAY,
    "week": 7 * _DAY,
    "day": _DAY,
    "hour": 3600,
    "minute": 60,
    "second": 1,
}
_TAB = 8


def duration(flag: str, text: str) -> float:
    """Return the seconds of a duration such as `1h30m`."""
    digits = text.removeprefix("-")
    if digits != "0" and (not digits or _TERM.sub("", digits)):
        raise StrakeError(f"invalid duration {text!r} for --{flag}", "write it like 30s or 1h30m")
    seconds = sum(float(number) * _SECONDS[unit] for number, unit in _TERM.findall(digits))
    return -seconds if text.startswith("-") else seconds


def timestamp(seconds: float) -> str:
    local = time.localtime(seconds)
    fraction = f".{int(seconds % 1 * 1000):03d}".rstrip("0").rstrip(".")
    return time.strftime(f"%Y-%m-%d %H:%M:%S{fraction} %z %Z", local)


def ago(seconds: float, now: float) -> str:
    for name, length in _PERIODS.items():
        if (count := int((now - seconds) // length)) > 0:
            return f"{count} {name}{'s' if count > 1 else ''} ago"
    return "now"


def size(count: float) -> str:
    for unit in ("B", "KiB", "MiB", "GiB"):
        if count < 1024 or unit == "GiB":
            break
        count /= 1024
    return f"{count:.1f}{unit}" if count < 10 and unit != "B" else f"{count:.0f}{unit}"


def table(rows: Sequence[Sequence[str]]) -> str:
    """Return columns that are aligned with tabs. Each line ends with a newline."""
    stops = [max(map(len, column)) // _TAB + 1 for column in zip(*rows, strict=True)]
    lines = []
    for row in rows:
        cells = zip(row[:-1], stops, strict=False)
        lines.append("".join(cell + "\t" * (n - len(cell) // _TAB) for cell, n in cells) + row[-1])
    return "".join(f"{line}\n" for line in lines)


def as_json(document: object, style: str) -> str:
    if style == "json-pretty":
        return json.dumps(document, indent="\t")
    return json.dumps(document, separators=(",", ":"))
