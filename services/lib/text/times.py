"""Times in the format of RFC 3339."""

from __future__ import annotations

import datetime

RFC3339 = "%Y-%m-%dT%H:%M:%SZ"


def rfc3339(time: datetime.datetime | float) -> str:
    """Format a time, or seconds since the epoch, in UTC and in whole seconds."""
    if not isinstance(time, datetime.datetime):
        time = datetime.datetime.fromtimestamp(time, datetime.UTC)
    return time.astimezone(datetime.UTC).strftime(RFC3339)
