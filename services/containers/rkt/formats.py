"""Times, sizes and JSON in the formats of rkt and its Go libraries."""

from __future__ import annotations

import json
import time

from services.lib.text.plural import counted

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


def timestamp(seconds: float) -> str:
    local = time.localtime(seconds)
    fraction = f".{int(seconds % 1 * 1000):03d}".rstrip("0").rstrip(".")
    return time.strftime(f"%Y-%m-%d %H:%M:%S{fraction} %z %Z", local)


def ago(seconds: float, now: float) -> str:
    for name, length in _PERIODS.items():
        if (count := int((now - seconds) // length)) > 0:
            return f"{counted(count, name)} ago"
    return "now"


def as_json(document: object, style: str) -> str:
    if style == "json-pretty":
        return json.dumps(document, indent="\t")
    return json.dumps(document, separators=(",", ":"))
