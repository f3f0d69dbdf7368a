"""Suggestions for misspelled keys and names."""

from __future__ import annotations

from collections.abc import Iterable
from difflib import get_close_matches

_SEPARATORS = str.maketrans("", "", "-_")
_MAX_LENGTH = 256


def closest(word: str, known: Iterable[str]) -> str:
    """Return the known word that is most similar to `word`, or "" if none is close."""
    if len(word) > _MAX_LENGTH:
        return ""
    plain = {name.translate(_SEPARATORS).lower(): name for name in known}
    normalized = word.translate(_SEPARATORS).lower()
    if normalized in plain:
        return plain[normalized]
    matches = get_close_matches(normalized, plain, n=1, cutoff=0.75)
    return plain[matches[0]] if matches else ""
