"""Suggestions for misspelled keys and names."""

from __future__ import annotations

from collections.abc import Iterable

_SEPARATORS = str.maketrans("", "", "-_")


def closest(word: str, known: Iterable[str]) -> str:
    """The known word that is most like another; "" where none is."""
    plain = {name.translate(_SEPARATORS).lower(): name for name in known}
    wanted = word.translate(_SEPARATORS).lower()
    if wanted in plain:
        return plain[wanted]
    from difflib import get_close_matches  # only where something is wrong: it costs boot time

    near = get_close_matches(wanted, plain, 1, 0.75)
    return plain[near[0]] if near else ""
