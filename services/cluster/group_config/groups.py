"""The names of groups: which machines they select, and in which order their configs apply."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from services.fleet.unit.metadata import merged_pairs
from services.lib.errors import StrakeError

ALL = "all"
_MAX_LENGTH = 256
_HINT = "a group is `all`, or metadata such as role=web or role=web,zone=a"


class GroupError(StrakeError):
    """A request names a group or a revision that is malformed or does not exist."""


def parse(text: str) -> str:
    """Return a group's name in its stored form, with sorted keys. Raises GroupError."""
    if text.strip() == ALL:
        return ALL
    if len(text) > _MAX_LENGTH or not text.isprintable():
        raise GroupError(f"a group's name has at most {_MAX_LENGTH} printable characters", _HINT)
    pairs: dict[str, str] = {}
    for pair in text.split(","):
        key, _, value = (part.strip() for part in pair.partition("="))
        if not key or not value:
            raise GroupError(f'"{text}" is not a group', _HINT)
        if key.endswith("!") or value.startswith("="):
            raise GroupError(f'"{text}" is not a group: the only operator is =', _HINT)
        if pairs.setdefault(key, value) != value:
            raise GroupError(
                f'"{text}" selects no machine, because a machine has only one value for {key}',
                "set the config for each value",
            )
    return ",".join(f"{key}={value}" for key, value in sorted(pairs.items()))


def doubt(group: str) -> str:
    """Return why a group probably does not select what its author means, or "".

    For example, `role=web zone=a` lacks a comma, and so asks for the role "web zone=a".
    """
    pairs = (pair.partition("=") for pair in group.split(","))
    warnings = (merged_pairs(key, value) for key, _, value in pairs)
    return next(filter(None, warnings), "")


def selects(group: str, metadata: Mapping[str, str]) -> bool:
    """Return whether a machine with this metadata belongs to a group."""
    pairs = (pair.partition("=") for pair in group.split(","))
    return group == ALL or all(metadata.get(key) == value for key, _, value in pairs)


def names(group: str, keys: Collection[str]) -> bool:
    """Return whether a group's name uses one of `keys`, as `role=web,zone=a` uses `zone`."""
    return any(pair.partition("=")[0] in keys for pair in group.split(","))


def precedence(group: str) -> tuple[int, str]:
    """Return the sort key of a group: `all` first, then by the number of keys, then by name."""
    key_count = 0 if group == ALL else 1 + group.count(",")
    return key_count, group
