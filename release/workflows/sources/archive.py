"""The archive of the binary packages that cuts have used, which outlives Debian's copies.

It is the directory `.packages` of a repository. It has the layout of a content-addressed mirror,
so STRAKE_MIRROR can name it. It needs no index and no signature, because the locks in a release's
commit list the packages with their hashes. Nothing is ever removed from it.

To work on an old release, list the packages of its commit with `locked_at`, and pass that list to
`restore`. Builds then find the packages in the *store*, which is this host's cache of packages.
"""

import os
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from release.branding.brand.packages import debian_architectures
from release.contents.artifacts import BRANDS
from release.contents.drivers import lock as module_lock
from release.repository import Store
from release.repository.bucket import BucketPath, contents
from release.repository.bucket.client import TRANSFERS, in_parallel
from release.repository.bucket.contents import DigestError
from release.source_tree.git import WorkTree
from services.lib import files
from services.lib.release import flavors
from tools.brand import Brand
from tools.debian import fetch, local_files, lock, mirrors, settings
from tools.debian import store as stores
from tools.debian.errors import MirrorError
from tools.debian.lock import LockedPackage
from tools.debian.transport import Transport

DIRECTORY = ".packages"

_BASE_LOCK = "os/packages/packages.lock"
_LOCKS = (
    _BASE_LOCK,
    "3rdparty/debian/bookworm.lock",
    "3rdparty/debian/bullseye.lock",
    "3rdparty/debian/forky.lock",
)
"""The locks that all brands share. Those in 3rdparty have interpreters and other tools."""
TEST_SETS = frozenset({"diff", "peers", "plainhost", "vm", "vm-arm64"})
"""The package sets that no build of a release uses, and that the archive may therefore lack."""


def unused_sets(brand: Brand) -> set[str]:
    """Return the package sets of x86-64 that a brand's build does not use.

    The brand's archive may lack the packages that are only in these sets.
    """
    unused = set(TEST_SETS)
    if flavors.METAL not in brand.flavors:
        unused.add("metal")
    if not brand.has_own_kernel:
        unused.add("kbuild")
    if not brand.images and not (brand.directory / "Containerfile").exists():
        unused.add("buildkit")
    if not brand.architectures:
        unused.add("crossbuild")
    if not brand.kernel_modules:
        unused.add("dkms")
    return unused


def locked_at(
    tree: WorkTree, commit: str, brand: str, architectures: Iterable[str] = lock.ARCHITECTURES
) -> list[LockedPackage]:
    """Return the packages in a commit's locks. Raises GitError and LockError."""
    paths = (path for path in _lock_paths(brand, architectures) if tree.has_path(commit, path))
    return [
        package
        for path in paths
        for package in lock.parse(tree.read(commit, path), str(path)).packages
    ]


def save(
    root: Path,
    brand: Brand,
    repository: Store,
    store: Path,
    progress: fetch.ProgressCallback | None = None,
    env: Mapping[str, str] = os.environ,
) -> tuple[LockedPackage, ...]:
    """Archive the locked packages. Return those that a rebuild needs, but that were unavailable.

    Packages that the store lacks, as after a remote build, are downloaded if a rebuild needs them.
    The others, such as the tools for tests and the interpreters for hosts without Python, are
    archived only if the store has them.

    Raises:
        StoreError: the archive cannot be written.
    """
    paths = (root / path for path in _lock_paths(brand.directory.name, debian_architectures(brand)))
    locks = {path: lock.load(path).packages for path in paths if path.exists()}
    for listed in locks.values():
        local_files.add_to_store(listed, brand.directory, store)
    packages = {package.sha256: package for listed in locks.values() for package in listed}
    needed = _needed_for_rebuild(locks, brand)

    def target(package: LockedPackage) -> Path:
        return _path(repository.directory, package)

    def connect() -> tuple[mirrors.MirrorSelection, Transport]:
        return mirrors.choose(store, env), Transport(settings.network(store, env))

    def archive_from_store(package: LockedPackage) -> bool:
        if stores.has_package(target(package), package):
            return True
        return _share(package, stores.blob_path(store, package.sha256), target(package))

    if isinstance(repository.directory, BucketPath):
        return _upload(packages.values(), needed, repository.directory, store, connect, progress)
    with stores.as_store_error(repository.directory / DIRECTORY):
        for package in packages.values():
            repository.make_directory(target(package).parent)
    with ThreadPoolExecutor(fetch.WORKERS, "archive") as pool:
        outcomes = pool.map(archive_from_store, packages.values())
        is_archived = dict(zip(packages, outcomes, strict=True))
    lacking = [package for package in needed if not is_archived[package.sha256]]
    with suppress(MirrorError):
        fetch.fetch_available(lacking, target, connect, progress)
    return tuple(package for package in lacking if not stores.has_package(target(package), package))


