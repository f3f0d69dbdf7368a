"""Numbers and times in the JSON of the routes."""

from __future__ import annotations

from services.fleet.api.routes import Json, RequestError
from services.lib.text.times import rfc3339

_MAX_COUNT = 100 * 366 * 86400


def count(fields: Json, name: str, default: int) -> int:
    """Return a field that is a number of things or of seconds. Raises RequestError."""
    value = fields.get(name, default)
    if not isinstance(value, int) or not 0 <= value <= _MAX_COUNT:
        raise RequestError(400, f"{name} must be a whole number from 0 to {_MAX_COUNT}")
    return value


def timestamp(seconds: float) -> str | None:
    """Format seconds since the epoch as in RFC 3339. Return None for 0, which means no time."""
    return rfc3339(seconds) if seconds > 0 else None
