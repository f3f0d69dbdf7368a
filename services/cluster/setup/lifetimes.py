"""The lifetimes of certificates and tokens, as people write them."""

from __future__ import annotations

from services.lib.cli.durations import parse_duration
from services.lib.errors import StrakeError


def parse(text: str) -> float:
    """Parse a duration into seconds. Raises StrakeError."""
    try:
        return parse_duration(text.strip())
    except ValueError:
        raise StrakeError(f"{text!r} is not a duration such as 5m, 12h or 90d") from None
