"""The implementation of `./strake lock` and `./strake mirror`, without argument parsing.

Each command takes the repository root and the store, reports progress through callbacks, and
returns a result object. It raises only `DebianError` and `ProgramError`.

A *package list*, such as packages.toml, names the wanted packages in *sets*, such as the set
`resolve` with apt and gpgv. Its *lock* pins the exact files for one architecture. The *store* is
the local cache of downloads, by hash. A `Catalogue` has a mirror's verified package indices.
"""

from __future__ import annotations

import functools
import operator
import os
import shutil
import tempfile
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from services.lib import files
from tools.debian import (
    archive,
    fetch,
    hold,
    mirrors,
    resolve,
    settings,
    source_order,
    sources,
    toolstree,
)
from tools.debian import lock as locks
from tools.debian import package_list as package_lists
from tools.debian import sync as syncing
from tools.debian.catalogue import Catalogue
from tools.debian.errors import DebianError, LockError, MirrorError, ResolveError
from tools.debian.lock import NATIVE, Change, Lock, LockedPackage
from tools.debian.store import as_store_error
from tools.debian.transport import Transport

StatusCallback = Callable[[str], None]
"""A callback that receives a short status message at the start of each phase."""

_PROGRAMS = {"apt-get": "usr/bin/apt-get", "gpgv": "usr/bin/gpgv"}


def package_list_path(root: Path) -> Path:
    """Return the path of the main package list."""
    return root / "os" / "packages" / "packages.toml"


def lock_path(root: Path, architecture: str = NATIVE) -> Path:
    """Return the path of the main lock file of an architecture."""
    return lock_file_of(package_list_path(root), architecture)


def package_list_paths(root: Path, names: Collection[str] = ()) -> tuple[Path, ...]:
    """Return the package lists whose file stems are in `names`, or all if `names` is empty.

    The main list, for the image and its build tools, comes first. The lists in 3rdparty/debian, for
    test tools and interpreters, follow. Each list has its lock file next to it.

    Raises:
        LockError: a name is unknown.
    """
    paths = (package_list_path(root), *sorted((root / "3rdparty" / "debian").glob("*.toml")))
    known = {path.stem: path for path in paths}
    if unknown := sorted(set(names) - known.keys()):
        raise LockError(f"there is no lock {unknown[0]!r}", f"known: {', '.join(known)}")
    return tuple(path for name, path in known.items() if not names or name in names)


def is_snapshot(package_list: Path) -> bool:
    """Return whether a list wants the archive of a past day. Raises LockError."""
    return package_lists.load(package_list).snapshot is not None


def key_paths(wanted: Path) -> tuple[Path, ...]:
    """Return the archive keys pinned for a package list. Raises LockError if there are none."""
    folder = wanted.with_name("keys")
    keys = tuple(sorted(folder.glob("*.asc")))
    if not keys:
        raise LockError(f"no archive key in {folder}", "restore them from version control")
    return keys


def lock_file_of(wanted: Path, architecture: str = NATIVE) -> Path:
    """Return the path of a package list's lock file for an architecture."""
    return locks.for_architecture(wanted.with_suffix(".lock"), architecture)


def architectures_of(wanted: Path) -> tuple[str, ...]:
    """Return the architectures that a package list has sets for. Raises LockError."""
    return package_lists.load(wanted).architectures


@dataclass(frozen=True, slots=True)
class LockResult:
    """The result of `lock`: the new lock, its changes, and the indices that it is from."""

    lock: Lock
    changes: tuple[Change, ...]
    catalogue: Catalogue


def lock(
    root: Path,
    store: Path,
    note: StatusCallback = lambda _: None,
    progress: fetch.ProgressCallback | None = None,
    *,
    package_list: Path | None = None,
    env: Mapping[str, str] = os.environ,
    now: datetime | None = None,
    architecture: str = NATIVE,
    keep_versions: bool = False,
    held: Callable[[Catalogue], Iterable[LockedPackage]] = lambda _: (),
) -> LockResult:
    """Resolve a package list against the mirror's current indices, and write its lock file.

    Args:
        package_list: one of `package_list_paths`. The default is the main package list.
        keep_versions: only add and remove packages. Those that are locked keep their versions.
        held: returns the packages that keep their versions even without `keep_versions`.

    Raises:
        SignatureError: an index fails verification against the pinned keys.
        ResolveError: the requested packages cannot be installed, or apt is unavailable.
        MirrorError: no mirror is configured or reachable.
        LockError: the package list is invalid, or has no keys.
        StoreError: the store or the lock file cannot be written.
    """
    source = package_list or package_list_path(root)
    wanted = package_lists.load(source, architecture)
    path = lock_file_of(source, architecture)
    catalogue = open_catalogue(
        root,
        store,
        note,
        progress,
        package_list=source,
        env=env,
        now=now,
        architecture=architecture,
    )
    # An invalid lock is an error only if its versions are to be kept. Otherwise it is replaced.
    before = locks.load(path) if keep_versions and path.exists() else _load_if_valid(path)
    # The versions of another release of Debian cannot be kept.
    if keep_versions and before and before.is_of(wanted.suites[0].name):
        after = _resolve_keeping(wanted, catalogue, before).with_set_dates(before)
    else:
        after = resolve_lock(wanted, catalogue, held(catalogue)).with_set_dates(before)
    _write(path, locks.dump(after))
    empty = Lock(epoch=0, suites=(), packages=(), wanted={})
    return LockResult(after, locks.changes(before or empty, after), catalogue)