def _needed_for_rebuild(
    locks: Mapping[Path, Iterable[LockedPackage]], brand: Brand
) -> list[LockedPackage]:
    unused = unused_sets(brand)
    # A rebuild needs only the locks that are named packages.lock, and not bookworm.lock, say. From
    # the lock of another architecture, such as arm64/packages.lock, it needs every package. From a
    # lock for x86-64, it needs each package that is in at least one set that the brand uses.
    return [
        package
        for path, listed in locks.items()
        for package in listed
        if path.name == "packages.lock"
        and (path.parent.name in brand.architectures or not unused.issuperset(package.sets))
    ]


def _upload(
    packages: Collection[LockedPackage],
    needed: Collection[LockedPackage],
    repository: BucketPath,
    store: Path,
    connect: Callable[[], tuple[mirrors.MirrorSelection, Transport]],
    progress: fetch.ProgressCallback | None,
) -> tuple[LockedPackage, ...]:
    """Like `save`, for a bucket. Downloads pass through the store."""
    archived = _in_bucket(repository)  # `upload` adds to it.

    def blob(package: LockedPackage) -> Path:
        return stores.blob_path(store, package.sha256)

    def upload(package: LockedPackage) -> None:
        target = repository / DIRECTORY / stores.content_path(package.sha256)
        if stores.has_package(blob(package), package):
            contents.transfer(blob(package), target, package.sha256, package.size)
            archived.add((package.sha256, package.size))

    def is_archived(package: LockedPackage) -> bool:
        return (package.sha256, package.size) in archived

    lacking = [package for package in needed if not is_archived(package)]
    with suppress(MirrorError):
        fetch.fetch_available(lacking, blob, connect, progress)
    new = [package for package in packages if not is_archived(package)]
    in_parallel(upload, new, TRANSFERS)
    return tuple(package for package in lacking if not is_archived(package))


def _in_bucket(repository: BucketPath) -> set[tuple[str, int]]:
    """Return the digest and the size of each archived package."""
    listed = repository.bucket.below((repository / DIRECTORY).key)
    return {(key.rpartition("/")[2], info.size) for key, info in listed.items()}


def restore(packages: Iterable[LockedPackage], repository: Path, store: Path) -> int:
    """Put the archived packages that the store lacks into it, and return their number.

    Raises:
        StoreError: the store cannot be written.
    """

    def take(package: LockedPackage) -> bool:
        source = _path(repository, package)
        target = stores.blob_path(store, package.sha256)
        if not source.exists() or (target.exists() and target.samefile(source)):
            return False
        return not stores.has_package(target, package) and _share(package, source, target)

    def download(package: LockedPackage) -> bool:
        target = stores.blob_path(store, package.sha256)
        if (package.sha256, package.size) not in archived or stores.has_package(target, package):
            return False
        with stores.as_store_error(target), suppress(DigestError):
            target.parent.mkdir(parents=True, exist_ok=True)
            contents.download(_path(repository, package), target, package.sha256)
            return True
        return False

    distinct = {package.sha256: package for package in packages}.values()
    if isinstance(repository, BucketPath):
        archived = _in_bucket(repository)
        return sum(in_parallel(download, distinct, TRANSFERS))
    with ThreadPoolExecutor(fetch.WORKERS, "restore") as pool:
        return sum(pool.map(take, distinct))


def _lock_paths(brand: str, architectures: Iterable[str]) -> list[Path]:
    """Return the paths of all locks that a brand may have. Some of the files may not exist."""
    base = Path(_BASE_LOCK)
    own = BRANDS / brand / "packages.lock"
    by_name = (lock.for_architecture(path, name) for name in architectures for path in (base, own))
    return list(dict.fromkeys([*map(Path, _LOCKS), *by_name, BRANDS / brand / module_lock.FILE]))


def _path(repository: Path, package: LockedPackage) -> Path:
    return repository / DIRECTORY / stores.content_path(package.sha256)


def _share(package: LockedPackage, source: Path, target: Path) -> bool:
    """Hard-link or else copy a package. Return False if `source` is missing or damaged."""
    if not stores.has_package(source, package):
        return False
    # The temporary `file` is also the lock on `target`, so it is opened even for a hard link.
    with stores.partial(target, package.sha256) as file, stores.as_store_error(target):
        link = target.with_name(f".link-{package.sha256}")
        link.unlink(missing_ok=True)
        if files.link(source, link):
            link.replace(target)
            link.unlink(missing_ok=True)  # A rename does nothing if both names are one file.
            stores.discard(file)
            return True
        file.truncate(0)
        _copy(source, Path(file.name), package.size)
        stores.publish(file, target)
    return True


def _copy(source: Path, target: Path, size: int) -> None:
    """Copy a file. File systems with reflinks share its blocks instead."""
    with source.open("rb") as reader, target.open("r+b") as writer:
        with suppress(OSError):  # The kernel refuses this between most file systems.
            while os.copy_file_range(reader.fileno(), writer.fileno(), size):
                pass
        shutil.copyfileobj(reader, writer, stores.CHUNK)
