"""Find the Debian source packages of a release, and download them into a pool, by hash.

The *pool* is a directory in which each file is named by its SHA-256. Each package lock has a source
lock beside it, which lists the files of its source packages. What cannot be found becomes a `Gap`.
"""

import functools
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from release.branding.brand.packages import CONTAINERFILE, debian_architectures, lock_path
from release.contents.drivers import lock as module_lock
from services.lib.release import flavors
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes
from tools.brand import Brand
from tools.debian import commands, fetch, lock, source_lock, sources
from tools.debian.catalogue import Catalogue
from tools.debian.mirrors import MirrorSelection
from tools.debian.origins import Source
from tools.debian.sources import SourceFile
from tools.debian.store import content_path
from tools.debian.transport import Transport

Files = Mapping[Source, tuple[SourceFile, ...]]
_NOT_DEBIAN = "it does not come from Debian, so its source cannot be collected"


@dataclass(frozen=True, slots=True, order=True)
class Gap:
    """A part of a release whose source is missing. `file` is "" if all its files are."""

    component: str
    file: str
    reason: str

    def __str__(self) -> str:
        return ": ".join(filter(None, (self.component, self.file, self.reason)))


@dataclass(frozen=True, slots=True)
class Collection:
    """The files of each source package that are in the pool, and what is missing."""

    files: Files
    gaps: tuple[Gap, ...]


@dataclass(frozen=True, slots=True)
class Network:
    """Access to the mirrors. Nothing is opened unless it is needed.

    Attributes:
        catalogue: opens the mirror's indices.
        recover: is called with a file's SHA-256 and its path in the pool, before any download. If
            it has a saved copy of that file, which the mirrors may have deleted, it puts it there.
    """

    catalogue: Callable[[], Catalogue]
    connect: Callable[[], tuple[MirrorSelection, Transport]]
    note: Callable[[str], None]
    progress: fetch.ProgressCallback | None = None
    recover: Callable[[str, Path], None] | None = None


def collect(root: Path, brand: Brand, pool: Path, network: Network) -> Collection:
    """Download the sources of the release that is checked out in `root`.

    Raises:
        DebianError: a mirror is unreachable, a lock is invalid, or the pool cannot be written.
    """
    catalogue = functools.cache(network.catalogue)
    wanted: dict[Source, tuple[SourceFile, ...]] = {}
    gaps: list[Gap] = []
    for architecture in debian_architectures(brand):
        locked, unknown = _locked(root, brand, architecture, catalogue)
        wanted |= {source: wanted.get(source) or files for source, files in locked.items()}
        gaps += unknown
    distinct_files = {file for files in wanted.values() for file in files}
    size = sum(file.size for file in distinct_files)
    network.note(f"getting {counted(len(wanted), 'source package')}, {megabytes(size)}")
    absent = _download(wanted, pool, network)
    moved = _moved(wanted, absent, catalogue)
    retried = {sha256 for files in moved.values() for sha256 in _hashes(files)}
    absent = {sha256: why for sha256, why in absent.items() if sha256 not in retried}
    absent |= _download(moved, pool, network)
    wanted |= moved
    gaps += _missing_files(wanted, absent)
    present = {
        source: tuple(file for file in files if file.sha256 not in absent)
        for source, files in sorted(wanted.items())
    }
    return Collection(present, tuple(sorted({*gaps, *_built_elsewhere(brand)})))


def _moved(wanted: Files, absent: Mapping[str, str], catalogue: Callable[[], Catalogue]) -> Files:
    """Return the incomplete source packages that the mirror's current index lists elsewhere.

    Debian's point releases move packages from the security archive to the main archive, so the
    location in a lock can be out of date.
    """
    incomplete = {
        source
        for source, files in wanted.items()
        if not files or any(file.sha256 in absent for file in files)
    }
    listed = source_lock.find(incomplete, catalogue()) if incomplete else {}
    return {
        source: files for source, files in listed.items() if _is_new_location(files, wanted[source])
    }


