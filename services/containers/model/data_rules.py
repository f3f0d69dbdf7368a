"""Decide whether a container may start on its data. There is no I/O.

A *place* is a directory, a file or a volume that a container mounts. `gear deploy` and the
container's host both collect `Facts` about a mount, and `judge` gives the verdict. Only four
verdicts refuse a start, and `OVERRIDES` has the override of each:

1. UNMOUNTED: the place's disk is not mounted.
2. SECOND_SERVER: a second copy of the same server writes there.
3. EMPTY: the place is empty, while the earlier place of the data still has files.
4. OUTDATED: the data has once moved away from the place, and what is left there is older than the
   data. If the data's current place cannot be examined, the copy is assumed to be older.

Anything else is at most a warning. At boot, only the first two are checked.

For example, a database keeps /data in /srv/a, and its Compose file now says /srv/b. If /srv/b is
empty, the verdict is EMPTY. After `cp -a` or `mv`, it is FINE. If the database writes to /srv/b and
the file later says /srv/a again, the old copy there is OUTDATED. If the user never changes the file
and only empties /srv/a to start afresh, that is FINE, because no other place has the data.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from services.containers.api.errors import Conflict
from services.containers.model.names import repository_of


class Verdict(Enum):
    FINE = auto()
    UNKNOWN = auto()
    """The place may be an incomplete copy, which is only worth a warning."""
    UNMOUNTED = auto()
    SECOND_SERVER = auto()
    EMPTY = auto()
    OUTDATED = auto()


class Override(Enum):
    """The user's decision to go on in spite of a refusal."""

    ALLOW_EMPTY = auto()
    ALLOW_SHARED = auto()
    USE_OUTDATED = auto()

    @property
    def flag(self) -> str:
        return f"--{self.name.lower().replace('_', '-')}"


OVERRIDES: Mapping[Verdict, Override] = {
    Verdict.UNMOUNTED: Override.ALLOW_EMPTY,
    Verdict.SECOND_SERVER: Override.ALLOW_SHARED,
    Verdict.EMPTY: Override.ALLOW_EMPTY,
    Verdict.OUTDATED: Override.USE_OUTDATED,
}
_COPY = "stop the containers, and copy the data with its owners and times"
_REMEDIES = {
    Verdict.UNMOUNTED: "mount it",
    Verdict.SECOND_SERVER: "remove that one, or end a Compose project with `docker compose down`",
    Verdict.EMPTY: _COPY,
    Verdict.OUTDATED: _COPY,
}
_DATABASES = {
    "/var/lib/postgresql": "postgres postgresql postmaster postgis pgvector pgvecto-rs timescaledb",
    "/var/lib/mysql": "mysql mysqld mysql-server mariadb mariadbd percona percona-server",
    "/data/db": "mongo mongod mongodb",
    "redis": "redis redis-server redis-stack-server valkey valkey-server",
}
"""For each kind of database, the names of the images and programs that use its files.

The key is the directory in which they keep those files. Redis uses /data, as many other images do,
so its key is only a name, which matches no path.
"""


class Contents(NamedTuple):
    """What a host has found in a place."""

    files: int = 0
    modified: int = 0
    """The Unix time of the last write to a file, or 0 if that is unknown."""
    identity: str = ""
    """An ID of the storage, or "" if unknown. Two hosts that share the storage report the same."""
    is_unmounted: bool = False


@dataclass(frozen=True, kw_only=True)
class Facts:
    """What is known about one mount of a container that is about to start."""

    container: str
    place: str
    contents: Contents | None = None
    """None if nobody has looked."""
    second_server: str = ""
    """If a second server uses the place, the words for the error, as in `shop-db-1 also writes`."""
    earlier_place: str = ""
    """Where the container has had this data so far, or "" if the data is not changing places."""
    earlier_contents: Contents | None = None
    """What is in `earlier_place`, or None if that is unknown."""
    is_left_behind: bool = False
    """Whether the data has once moved away from `place`."""
    remedy: str = ""
    """What to do instead of passing a flag, if the usual advice does not fit."""


