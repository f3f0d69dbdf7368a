"""The order of versions, for any application."""

from __future__ import annotations

import functools
import re

_VERSION = re.compile(r"v?(\d+(?:\.\d+)*)(?:-([0-9A-Za-z.-]+))?(?:\+[0-9A-Za-z.-]+)?", re.ASCII)

VersionKey = tuple[tuple[int, ...], bool, tuple[tuple[bool, int, str], ...]]
"""A version's numbers, whether it is a final release, and the parts of its prerelease suffix."""


def is_version(text: str) -> bool:
    """Return whether `text` is numbers with dots, and perhaps SemVer's suffixes."""
    return len(text) <= 128 and _VERSION.fullmatch(text) is not None


@functools.lru_cache(maxsize=1024)
def version_key(version: str) -> VersionKey:
    """Return a key that orders versions as SemVer does, with any number of components.

    Text that is no version, such as update_engine's `ForcedUpdate`, sorts before every version.
    """
    match = _VERSION.fullmatch(version[:128])
    if match is None:
        return (), False, ()
    release, suffix = match.groups()
    numbers = [int(part) for part in release.split(".")]
    # Without trailing zeros, 1.1.0 equals 1.1.
    while len(numbers) > 1 and numbers[-1] == 0:
        numbers.pop()
    parts = suffix.split(".") if suffix else []
    # In a suffix such as `rc.1`, a number sorts before any word.
    prerelease = tuple((False, int(p), "") if p.isdigit() else (True, 0, p) for p in parts)
    is_final = not parts
    return tuple(numbers), is_final, prerelease


def same_version(one: str, other: str) -> bool:
    """Return whether two texts name one version, as `1.1.0`, `v1.1` and `1.1.0+build7` do."""
    return one == other or (version_key(one) == version_key(other) and is_version(one))
