"""An index that matches the globs of `Conflicts=` and `Replaces=` against unit names.

A glob with an `@` before its first wildcard can only match instances of one template, so it is
looked up by the template's name. Only the other globs are compared with every unit.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import translate
from functools import lru_cache

_GLOB_CHARACTERS = re.compile(r"[*?\[\\]")


@lru_cache(maxsize=65536)
def _compiled(pattern: str) -> re.Pattern[str]:
    return re.compile(translate(pattern.replace("[^", "[!")))


def is_glob(pattern: str) -> bool:
    """Return whether `pattern` contains a wildcard or an escape."""
    return _GLOB_CHARACTERS.search(pattern) is not None


def matches(pattern: str, name: str) -> bool:
    """Return whether `name` matches a shell glob. `[^a]` is accepted as well as `[!a]`."""
    return pattern == name or (is_glob(pattern) and _compiled(pattern).match(name) is not None)


def _stem(text: str) -> str:
    """Return the part before the `@`, or an empty string if there is no `@`."""
    return text.partition("@")[0] if "@" in text else ""


class Patterns:
    """The known unit names and globs, grouped by template."""

    def __init__(self) -> None:
        self._users: dict[str, set[str]] = {}
        """The names of the units that list each glob, which are called its users."""
        self._patterns: dict[str, set[str]] = {"": set()}
        """The globs by template. `web@*` has the key "web", and `w*` has the empty key."""
        self._names: dict[str, set[str]] = {"": set()}
        """The unit names by template. Those without an `@` have the empty key."""

    def add_name(self, name: str) -> tuple[str, ...]:
        """Add a unit name and return the sorted globs that match it."""
        stem = _stem(name)
        self._names.setdefault(stem, set()).add(name)
        same_template = self._patterns.get(stem, ()) if stem else ()
        candidates = (*same_template, *self._patterns[""])
        if not candidates:
            return ()
        return tuple(sorted(glob for glob in candidates if _compiled(glob).match(name)))

    def remove_name(self, name: str) -> None:
        self._names[_stem(name)].discard(name)

    def add_user(self, pattern: str, user: str) -> Iterator[str]:
        """Record that the unit `user` lists a glob.

        If it is the first user, yield matching names.
        """
        users = self._users.setdefault(pattern, set())
        is_new = not users
        users.add(user)
        if not is_new:
            return
        before_wildcard = _GLOB_CHARACTERS.split(pattern, maxsplit=1)[0]
        stem = _stem(before_wildcard)
        self._patterns.setdefault(stem, set()).add(pattern)
        groups = [self._names.get(stem, set())] if stem else list(self._names.values())
        match = _compiled(pattern).match
        yield from [name for group in groups for name in group if match(name)]

    def users(self, pattern: str) -> set[str]:
        """Return the names of the units that list `pattern`."""
        return self._users.get(pattern, set())

    def remove_user(self, pattern: str, user: str) -> None:
        """Record that `user` no longer lists a glob. The glob stays indexed for later reuse."""
        self._users[pattern].discard(user)