def is_locked(package_list: Path, architecture: str = NATIVE) -> bool:
    """Return whether a list's lock and source lock match the list. Raises LockError."""
    path = lock_file_of(package_list, architecture)
    if not path.exists():
        return False
    locked = locks.load(path)
    wanted = package_lists.load(package_list, architecture)
    if wanted.stale(locked.wanted) or not locked.is_of(wanted.suites[0].name):
        return False
    fingerprint = sources.load(path.with_name(sources.FILE)).packages
    # The source lock records a hash of the binary packages that it was written for. That is empty
    # for a list without a source lock.
    return not fingerprint or fingerprint == sources.fingerprint(locked.packages)


def _resolve_keeping(wanted: package_lists.PackageList, catalogue: Catalogue, before: Lock) -> Lock:
    """Resolve a list with the versions that are locked in `before`.

    If that fails, the list is resolved again with the newest versions, only to find out which error
    to raise: either the list itself is wrong, or some locked versions are too old for it.
    """
    try:
        return resolve_lock(wanted, catalogue, before.packages)
    except ResolveError as error:
        resolve_lock(wanted, catalogue)  # This raises if the list itself is wrong.
        raise ResolveError(
            f"with the locked versions, {error.message}",
            "first update the packages that are too old, with the option --only of the bump"
            " command, or lock the newest versions of all",
            command="./strake lock",
        ) from error


def open_catalogue(
    root: Path,
    store: Path,
    note: StatusCallback = lambda _: None,
    progress: fetch.ProgressCallback | None = None,
    *,
    package_list: Path | None = None,
    env: Mapping[str, str] = os.environ,
    now: datetime | None = None,
    architecture: str = NATIVE,
    allow_expired: bool = False,
) -> Catalogue:
    """Fetch and verify the mirror's current indices for a package list. Raises like `lock`.

    `allow_expired` accepts release files that have expired, as those of an old copy of the archive
    have. Use it only to look up versions that are locked already, never to choose new versions.
    """
    source = package_list or package_list_path(root)
    wanted = package_lists.load(source)
    choice = mirrors.choose_debian(store, env)
    note("getting apt and gpgv")
    programs = _programs(_load_if_valid(lock_path(root)), store, progress, env)
    transport = Transport(settings.network(store, env))
    moment = now or datetime.now(UTC)
    mirror = index_mirror(choice, transport, wanted.suites[0])

    def indices(name: str) -> tuple[archive.SuiteIndex, ...]:
        return tuple(
            archive.fetch_suite(
                suite,
                mirror,
                transport,
                store,
                key_paths(source),
                moment,
                architecture=name,
                gpgv=programs["gpgv"],
                note=note,
                allow_expired=allow_expired,
                snapshot=wanted.snapshot,
            )
            for suite in wanted.suites
        )

    downloads = mirrors.choose_with_debian(store, env)
    return Catalogue(
        indices(architecture),
        mirror,
        downloads,
        transport,
        store,
        programs["apt-get"],
        note,
        progress,
        indices,
        programs["gpgv"],
    )


def index_mirror(
    choice: mirrors.MirrorSelection, transport: Transport, suite: package_lists.Suite
) -> source_order.DebianMirror:
    """Return the first of the selected mirrors that has a suite. Raises MirrorError."""
    # `choice.store` is None if Debian's public mirrors must not be used. There is then no fallback,
    # so the configured mirror is taken without a probe.
    if choice.debian and choice.store is None:
        return choice.debian
    errors = []
    for mirror in fetch.Sources(choice, transport).in_order():
        if isinstance(mirror, source_order.DebianMirror):
            try:
                with transport.open(archive.release_url(suite, mirror)):
                    return mirror
            except MirrorError as error:
                errors.append(error)
    raise errors[0] if errors else mirrors.NO_MIRROR


