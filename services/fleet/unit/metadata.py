"""What a pair of machine metadata may look like, wherever somebody types one."""

from __future__ import annotations

import re

_KEY = re.compile(r"[A-Za-z0-9_.-]{1,253}")
_MAX_VALUE = 1024
_SECOND_PAIR = re.compile(r"[;\s&|:+,][\w.-]+\s*=(?!=*$)")
"""Matches another `key=` after a separator, as in `ssd;zone=a`.

An `=` at the end of the value does not count, because it may be base64 padding.
"""


def check(key: str, value: str) -> None:
    """Raise ValueError with the reason, unless the cluster can store and match the pair."""
    if not _KEY.fullmatch(key):
        raise ValueError(
            f"{key!r} is not a valid metadata key: use letters, digits, dots, dashes and"
            " underscores"
        )
    if not 0 < len(value) <= _MAX_VALUE:
        raise ValueError(f"the metadata key {key} needs a value of 1 to {_MAX_VALUE} characters")
    if "," in value or not value.isprintable():
        raise ValueError(f"the value of {key} has a comma or a control character")
    if warning := merged_pairs(key, value):
        raise ValueError(warning)


def merged_pairs(key: str, value: str, separator: str = "commas") -> str:
    """Return a warning if a value seems to contain the next pair, or else ""."""
    if not _SECOND_PAIR.search(value):
        return ""
    return f'the value of {key} is "{value}", with a second "=": separate pairs with {separator}'
