"""Durations in the syntax of Go's `time.Duration`, extended with days and weeks."""

from __future__ import annotations

import math
import re

from services.lib.text.gotext import GoError, quote_text

_SECOND = 10**9
_MINUTE = 60 * _SECOND
_HOUR = 3600 * _SECOND
_DAY = 86400 * _SECOND
_UNITS = {"ns": 1, "us": 1000, "µs": 1000, "μs": 1000, "ms": 10**6, "s": _SECOND, "m": _MINUTE}
_LONG_UNITS = {
    spelling: size
    for name, size in (("hour", _HOUR), ("day", _DAY), ("week", 7 * _DAY))
    for spelling in (name[0], name, f"{name}s")
}
"""These units may be in any case, and may follow a space."""
_TERM = r"([0-9]+\.?[0-9]*|\.[0-9]+)([^0-9.]*)"
"""One term, such as `1.5h`. The groups are the number and the unit, which may be empty."""
_GO_MAXIMUM = ((1 << 63) - 1) / _SECOND


def parse_duration(
    text: str, *, bare_seconds: bool = False, negative: bool = False, maximum: float = _GO_MAXIMUM
) -> float:
    """Parse a duration such as `500ms`, `1h30m`, `1d12h`, `1.5d` or `2 weeks` into seconds.

    Args:
        bare_seconds: whether a number without a unit means seconds. `0` is always valid.
        negative: whether the duration may be negative.
        maximum: the longest duration, in seconds. Go's limit is 292 years.

    Raises:
        GoError: a ValueError, with the message of Go's `time.ParseDuration`.
    """
    quoted = quote_text(text)
    body = text[1:] if text[:1] in ("-", "+") else text
    nanos = _sum_of_terms(body, quoted, bare_seconds=bare_seconds)
    if nanos / _SECOND > maximum or math.isinf(nanos):
        raise GoError(f"time: invalid duration {quoted}")
    is_negative = text.startswith("-") and nanos != 0  # `-0s` is simply zero.
    if not is_negative:
        return nanos / _SECOND
    if not negative:
        raise GoError(f"negative duration {text}")
    return -nanos / _SECOND


def _sum_of_terms(body: str, quoted: str, *, bare_seconds: bool) -> float:
    """Return an unsigned duration in nanoseconds. `quoted` is the whole text, for a GoError."""
    nanos = 0.0
    position = 0
    while term := re.compile(_TERM).match(body, position):
        number, unit = term.groups()
        if not unit:
            is_last_term = term.end() == len(body)
            means_seconds = body == "0" or (bare_seconds and is_last_term)
            if not means_seconds:
                raise GoError(f"time: missing unit in duration {quoted}")
            unit = "s"
        unit_nanos = _UNITS.get(unit) or _LONG_UNITS.get(unit.removeprefix(" ").lower())
        if unit_nanos is None:
            raise GoError(f"time: unknown unit {quote_text(unit)} in duration {quoted}")
        nanos = nanos + float(number) * unit_nanos
        position = term.end()
    if not body or position < len(body):
        raise GoError(f"time: invalid duration {quoted}")
    return nanos


def duration(text: str, *, bare_seconds: bool = False, maximum: float = _GO_MAXIMUM) -> float:
    """Convert the value of a flag like `parse_duration`. The ValueError names the expected form."""
    try:
        return parse_duration(text, bare_seconds=bare_seconds, maximum=maximum)
    except GoError:
        forms = "seconds, or a duration" if bare_seconds else "a duration"
        raise ValueError(f"expected {forms} such as 90s, 1h30m or 7d") from None


def format_duration(seconds: float) -> str:
    """Format seconds like Go's `time.Duration`, for example `1.5ms` or `2m3s`."""
    nanos = round(seconds * 1e9)
    sign, nanos = ("-", -nanos) if nanos < 0 else ("", nanos)
    if nanos == 0:
        return "0s"
    for unit in ("ns", "µs", "ms"):
        if nanos < _UNITS[unit] * 1000:
            return f"{sign}{_fraction(nanos, _UNITS[unit])}{unit}"
    minutes, left = divmod(nanos, _MINUTE)
    hours, minutes = divmod(minutes, 60)
    text = f"{_fraction(left, _SECOND)}s"
    if hours:
        return f"{sign}{hours}h{minutes}m{text}"
    return f"{sign}{minutes}m{text}" if minutes else sign + text


def _fraction(value: int, scale: int) -> str:
    """Return `value / scale` exactly, such as "1.5" for 1500 and 1000. `scale` is a power of 10."""
    whole, rest = divmod(value, scale)
    if not rest:
        return str(whole)
    return f"{whole}.{rest:0{len(str(scale)) - 1}d}".rstrip("0")


def format_age(seconds: float, *, prose: bool = False) -> str:
    """Format a duration with its two largest units: `2d4h`, or with `prose`, `1 h 30 min`.

    The short form shows a second unit that is zero, as in `2d0h`. Prose skips to the next unit that
    is not, as in `2 d 5 min`.
    """
    parts: list[str] = []
    rest = round(seconds)
    for unit, size in (("d", 86400), ("h", 3600), ("min", 60), ("s", 1)):
        count, rest = divmod(rest, size)
        if count or (parts and not prose):
            parts.append(f"{count} {unit}" if prose else f"{count}{unit[0]}")
    return (" " if prose else "").join(parts[:2]) or ("0 s" if prose else "0s")