def resolve_lock(
    wanted: package_lists.PackageList, catalogue: Catalogue, held: Iterable[LockedPackage] = ()
) -> Lock:
    """Resolve a package list. The `held` packages keep their versions, if they are still needed.

    Raises:
        ResolveError: the requested packages cannot be installed.
        PackageError: a held package is neither in an index nor available.
    """
    controls = catalogue.controls(held)
    indices = hold.indices_holding(catalogue.indices, controls) if controls else catalogue.indices
    # apt runs a script from this directory, which a /tmp with `noexec` would forbid.
    with tempfile.TemporaryDirectory(prefix=".apt-", dir=catalogue.store) as name:
        packages = resolve.resolve(
            wanted, indices, Path(name), apt_get=catalogue.apt_get, note=catalogue.note
        )
    # A held package keeps its old entry in the lock. Only the sets that it belongs to may change.
    entries = {package.name: package for package in controls}
    return Lock(
        epoch=max(index.locked.date for index in indices),
        suites=tuple(index.locked for index in indices),
        packages=tuple(
            replace(entries.get(package.name, package), sets=package.sets) for package in packages
        ),
        wanted={item.name: item.digest for item in wanted.sets},
    )


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of `check`: packages that no mirror has, and sets edited since locking."""

    total: int
    missing: tuple[LockedPackage, ...]
    stale: tuple[str, ...]
    origin: str

    @property
    def exit_code(self) -> int:
        """1 if any package is missing or any set is stale, otherwise 0."""
        return 1 if self.missing or self.stale else 0

    def lines(self) -> list[str]:
        """Return one line for each problem."""
        missing = [f"missing from the mirror: {item.name} {item.version}" for item in self.missing]
        edited = [f"set {name} was edited after it was locked" for name in self.stale]
        return missing + edited


def check(
    root: Path,
    store: Path,
    progress: fetch.ProgressCallback | None = None,
    *,
    names: Collection[str] = (),
    env: Mapping[str, str] = os.environ,
) -> CheckResult:
    """Check, without downloading, that the locks are current and their packages are available.

    Args:
        names: the locks to check. See `package_list_paths`.

    Raises:
        MirrorError: no mirror is configured or reachable.
        LockError: a lock file or package list is malformed.
    """
    files = package_list_paths(root, names)
    stale = _edited_sets(files)
    choice = mirrors.choose_preferred(store, env)
    if not any(isinstance(mirror, source_order.ContentMirror) for mirror in choice.mirrors):
        # Debian's mirrors soon drop the packages of a snapshot, and locking again would not help.
        files = tuple(path for path in files if not is_snapshot(path))
    packages = [package for part in _packages_by_lock(files) for package in part]
    transport = Transport(settings.network(store, env))
    gone = fetch.not_on_mirrors(packages, choice, transport, progress)
    return CheckResult(len(packages), gone, tuple(stale), choice.origin)


def _edited_sets(package_list_files: Iterable[Path]) -> list[str]:
    """Return the names of the sets that were edited after they were locked."""
    stale: list[str] = []
    for wanted in package_list_files:
        for arch in architectures_of(wanted):
            locked = locks.load(lock_file_of(wanted, arch))
            edited = package_lists.load(wanted, arch).stale(locked.wanted)
            stale += (name if arch == NATIVE else f"{name} ({arch})" for name in edited)
    return stale


def sync(
    root: Path,
    store: Path,
    directory: Path,
    progress: fetch.ProgressCallback | None = None,
    *,
    env: Mapping[str, str] = os.environ,
) -> syncing.SyncResult:
    """Copy the packages of all locks into a content-addressed mirror directory.

    Raises:
        LockError: a lock file is missing or malformed.
        MirrorError, PackageError, StoreError: see `tools.debian.sync.sync`.
    """
    target = directory.absolute()
    done = [
        syncing.sync(part, target, store, progress, env=env)
        for part in _packages_by_lock(package_list_paths(root))
    ]
    return functools.reduce(operator.add, done)


def _packages_by_lock(files: Iterable[Path]) -> list[list[LockedPackage]]:
    """Return the packages of each lock, omitting files that an earlier lock already has.

    The lists stay separate because package names are unique only within one lock.
    """
    seen: set[str] = set()
    parts = []
    paths = (lock_file_of(wanted, arch) for wanted in files for arch in architectures_of(wanted))
    for path in paths:
        packages = locks.load(path).packages
        parts.append([package for package in packages if package.sha256 not in seen])
        seen.update(package.sha256 for package in packages)
    return parts


def _load_if_valid(path: Path) -> Lock | None:
    """Load a lock file. Return None if it is missing or invalid, since `lock` rewrites it."""
    try:
        return locks.load(path)
    except LockError:
        return None


def _programs(
    current: Lock | None,
    store: Path,
    progress: fetch.ProgressCallback | None,
    env: Mapping[str, str],
) -> dict[str, tuple[str, ...]]:
    """Return the commands for apt-get and gpgv.

    The locked versions are preferred, so that all hosts resolve alike. The host's are the fallback.
    """
    reason = "the lock has no set 'resolve'"
    try:
        if current is not None and "resolve" in current.sets:
            tree = toolstree.materialise(current.subset("resolve"), store, progress, env=env)
            return {name: toolstree.program(tree, path) for name, path in _PROGRAMS.items()}
    except DebianError as error:
        reason = error.message
    of_host: dict[str, tuple[str, ...]] = {}
    for name in _PROGRAMS:
        path = shutil.which(name)
        if path is None:
            raise ResolveError(
                f"no {name}: {reason}, and this host has none",
                "restore os/packages/packages.lock from version control, or install apt and gpgv",
            )
        of_host[name] = (path,)
    return of_host


def _write(path: Path, text: str) -> None:
    with as_store_error(path):
        path.parent.mkdir(exist_ok=True)
        files.write(path, text.encode())
