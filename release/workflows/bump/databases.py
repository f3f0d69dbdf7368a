"""Name the databases that an update takes to a new major version.

On Debian, a package's script migrates the data or tells the administrator to. Here the scripts run
during the build, and never see a machine's data.
"""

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
"""How many leading numbers of each package's version decide the format of its data.

With 2, redis-server 7.0.15 has the major version 7.0, so an update to 7.2.4 gets a warning.
"""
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
    """Yield a warning for each database whose major version changes.

    PostgreSQL has its major version in the package's name. Its update therefore shows as one
    package that is removed, such as postgresql-15, and another that is added, such as
    postgresql-17.
    """
    removed_majors = []
    added_majors = []
    for change in changes:
        name = change.name.partition(":")[0]  # Without a suffix such as `:arm64`.
        if match := _POSTGRESQL.fullmatch(name):
            major = match[1]
            if not change.after:
                removed_majors.append(major)
            elif not change.before:
                added_majors.append(major)
        elif name in _MAJOR_PARTS:
            yield from _by_version_number(name, change)
    if removed_majors and added_majors:
        old = removed_majors[0]
        new = added_majors[0]
        yield (
            f"PostgreSQL goes from major version {old} to {new}, which cannot open the old"
            f" data: add postgresql-{old} to packages until all machines have run"
            " pg_upgradecluster"
        )


def _by_version_number(name: str, change: VersionChange) -> Iterator[str]:
    if not (change.before and change.after):
        return
    before = _major(change.before, _MAJOR_PARTS[name])
    after = _major(change.after, _MAJOR_PARTS[name])
    if before != after:
        yield f"{name} goes from major version {before} to {after}: {_ADVICE}"


def _major(version: str, parts: int) -> str:
    """Return the first numbers of a version, without its epoch: 7.0 for 5:7.0.15-1 and 2 parts."""
    return ".".join(re.findall(r"\d+", version.rpartition(":")[2])[:parts])
