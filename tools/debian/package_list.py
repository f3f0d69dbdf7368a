"""The package list, `packages.toml`: the packages of each set, and files to omit from the image.

    debian                      the release of Debian whose table `[only.CODENAME]` applies; see
                                `codenames`
    snapshot                    a date: lock the archive as it was on that day, although its
                                indices have expired since
    [[suite]]                   name, archive ("debian" or "debian-security"), and components
                                (by default only "main")
    [groups.NAME.packages]      packages that several sets share: name = "reason"
    [groups.NAME.omit]          the same as in a set
    [sets.NAME]                 about, groups, on (a base set that this set extends), and
                                architectures (by default only "amd64")
    [sets.NAME.packages]        name = "reason"
    [sets.NAME.omit]            packages to treat as installed, so that neither they nor
                                their dependencies are included: name = "reason". A `*` in the
                                name matches any text
    [sets.NAME.ARCH.packages]   what the set has only on that architecture; likewise `omit`
    [[drop]]                    paths, reason: patterns of files to omit from the image
    [[conflict]]                read only by `tools.image.rootfs.config`

A reason may be empty if it is obvious. A base set cannot itself extend another set.
"""

from __future__ import annotations

import datetime
import hashlib
import json
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib.text import textfile
from services.lib.text.toml import StringFormat, Table
from tools.debian import codenames
from tools.debian.errors import LockError
from tools.debian.lock import ARCHITECTURES, ARCHIVES, NATIVE

_SUITE = StringFormat(r"[a-z0-9][a-z0-9./+-]*", "a suite such as trixie-updates")
_ARCHIVE = StringFormat("|".join(ARCHIVES), f"one of {', '.join(ARCHIVES)}")
_ARCHITECTURE = StringFormat("|".join(ARCHITECTURES), " or ".join(ARCHITECTURES))
_COMPONENT = StringFormat("main|non-free-firmware", "main or non-free-firmware")
_PACKAGE = StringFormat(
    r"[a-z0-9][a-z0-9+.-]+", "a Debian package name: lowercase letters, digits, + . or -"
)
_PATTERN = replace(_PACKAGE, pattern=r"[a-z0-9][a-z0-9+.*-]+")


@dataclass(frozen=True, slots=True)
class Suite:
    """A suite to resolve against. `archive` is its top-level directory on a mirror."""

    name: str
    archive: str
    components: tuple[str, ...] = ("main",)


@dataclass(frozen=True, slots=True)
class PackageSet:
    """A package set: its requested packages, its omitted packages, and its base set (`on`)."""

    name: str
    packages: tuple[str, ...]
    omit: tuple[str, ...]
    on: str = ""

    @property
    def digest(self) -> str:
        """A hash of the set's definition. The lock is stale if it records a different hash."""
        text = json.dumps([self.name, self.packages, self.omit, self.on])
        return hashlib.sha256(text.encode()).hexdigest()[:16]


@dataclass(frozen=True, slots=True)
class Drop:
    """Files to omit from the image. `paths` are fnmatch patterns relative to the image's root."""

    paths: tuple[str, ...]
    reason: str


@dataclass(frozen=True, slots=True)
class PackageList:
    """The contents of `packages.toml` for one architecture. `architectures` are all it names."""

    suites: tuple[Suite, ...]
    sets: tuple[PackageSet, ...]
    drop: tuple[Drop, ...]
    architectures: tuple[str, ...] = (NATIVE,)
    snapshot: datetime.date | None = None

    def stale(self, locked: Mapping[str, str]) -> tuple[str, ...]:
        """Return the sets that were added, changed or removed since the `locked` digests."""
        wanted = {item.name: item.digest for item in self.sets}
        return tuple(
            sorted(
                name
                for name in wanted.keys() | locked.keys()
                if wanted.get(name) != locked.get(name)
            )
        )


def load(path: Path, architecture: str = NATIVE) -> PackageList:
    """Read and validate a package list, and return its sets for one architecture.

    Raises:
        LockError: the file is unreadable or invalid.
    """
    with codenames.parse(textfile.read(path, LockError), str(path), LockError) as top:
        top.ignore("conflict", "snapshot")
        groups = {
            name: _Names.read(table)
            for name, table in top.table("groups", required=False).tables().items()
        }
        sets = top.table("sets").tables()
        variants = [_variants(name, table, groups, sets) for name, table in sets.items()]
        return PackageList(
            suites=tuple(
                Suite(
                    row.string("name", _SUITE),
                    row.string("archive", _ARCHIVE),
                    row.strings("components", _COMPONENT, ("main",)),
                )
                for row in top.table_array("suite", "name", required=True)
            ),
            sets=_ordered(
                [by_arch[architecture] for by_arch in variants if architecture in by_arch]
            ),
            drop=tuple(
                Drop(row.strings("paths"), row.string("reason")) for row in top.table_array("drop")
            ),
            architectures=tuple(
                name for name in ARCHITECTURES if any(name in by_arch for by_arch in variants)
            ),
            snapshot=top.date("snapshot") if "snapshot" in top else None,
        )


@dataclass(frozen=True, slots=True)
class _Names:
    """The requested and omitted package names of a group or set, without their reasons."""

    packages: frozenset[str]
    omit: frozenset[str]

    @classmethod
    def read(cls, table: Table) -> _Names:
        packages, omit = (table.table(key, required=False) for key in ("packages", "omit"))
        return cls(frozenset(packages.mapping(_PACKAGE)), frozenset(omit.mapping(_PATTERN)))


def _variants(
    name: str, table: Table, groups: Mapping[str, _Names], sets: Mapping[str, Table]
) -> dict[str, PackageSet]:
    """Return a set for each of its architectures."""
    table.string("about", default="")
    base = table.string("on", default="")
    if base and (base not in sets or base == name):
        table.fail(f"extends unknown set {base}", f"sets: {', '.join(sets)}")
    known = StringFormat(
        "|".join(map(re.escape, groups)), f"a group: {', '.join(groups) or 'none yet'}"
    )
    parts = [_Names.read(table), *(groups[group] for group in table.strings("groups", known, ()))]
    by_arch = {}
    for architecture in _architectures(table):
        if base and architecture not in _architectures(sets[base]):
            table.fail(f"extends {base}, which is not for {architecture}")
        named = [*parts, _Names.read(table.table(architecture, required=False))]
        by_arch[architecture] = PackageSet(
            name=name,
            packages=tuple(sorted({package for part in named for package in part.packages})),
            omit=tuple(sorted({pattern for part in named for pattern in part.omit})),
            on=base,
        )
    return by_arch


def _architectures(table: Table) -> tuple[str, ...]:
    return table.strings("architectures", _ARCHITECTURE, (NATIVE,))


def _ordered(sets: Collection[PackageSet]) -> tuple[PackageSet, ...]:
    """Return the sets with their inherited omissions, those without a base set first."""
    omitted_by = {item.name: set(item.omit) for item in sets}
    merged = []
    for item in sets:
        if item.on:
            # A set inherits the omitted packages of its base set, except those that it requests.
            inherited = omitted_by[item.on] - set(item.packages)
            merged.append(replace(item, omit=tuple(sorted({*item.omit, *inherited}))))
        else:
            merged.append(item)
    return tuple(sorted(merged, key=lambda item: (bool(item.on), item.name)))
