"""The wording of connection errors in the proxies' logs."""

from __future__ import annotations


def describe(error: Exception) -> str:
    """Return the text of a connection error. A timeout has none of its own."""
    return str(error) or ("timed out" if isinstance(error, TimeoutError) else repr(error))
