"""The lock file, which pins the exact packages of every package set.

`packages.lock` is JSON with one line per package, sorted by name, so that updating a package
changes one line. A package is identified by its pool path, hash and size. The file names no host,
so any mirror can serve it. Only a brand's own packages are different: the pool path of a .deb file
in the brand begins with `local`, and a package from the brand's apt archive has a `url`.

A lock has the packages of one architecture. Those of another are in a subdirectory with its name.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NoReturn

from services.lib.release.debian_version import Version
from tools.debian.errors import LockError

FORMAT = 1
ARCHIVES = ("debian", "debian-security")
LOCAL, VENDOR = "local", "vendor"
"""The first parts of the pool paths of a brand's .deb files, and of packages from its archives."""
NATIVE = "amd64"
"""Debian's name for the architecture of build hosts, which every release has."""
ARCHITECTURES = (NATIVE, "arm64")

_HASH = re.compile(r"[0-9a-f]{64}\Z")
_NAME = re.compile(r"[a-z0-9][a-z0-9.+-]*\Z")


def _invalid_lock(message: str) -> LockError:
    return LockError(
        message,
        "restore the lock file from version control, or regenerate it",
        command="./strake lock",
    )


@dataclass(frozen=True, slots=True)
class LockedPackage:
    """One binary package.

    Attributes:
        pool: the file's path, which starts with the archive's name: `debian/pool/main/...`.
        size: in bytes.
        sets: the package sets that have it, such as `image`.
        url: where to download it, if it comes from a brand's apt archive. Otherwise "".
    """

    name: str
    version: str
    arch: str
    suite: str
    pool: str
    sha256: str
    size: int
    sets: tuple[str, ...] = ()
    url: str = ""

    @property
    def is_debian(self) -> bool:
        """Whether the package comes from Debian, and not from a brand."""
        return self.pool.partition("/")[0] not in (LOCAL, VENDOR)

    @property
    def local_path(self) -> str:
        """The path of the file in the brand's directory, or "" if it comes from an archive."""
        archive, _, path = self.pool.partition("/")
        return path if archive == LOCAL else ""

    def as_dict(self) -> dict[str, object]:
        """Return the JSON object, with keys in the lock file's order."""
        return {
            "name": self.name,
            "version": self.version,
            "arch": self.arch,
            "suite": self.suite,
            "pool": self.pool,
            "sha256": self.sha256,
            "size": self.size,
            "sets": list(self.sets),
            **({"url": self.url} if self.url else {}),
        }


@dataclass(frozen=True, slots=True)
class LockedSuite:
    """A suite at the time of locking: the hash of its InRelease file, and its Unix time."""

    name: str
    sha256: str
    date: int


@dataclass(frozen=True, slots=True)
class Lock:
    """The contents of a lock file.

    Attributes:
        epoch: the date of the newest suite, as Unix time.
        wanted: the digest of each set's definition in the package list.
        dates: for each set, the `epoch` of the lock in which its packages last changed. A build
            step takes its timestamp from the dates of the sets that it uses, not from `epoch`.
            Updating the lock therefore rebuilds the kernel only if the compiler or the kernel
            source changed.
    """

    epoch: int
    suites: tuple[LockedSuite, ...]
    packages: tuple[LockedPackage, ...]
    wanted: Mapping[str, str]
    dates: Mapping[str, int] = field(default_factory=dict)

    @property
    def sets(self) -> tuple[str, ...]:
        """Names of all sets, sorted."""
        return tuple(sorted({name for package in self.packages for name in package.sets}))

    def is_of(self, suite_name: str) -> bool:
        """Return whether the lock was resolved with a suite, and so is of that release of Debian.

        A lock that lists no suites fits any release.
        """
        return not self.suites or any(suite.name == suite_name for suite in self.suites)

    def subset(self, set_name: str) -> tuple[LockedPackage, ...]:
        """Return the packages of one set, sorted by name.

        Raises:
            LockError: the lock has no such set.
        """
        packages = tuple(package for package in self.packages if set_name in package.sets)
        if not packages:
            raise LockError(
                f"the lock has no set {set_name!r}; it has {', '.join(self.sets)}",
                "add the set to os/packages/packages.toml, then update the lock",
                command="./strake lock --keep-versions",
            )
        return packages

    def with_set_dates(self, before: Lock | None) -> Lock:
        """Return a copy with `dates` set.

        Sets that are unchanged since `before` keep their date.
        """

        def date(name: str) -> int:
            if before is None or before.files(name) != self.files(name):
                return self.epoch
            return before.dates.get(name, before.epoch)

        return replace(self, dates={name: date(name) for name in self.sets})

    def files(self, set_name: str) -> frozenset[str]:
        """Return the SHA-256 digests of the packages in a set."""
        return frozenset(package.sha256 for package in self.packages if set_name in package.sets)