def _missing_files(wanted: Files, absent: Mapping[str, str]) -> list[Gap]:
    gaps = []
    for source, files in wanted.items():
        gaps += [
            Gap(str(source), file.name, absent[file.sha256])
            for file in files
            if file.sha256 in absent
        ]
        if not files:
            gaps.append(Gap(str(source), "", "the mirror does not list this version"))
    return gaps


def _is_new_location(listed: tuple[SourceFile, ...], locked: tuple[SourceFile, ...]) -> bool:
    """Return whether the files that the mirror lists for a source package replace the locked ones.

    They do if they have the same hashes under other paths, or if the lock lists no files.
    """
    return listed != locked and (not locked or _hashes(listed) == _hashes(locked))


def _locked(
    root: Path, brand: Brand, architecture: str, catalogue: Callable[[], Catalogue]
) -> tuple[dict[Source, tuple[SourceFile, ...]], list[Gap]]:
    """Return the source packages that an architecture ships, with their files, and the gaps.

    A source lock has a fingerprint of the binary packages that it was made for. If the source lock
    is missing, or its fingerprint differs, the sources are looked up in the mirror's index.
    """
    # The package set `metal` is shipped only in the metal flavor and on other architectures.
    has_metal = flavors.METAL in brand.flavors or architecture != lock.NATIVE
    sets = sources.SHIPPED_SETS - (set() if has_metal else {"metal"})
    wanted: dict[Source, tuple[SourceFile, ...]] = {}
    gaps = []
    for path in filter(Path.exists, _lock_paths(root, brand, architecture)):
        packages = lock.load(path).packages
        locked = sources.load(path.with_name(sources.FILE))
        own = [package for package in packages if not package.is_debian]
        gaps += [Gap(f"{package.name} {package.version}", "", _NOT_DEBIAN) for package in own]
        packages = tuple(package for package in packages if package.is_debian)
        if locked.packages != sources.fingerprint(packages):
            shipped = [package for package in packages if sets & sources.shipped_sets(package)]
            controls = catalogue().for_architecture(architecture).available_controls(shipped)
            locked = source_lock.resolve(controls, locked, catalogue())
            reason = "the binary package is gone, so its sources are unknown"
            gaps += [
                Gap(f"{package.name} {package.version}", "", reason)
                for package in shipped
                if package not in controls
            ]
        for entry in locked.sources:
            if sets.intersection(entry.sets):
                wanted[entry.source] = wanted.get(entry.source) or entry.files
    return wanted, gaps


def _lock_paths(root: Path, brand: Brand, architecture: str) -> list[Path]:
    paths = [commands.lock_path(root, architecture), lock_path(brand, architecture)]
    if architecture == lock.NATIVE:
        paths.append(brand.directory / module_lock.FILE)
    return paths


def _download(wanted: Files, pool: Path, network: Network) -> dict[str, str]:
    """Download files into the pool. Return the reason for each failure, by the file's SHA-256."""
    for sha256 in sorted(_hashes(file for files in wanted.values() for file in files)):
        path = pool / content_path(sha256)
        if network.recover and not path.exists():
            network.recover(sha256, path)
    downloads = (file.download(source) for source, files in wanted.items() for file in files)
    return fetch.fetch_available(
        downloads,
        lambda download: pool / content_path(download.sha256),
        network.connect,
        network.progress,
    )


def _hashes(files: Iterable[SourceFile]) -> set[str]:
    return {file.sha256 for file in files}


def _built_elsewhere(brand: Brand) -> list[Gap]:
    """Return a gap for each container image, and for a Containerfile that copies from images."""
    gap = Gap("", "", "the sources of what it takes from other images cannot be collected")
    names = [f"container image {image.name}" for image in brand.images]
    own = brand.directory / CONTAINERFILE
    if own.exists() and b"--from=" in own.read_bytes():
        names.append(CONTAINERFILE)
    return [replace(gap, component=name) for name in names]
