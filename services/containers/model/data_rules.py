"""Decide whether a container may start on its data. There is no I/O.

A *place* is a directory, a file or a volume. The command and the host both collect `Facts` about a
mount, and `judge` gives the verdict. Only these facts refuse a start, and `OVERRIDES` has the flag
for each:

1. The place's disk is not mounted.
2. A second copy of the same server writes there.
3. The place is empty, while the place that had the data still has files.
4. A move has left the place behind, and the data has been written to since.

Anything else is at most a warning. At boot, only the first two are known.

For example, a database keeps /data in /srv/a, and its file now says /srv/b. If /srv/b is empty, the
verdict is EMPTY. After `cp -a` or `mv`, it is FINE. If the file later returns to the old copy in
/srv/a, it is OUTDATED. Deleting /srv/b to start afresh is FINE, because no other place has files.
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


OVERRIDES: Mapping[Verdict, str] = {
    Verdict.UNMOUNTED: "--allow-empty",
    Verdict.SECOND_SERVER: "--allow-shared",
    Verdict.EMPTY: "--allow-empty",
    Verdict.OUTDATED: "--use-outdated",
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
"""The images and programs that use the same files, by their data directory if that is distinct."""


class Contents(NamedTuple):
    """What a place has."""

    files: int = 0
    modified: int = 0
    """The Unix time of the last write to a file, or 0 if that is unknown."""
    identity: str = ""
    """It is equal on hosts that share the storage."""
    is_unmounted: bool = False


@dataclass(frozen=True, kw_only=True)
class Facts:
    """What is known about one mount of a container that is about to start."""

    container: str
    place: str
    contents: Contents | None = None
    """None if nobody has looked, or the host is too old to say."""
    second_server: str = ""
    """Who that is, as in `shop-db-1 also writes`."""
    earlier_place: str = ""
    """Another place that has had the data."""
    earlier_contents: Contents | None = None
    is_left_behind: bool = False
    """Whether the data has once moved away from `place`."""
    remedy: str = ""
    """What to do instead of passing a flag, if the usual advice does not fit."""


def judge(facts: Facts) -> tuple[Verdict, str]:
    """Return the verdict, and the sentence that explains it."""
    name, place = facts.container, facts.place
    new, old = facts.contents, facts.earlier_contents
    if new and new.is_unmounted:
        reason = f"{name} would start without its data: the disk of {place} is not mounted"
        return Verdict.UNMOUNTED, reason
    if facts.second_server:
        return Verdict.SECOND_SERVER, f"cannot start {name}: {facts.second_server} to {place}"
    is_old_empty = old and not old.files and not old.is_unmounted
    is_same_storage = old and new and old.identity and old.identity == new.identity
    if not facts.earlier_place or is_old_empty or is_same_storage:
        return Verdict.FINE, ""
    has_data = f"{name} has its data in {facts.earlier_place}"
    if old and old.is_unmounted:
        has_data += ", whose disk is not mounted"
        old = None
    if new and not new.files:
        return Verdict.EMPTY, f"{has_data}, but {place} is empty"
    is_comparable = bool(old and new and old.modified and new.modified)
    is_older = bool(old and new and 0 < new.modified < old.modified)
    if facts.is_left_behind and (is_older or not old):
        return Verdict.OUTDATED, f"{has_data}, and {place} is an outdated copy that a move has left"
    if not is_comparable:
        return Verdict.UNKNOWN, f"{has_data}, and gear cannot check that {place} is a current copy"
    if is_older:
        return Verdict.UNKNOWN, f"{has_data}, and {place} is older"
    if old and new and new.modified == old.modified and new.files < old.files:
        return Verdict.UNKNOWN, f"{has_data}, and {place} has fewer files"
    return Verdict.FINE, ""


def enforce(facts: Facts, flags: Collection[str] = (), *, command: str = "") -> list[str]:
    """Return the warnings about a mount. Raises Conflict unless `flags` override the verdict.

    Args:
        command: the command that takes the flag, if that is not the one that is running.
    """
    verdict, reason = judge(facts)
    if (flag := OVERRIDES.get(verdict)) and flag not in flags:
        override = f"use `{command} {flag}`" if command else f"pass {flag}"
        raise Conflict(reason, f"{facts.remedy or _REMEDIES[verdict]}; or {override} to go on")
    return [reason] if verdict is Verdict.UNKNOWN else []


def given_flags(
    *, allow_empty: bool = False, allow_shared: bool = False, use_outdated: bool = False
) -> frozenset[str]:
    """Return the flags that the user has passed, as `OVERRIDES` spells them."""
    given = {
        "--allow-empty": allow_empty,
        "--allow-shared": allow_shared,
        "--use-outdated": use_outdated,
    }
    return frozenset(flag for flag, is_given in given.items() if is_given)


def is_database_directory(path: str) -> bool:
    """Return whether a path in a container is where a database server keeps its files."""
    return any(f"{path}/".startswith(f"{directory}/") for directory in _DATABASES)


def servers_of(image: str, path: str = "") -> set[str]:
    """Return what an image or a program that writes to a path is. Two copies share an element.

    Versions and mirrors of an image are the same server, and so are the images of one database.
    """
    name = repository_of(image)
    databases = {
        directory
        for directory, names in _DATABASES.items()
        if name in names.split() or f"{path}/".startswith(f"{directory}/")
    }
    return {name, *databases} - {""}