def judge(facts: Facts) -> tuple[Verdict, str]:
    """Return the verdict, and the sentence that explains it."""
    name = facts.container
    place = facts.place
    new = facts.contents
    old = facts.earlier_contents
    if new and new.is_unmounted:
        reason = f"{name} would start without its data: the disk of {place} is not mounted"
        return Verdict.UNMOUNTED, reason
    if facts.second_server:
        return Verdict.SECOND_SERVER, f"cannot start {name}: {facts.second_server} to {place}"
    # The remaining rules compare `new`, the place to be mounted, with `old`, the earlier place. No
    # data can be left behind if there is no earlier place, if that is empty, or if both are the
    # same storage.
    is_old_empty = old and not old.files and not old.is_unmounted
    is_same_storage = old and new and old.identity and old.identity == new.identity
    if not facts.earlier_place or is_old_empty or is_same_storage:
        return Verdict.FINE, ""
    return _judge_move(facts)


def _judge_move(facts: Facts) -> tuple[Verdict, str]:
    """Judge a place by comparing it with the earlier one, which may have data."""
    place = facts.place
    new = facts.contents
    old = facts.earlier_contents
    has_data = f"{facts.container} has its data in {facts.earlier_place}"
    if old and old.is_unmounted:
        has_data += ", whose disk is not mounted"
        old = None  # Its contents are unknown.
    if new and not new.files:
        return Verdict.EMPTY, f"{has_data}, but {place} is empty"
    is_comparable = bool(old and new and old.modified and new.modified)
    is_older = bool(old and new and 0 < new.modified < old.modified)
    # An older copy is refused only if the data is known to have moved away from it. The user may
    # have put any other copy there on purpose, so that gets a warning.
    if facts.is_left_behind and (is_older or not old):
        return Verdict.OUTDATED, f"{has_data}, and {place} is an outdated copy that a move has left"
    if not is_comparable:
        return Verdict.UNKNOWN, f"{has_data}, and gear cannot check that {place} is a current copy"
    if is_older:
        return Verdict.UNKNOWN, f"{has_data}, and {place} is older"
    if old and new and new.modified == old.modified and new.files < old.files:
        return Verdict.UNKNOWN, f"{has_data}, and {place} has fewer files"
    return Verdict.FINE, ""


def enforce(facts: Facts, overrides: Collection[Override] = (), *, command: str = "") -> list[str]:
    """Return the warnings about a mount. Raises Conflict unless the verdict is overridden.

    Args:
        command: the command that the hint recommends, such as `gear deploy`, if the running
            command does not have the flag.
    """
    verdict, reason = judge(facts)
    if (override := OVERRIDES.get(verdict)) and override not in overrides:
        advice = f"use `{command} {override.flag}`" if command else f"pass {override.flag}"
        raise Conflict(reason, f"{facts.remedy or _REMEDIES[verdict]}; or {advice} to go on")
    return [reason] if verdict is Verdict.UNKNOWN else []


def is_database_directory(path: str) -> bool:
    """Return whether a path in a container is where a database server keeps its files."""
    return any(f"{path}/".startswith(f"{directory}/") for directory in _DATABASES)


def servers_of(image: str, path: str = "") -> set[str]:
    """Return labels for the kind of server that an image or a program is, given its data's path.

    Two writers are copies of the same server if their sets have a label in common. One label is the
    image's name without registry and tag, so postgres:15 matches mirror.example/postgres:16. A
    known database also gets its key in `_DATABASES`, by its name or by `path`, so mysql matches
    mariadb.
    """
    name = repository_of(image)
    databases = {
        directory
        for directory, names in _DATABASES.items()
        if name in names.split() or f"{path}/".startswith(f"{directory}/")
    }
    return {name, *databases} - {""}
