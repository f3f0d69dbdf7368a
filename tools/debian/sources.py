"""`sources.lock`, which pins the source packages of the binary packages that releases contain.

The file is JSON with one line per source package. Like the lock of the binary packages, it has the
pool path, hash and size of each file, and names no host.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from tools.debian import deb822, origins
from tools.debian.errors import LockError
from tools.debian.lock import ARCHIVES, LockedPackage
from tools.debian.origins import Source

FILE = "sources.lock"
FORMAT = 1
SHIPPED_SETS = frozenset(
    {
        "brand",
        "cockpit",
        "docker",
        "grub",
        "image",
        "kubernetes",
        "metal",
        "modules",
        "shim",
        "source",
        "toolbox",
    }
)
"""The package sets whose contents are in a release. The others build or test it."""

_BOOT_STUB = "systemd-boot-efi"
"""A package of the build tools whose programs are copied into the disk image."""
_POOL = re.compile(rf"(?:{'|'.join(ARCHIVES)})(?:/[A-Za-z0-9][A-Za-z0-9.+~_-]*)+")
_HASH = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class SourceFile:
    """A file of a source package. `pool` starts with the archive's name."""

    pool: str
    sha256: str
    size: int

    def __post_init__(self) -> None:
        if not _POOL.fullmatch(self.pool) or not _HASH.fullmatch(self.sha256) or self.size < 0:
            raise ValueError(f"not a file in a pool, with its hash and size: {self.pool!r}")

    @property
    def name(self) -> str:
        """The file's name."""
        return self.pool.rpartition("/")[2]

    def download(self, source: Source) -> LockedPackage:
        """Return the file in the form of a lock entry, which `tools.debian.fetch` can download."""
        return LockedPackage(
            name=self.name,
            version=source.version,
            arch="source",
            suite="",
            pool=self.pool,
            sha256=self.sha256,
            size=self.size,
        )


@dataclass(frozen=True, slots=True)
class LockedSource:
    """A source package, and the sets that need it. `files` is empty if no index listed it."""

    source: Source
    sets: tuple[str, ...]
    files: tuple[SourceFile, ...]


@dataclass(frozen=True, slots=True)
class SourceLock:
    """The contents of the file. `packages` is the `fingerprint` of the locked binary packages."""

    packages: str = ""
    sources: tuple[LockedSource, ...] = ()


def shipped_sets(package: LockedPackage) -> frozenset[str]:
    """Return the sets through which a package gets into a release."""
    return SHIPPED_SETS.intersection(("image",) if package.name == _BOOT_STUB else package.sets)


def has_source(package: LockedPackage) -> bool:
    """Return whether a release contains the package, and Debian has its source."""
    return package.is_debian and bool(shipped_sets(package))


def fingerprint(packages: Iterable[LockedPackage]) -> str:
    """Return a hash of the shipped packages, which shows whether a source lock is current."""
    rows = sorted(
        (package.sha256, sorted(shipped_sets(package)))
        for package in packages
        if has_source(package)
    )
    return hashlib.sha256(json.dumps(rows).encode()).hexdigest()[:16]


def required(controls: Mapping[LockedPackage, deb822.Stanza]) -> dict[Source, tuple[str, ...]]:
    """Return the sources of packages and of the code linked into them, each with its sets."""
    sets_of: dict[Source, set[str]] = {}
    for package, control in controls.items():
        for source in (origins.source(control), *origins.embedded(control)):
            sets_of.setdefault(source, set()).update(shipped_sets(package))
    return {source: tuple(sorted(sets_of[source])) for source in sorted(sets_of)}


def listed(
    index: str, archive: str, wanted: Collection[Source]
) -> Iterator[tuple[Source, tuple[SourceFile, ...]]]:
    """Yield the files of each wanted source that a Sources index lists.

    Raises:
        Deb822Error: the entry of such a source is malformed.
    """
    first_lines = {f"Package: {wanted_source.name}" for wanted_source in wanted}
    for block in deb822.blocks(index):
        if block.partition("\n")[0] not in first_lines:
            continue
        fields = deb822.parse(block)
        source = Source(fields["package"], fields.get("version", ""))
        if source not in wanted:
            continue
        try:
            rows = (line.split() for line in fields["checksums-sha256"].strip().split("\n"))
            folder = f"{archive}/{fields['directory']}"
            files = [SourceFile(f"{folder}/{name}", sha, int(size)) for sha, size, name in rows]
        except (KeyError, ValueError) as error:
            raise deb822.Deb822Error(f"the index entry of {source} is invalid: {error}") from error
        yield source, tuple(sorted(files, key=lambda file: file.name))


def load(path: Path) -> SourceLock:
    """Read a source lock. A missing file counts as empty. Raises LockError."""
    try:
        data = json.loads(path.read_bytes())
        if data["version"] != FORMAT:
            raise ValueError(f"it has format {data['version']}, expected format {FORMAT}")
        return SourceLock(str(data["packages"]), tuple(map(_source, data["sources"])))
    except FileNotFoundError:
        return SourceLock()
    except (ValueError, KeyError, TypeError, deb822.Deb822Error) as error:
        raise LockError(
            f"{path} is invalid: {error}", "restore it from version control, or delete it and lock"
        ) from error


def dump(lock: SourceLock) -> str:
    """Serialize a source lock deterministically."""
    rows = (
        {
            "name": locked.source.name,
            "version": locked.source.version,
            "sets": locked.sets,
            "files": [[file.pool, file.sha256, file.size] for file in locked.files],
        }
        for locked in lock.sources
    )
    body = ",\n".join(f"  {json.dumps(row)}" for row in rows)
    return (
        f'{{\n"version": {FORMAT},\n"packages": "{lock.packages}",\n"sources": [\n{body}\n]\n}}\n'
    )


def _source(row: Mapping[str, list[list[str]]]) -> LockedSource:
    # The name and the version become a directory's name, so they must be validated. To that end,
    # they are passed through `origins.source` as the Source field of a made-up control file.
    named = {"package": "a source", "source": f"{row['name']} ({row['version']})"}
    files = tuple(SourceFile(pool, sha256, int(size)) for pool, sha256, size in row["files"])
    return LockedSource(origins.source(named), tuple(map(str, row["sets"])), files)
