"""Name the databases that an update takes to a new major version.

On Debian, a package's script migrates the data or tells the administrator to. Here the scripts run
during the build, and never see a machine's data.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Protocol

_MAJOR_PARTS = {
    "couchdb": 1,
    "elasticsearch": 1,
    "etcd-server": 2,
    "influxdb": 1,
    "mariadb-server": 2,
    "mongodb-org-server": 2,
    "mysql-community-server": 2,
    "mysql-server": 2,
    "prometheus": 1,
    "rabbitmq-server": 2,
    "redis-server": 2,
    "slapd": 2,
    "valkey-server": 2,
}
"""How many parts of each package's version decide the format of its data."""
_POSTGRESQL = re.compile(r"postgresql-(\d+)")
_ADVICE = "machines keep their data as it is, so migrate it in a unit, and test a rollback"


class VersionChange(Protocol):
    """A package with its old and new version. A version is empty where the package is absent."""

    @property
    def name(self) -> str: ...
    @property
    def before(self) -> str: ...
    @property
    def after(self) -> str: ...


def major_versions(changes: Iterable[VersionChange]) -> Iterator[str]:
    """Yield a warning for each database whose major version changes."""
    gone, new = [], []
    for change in changes:
        name = change.name.partition(":")[0]
        if found := _POSTGRESQL.fullmatch(name):
            if not change.after:
                gone.append(found[1])
            elif not change.before:
                new.append(found[1])
        elif name in _MAJOR_PARTS and change.before and change.after:
            before, after = (
                _major(version, _MAJOR_PARTS[name]) for version in (change.before, change.after)
            )
            if before != after:
                yield f"{name} goes from major version {before} to {after}: {_ADVICE}"
    if gone and new:
        yield (
            f"PostgreSQL goes from major version {gone[0]} to {new[0]}, which cannot open the old"
            f" data: add postgresql-{gone[0]} to packages until all machines have run"
            " pg_upgradecluster"
        )


def _major(version: str, parts: int) -> str:
    return ".".join(re.findall(r"\d+", version.rpartition(":")[2])[:parts])
