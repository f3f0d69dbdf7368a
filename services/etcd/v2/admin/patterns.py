"""The conversion between v2's key patterns and v3's permissions.

A pattern is a key, or a prefix followed by `*`. Only a final `*` is special, and there are no
escapes.
"""

from __future__ import annotations

from services.etcd.auth.model import OPEN_END

KeyRange = tuple[bytes, bytes]
"""The `key` and `range_end` of a v3 permission."""

FIRST_KEY = b"\0"


def prefix_range(prefix: bytes) -> KeyRange:
    """Return the range of all keys that begin with `prefix`."""
    stem = prefix.rstrip(b"\xff")
    end = stem[:-1] + bytes((stem[-1] + 1,)) if stem else OPEN_END
    return prefix or FIRST_KEY, end


def to_range(pattern: bytes) -> KeyRange:
    """Return the keys that a non-empty pattern matches."""
    return prefix_range(pattern[:-1]) if pattern.endswith(b"*") else (pattern, b"")


def to_pattern(key: bytes, range_end: bytes) -> bytes:
    """Return the pattern for a range, or `[key, range_end)` if no pattern expresses it."""
    # The range may be one key, a prefix, or all keys.
    for pattern in (key, key + b"*", b"*"):
        if to_range(pattern) == (key, range_end):
            return pattern
    if range_end == OPEN_END:
        return b"[%s, <open ended>)" % key
    end = range_end or key + b"\0"
    return b"[%s, %s)" % (key, end)
