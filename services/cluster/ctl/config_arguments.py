"""The positional arguments of the `config` commands. Every function raises UsageError."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from services.cluster.group_config import groups
from services.fleet.ctl.flags import UsageError


def pairs(args: Sequence[str]) -> dict[str, str]:
    """Return the file for each group.

    A single argument is the file for the group `all`. The exception is one that looks like a group
    and names no file, such as `role=web`: there the user has forgotten the file.
    """
    if len(args) == 1 and (Path(args[0]).exists() or not _is_group(args[0])):
        return {groups.ALL: args[0]}
    if not args or len(args) % 2:
        raise UsageError(
            "config set needs a file, or pairs of a group and a file",
            "For example: fleetctl config set role=web,zone=a web.yaml",
        )
    files: dict[str, str] = {}
    for text, name in zip(args[::2], args[1::2], strict=True):
        if (group := parse_group(text)) in files:
            raise UsageError(f"{group} is given twice", "A group has one config.")
        files[group] = name
    return files


def split(args: Sequence[str], limit: int) -> tuple[str, Sequence[str]]:
    """Return the group, which is `all` if it is omitted, and up to `limit` further arguments.

    The first argument is the group if it looks like one, or if there are too many arguments
    otherwise. With a `limit` of 1, `3` gives `all` and `["3"]`, and `role=web 3` gives `role=web`
    and `["3"]`.
    """
    has_group = bool(args) and (len(args) > limit or _is_group(args[0]))
    group, rest = (parse_group(args[0]), args[1:]) if has_group else (groups.ALL, args)
    if len(rest) > limit:
        raise UsageError(f"unexpected argument: {rest[limit]}")
    return group, rest


def _is_group(text: str) -> bool:
    return text == groups.ALL or ("=" in text and not text.startswith(("/", "./", "../")))


def parse_group(text: str) -> str:
    try:
        return groups.parse(text)
    except groups.GroupError as error:
        raise UsageError(error.message, f"hint: {error.hint}") from error


def parse_number(text: str) -> int:
    if not text.isdecimal():
        raise UsageError(f'"{text}" is neither a group, such as role=web, nor a revision number')
    return int(text)