def for_architecture(path: Path, architecture: str) -> Path:
    """Return the counterpart of a lock file for an architecture, such as arm64/packages.lock."""
    return path if architecture == NATIVE else path.parent / architecture / path.name


def load(path: Path) -> Lock:
    """Read and validate a lock file.

    Raises:
        LockError: the file is unreadable, or an entry is invalid. The message names the entry.
    """
    try:
        return parse(path.read_text("utf-8"), str(path))
    except OSError as error:
        reason = (error.strerror or "unreadable").lower()
        raise _invalid_lock(f"cannot read {path}: {reason}") from error


def parse(text: str, where: str) -> Lock:
    """Parse and validate a lock file's contents. `where` is the file name for error messages."""
    try:
        data = json.loads(text)
    except ValueError as error:
        raise _invalid_lock(f"{where} is not JSON: {error}") from error
    top = _Entry(data, where, "top level")
    if (version := top.integer("version")) != FORMAT:
        raise _invalid_lock(f"{where} has format {version}, expected format {FORMAT}")
    wanted = data.get("wanted", {})
    if not isinstance(wanted, dict):
        top.fail("wanted is not an object")
    dates = _Entry(data.get("dates", {}), where, "dates")
    lock = Lock(
        epoch=top.integer("epoch"),
        suites=tuple(_suite(item, where) for item in top.array("suites")),
        packages=packages_from(top.array("packages"), where),
        wanted=wanted,
        dates={name: dates.integer(name) for name in dates},
    )
    if not lock.packages:
        top.fail("packages is empty")
    return lock


def packages_from(items: Iterable[object], where: str) -> tuple[LockedPackage, ...]:
    """Validate decoded JSON package entries, and return them sorted by name.

    Raises:
        LockError: an entry is malformed or duplicated. The message names the entry.
    """
    packages: dict[str, LockedPackage] = {}
    for item in items:
        package = _package(item, where)
        if package.name in packages:
            raise _invalid_lock(f"{where}: duplicate package {package.name}")
        packages[package.name] = package
    return tuple(packages[name] for name in sorted(packages))


def load_packages(path: Path) -> tuple[LockedPackage, ...]:
    """Read a subset file, which is a JSON list of lock entries, such as those of one set.

    Raises:
        LockError: the file is unreadable, or an entry is malformed.
    """
    try:
        data = json.loads(path.read_text("utf-8"))
    except (OSError, ValueError) as error:
        raise _invalid_lock(f"cannot read {path}: {error}") from error
    if not isinstance(data, list):
        raise _invalid_lock(f"{path} is not a list of packages")
    return packages_from(data, str(path))


def dump(lock: Lock) -> str:
    """Serialize a lock deterministically."""
    suites = [
        {"name": suite.name, "sha256": suite.sha256, "date": suite.date} for suite in lock.suites
    ]
    packages = sorted(lock.packages, key=lambda package: package.name)
    parts = [
        f'"version": {FORMAT}',
        f'"epoch": {lock.epoch}',
        f'"suites": {_lines(suites)}',
        f'"wanted": {json.dumps(dict(sorted(lock.wanted.items())), indent=1)}',
        f'"dates": {json.dumps(dict(sorted(lock.dates.items())), indent=1)}',
        f'"packages": {_lines([package.as_dict() for package in packages])}',
    ]
    return "{\n" + ",\n".join(parts) + "\n}\n"


def dump_packages(packages: Iterable[LockedPackage]) -> str:
    """Serialize packages as a subset file for `load_packages`."""
    ordered = sorted(packages, key=lambda package: package.name)
    return _lines([package.as_dict() for package in ordered]) + "\n"


@dataclass(frozen=True, slots=True)
class Change:
    """A package that differs between two locks.

    `before` and `after` are its versions, or "" where it is absent. `sets` are its sets in the new
    lock. If the versions are equal, only the sets changed.
    """

    name: str
    before: str
    after: str
    sets: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.before == self.after:
            return f"{self.name} {self.after} (now in {', '.join(self.sets)})"
        if not self.before:
            return f"{self.name} {self.after} (new)"
        if not self.after:
            return f"{self.name} {self.before} (gone)"
        older = Version(self.after) < Version(self.before)
        return f"{self.name} {self.before} -> {self.after}{' (older)' if older else ''}"


def changes(before: Lock, after: Lock) -> tuple[Change, ...]:
    """Return the packages that were added, removed, or changed version or sets, sorted by name."""
    old = {package.name: package for package in before.packages}
    new = {package.name: package for package in after.packages}
    differences = []
    for name in sorted(old.keys() | new.keys()):
        was = old.get(name)
        now = new.get(name)
        if was is None or now is None or (was.version, was.sets) != (now.version, now.sets):
            versions = (was.version if was else "", now.version if now else "")
            differences.append(Change(name, *versions, now.sets if now else ()))
    return tuple(differences)


def _lines(items: Iterable[Mapping[str, object]]) -> str:
    body = ",\n".join("  " + json.dumps(item, separators=(", ", ": ")) for item in items)
    return f"[\n{body}\n]" if body else "[]"


class _Entry:
    """A JSON object with typed accessors, whose errors name the object."""

    def __init__(self, data: object, where: str, label: str) -> None:
        self._where = where
        self._label = label
        if not isinstance(data, dict):
            self.fail("is not an object")
        self._data = data

    def __iter__(self) -> Iterator[str]:
        return iter(self._data)

    def text(self, key: str) -> str:
        value = self._get(key)
        if not isinstance(value, str) or not value:
            self.fail(f"{key} is not a non-empty string: {value!r}")
        return value

    def integer(self, key: str) -> int:
        value = self._get(key)
        if not isinstance(value, int) or isinstance(value, bool) or value < 0:
            self.fail(f"{key} is not a number: {value!r}")
        return value

    def array(self, key: str) -> list[object]:
        value = self._get(key)
        if not isinstance(value, list):
            self.fail(f"{key} is not a list")
        return value

    def digest(self) -> str:
        value = self.text("sha256")
        if not _HASH.match(value):
            self.fail(f"sha256 is not 64 hex digits: {value!r}")
        return value

    def fail(self, reason: str) -> NoReturn:
        raise _invalid_lock(f"{self._where}: {self._label}: {reason}")

    def _get(self, key: str) -> object:
        if key not in self._data:
            self.fail(f"field {key} is missing")
        return self._data[key]


def _label(item: object, kind: str) -> str:
    name = item.get("name") if isinstance(item, dict) else None
    return f"{kind} {name}" if isinstance(name, str) else f"a {kind} without name"


def _suite(item: object, where: str) -> LockedSuite:
    entry = _Entry(item, where, _label(item, "suite"))
    return LockedSuite(entry.text("name"), entry.digest(), entry.integer("date"))


def _package(item: object, where: str) -> LockedPackage:
    entry = _Entry(item, where, _label(item, "package"))
    name = entry.text("name")
    pool = entry.text("pool")
    if not _NAME.match(name):
        entry.fail("name is not a package name")
    parts = pool.split("/")
    if parts[0] not in (*ARCHIVES, LOCAL, VENDOR) or ".." in parts or not pool.endswith(".deb"):
        entry.fail(f"pool is not a path below {' or '.join(ARCHIVES)}: {pool!r}")
    try:
        version = entry.text("version")
        Version(version)
    except ValueError as error:
        entry.fail(str(error))
    sets = entry.array("sets")
    if not sets or not all(isinstance(item, str) for item in sets):
        entry.fail("sets is not a list of names")
    return LockedPackage(
        name=name,
        version=version,
        arch=entry.text("arch"),
        suite=entry.text("suite"),
        pool=pool,
        sha256=entry.digest(),
        size=entry.integer("size"),
        sets=tuple(str(item) for item in sets),
        url=entry.text("url") if parts[0] == VENDOR else "",
    )
