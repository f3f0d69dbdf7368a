"""Download locked packages into the content-addressed store, and verify them.

Downloads run in parallel, are retried, and resume where they stopped. A file is accepted only if
its size and hash match the lock. Otherwise the next source is tried, in this order:

1. The mirrors that the user or the host has configured (`choice.mirrors`).
2. Debian's public mirrors, unless `choice.store` is None. Their URLs are read from the package
   `debootstrap`, which is kept in that store.
3. Debian's snapshot archive, unless `choice.snapshot` is empty. It is slow, but keeps the versions
   that mirrors have dropped.
"""

from __future__ import annotations

import hashlib
import os
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass, replace
from io import BufferedRandom
from itertools import chain
from pathlib import Path

from services.lib.runtime.retry import Backoff
from services.lib.text.redaction import shown_location
from tools.debian import debootstrap, mirrors, settings, snapshot, source_order
from tools.debian import store as stores
from tools.debian.errors import (
    DebianError,
    MirrorBusyError,
    MirrorError,
    MissingError,
    PackageError,
    RefusedError,
    StoreError,
)
from tools.debian.lock import LockedPackage
from tools.debian.transport import Transport

WORKERS = 4
ATTEMPTS = 3
BACKOFF_S = 0.5
"""The delay before the first retry. It doubles with each further retry."""
SNAPSHOT_ATTEMPTS = 8
SNAPSHOT_BACKOFF = Backoff(2.0, longest=120.0)
"""The pauses while the snapshot archive is busy. It may ask for longer ones, up to `longest`."""

_CHECK_WORKERS = 16
_snapshot_turn = threading.Lock()
"""The archive limits each client's requests, so a process sends it one at a time."""


@dataclass(frozen=True, slots=True)
class Progress:
    """Download progress. The counts exclude packages that were already in the store."""

    name: str
    files_done: int
    files: int
    bytes_done: int
    bytes: int
    uses_snapshot: bool = False


ProgressCallback = Callable[[Progress], None]


def ensure(
    packages: Iterable[LockedPackage],
    store: Path,
    progress: ProgressCallback | None = None,
    *,
    choice: mirrors.MirrorSelection | None = None,
    env: Mapping[str, str] = os.environ,
) -> dict[str, Path]:
    """Return the path of each package by name, downloading the packages that the store lacks.

    Files in the store are hashed on every call, and corrupt files are downloaded again. Calls to
    `progress` are serialized.

    Raises:
        MirrorError: no mirror is configured or reachable.
        PackageError: a package is not on the mirror, or does not match the lock.
        StoreError: the store cannot be written.
    """
    ordered = sorted(packages, key=lambda package: package.name)
    paths = {package.name: stores.blob_path(store, package.sha256) for package in ordered}
    with ThreadPoolExecutor(WORKERS, "verify") as pool:
        valid = list(
            pool.map(lambda package: stores.has_package(paths[package.name], package), ordered)
        )
    missing = [package for package, good in zip(ordered, valid, strict=True) if not good]
    if missing:
        chosen = choice or mirrors.choose(store, env)
        transport = Transport(settings.network(store, env))
        fetch_all(missing, paths, chosen, transport, progress)
    return paths


def fetch_all(
    missing: Sequence[LockedPackage],
    targets: Mapping[str, Path],
    choice: mirrors.MirrorSelection,
    transport: Transport,
    progress: ProgressCallback | None = None,
) -> None:
    """Download packages to `targets`, largest first. Raises the same errors as `ensure`."""
    _download_all(
        missing, lambda package: targets[package.name], choice, transport, progress, absent=None
    )


def fetch_available(
    packages: Iterable[LockedPackage],
    target: Callable[[LockedPackage], Path],
    connect: Callable[[], tuple[mirrors.MirrorSelection, Transport]],
    progress: ProgressCallback | None = None,
) -> dict[str, str]:
    """Download the files that are not at their `target` yet, as far as the mirrors have them.

    Return the reason for each file that is unavailable, by its hash. `connect` is called only if
    there is something to download. Raises MirrorError and StoreError like `ensure`.
    """
    unique = list({package.sha256: package for package in packages}.values())
    with ThreadPoolExecutor(WORKERS, "verify") as pool:
        valid = list(pool.map(lambda package: stores.has_package(target(package), package), unique))
    absent: dict[str, str] = {}
    if missing := [package for package, good in zip(unique, valid, strict=True) if not good]:
        choice, transport = connect()
        _download_all(missing, target, choice, transport, progress, absent)
    return absent


def not_on_mirrors(
    packages: Sequence[LockedPackage],
    choice: mirrors.MirrorSelection,
    transport: Transport,
    progress: ProgressCallback | None = None,
) -> tuple[LockedPackage, ...]:
    """Return the packages that no mirror has, without downloading any.

    Raises:
        MirrorError: no mirror can be asked.
    """
    sources = Sources(choice, transport)

    def absent(package: LockedPackage) -> bool:
        """Return whether no mirror has the package. Raises MirrorError if all mirrors fail."""
        errors = []
        is_answered = False
        for mirror in sources.of(package):
            try:
                # -1 means that the mirror has the file, but does not tell its size.
                if _size_at(mirrors.package_url(mirror, package), transport) in (package.size, -1):
                    return False
                is_answered = True
            except MirrorError as error:
                sources.report_failure(mirror, error)
                errors.append(error)
        if errors and not is_answered:
            raise errors[0]
        return True

    gone = []
    with ThreadPoolExecutor(_CHECK_WORKERS, "check") as pool:
        results = pool.map(absent, packages)
        for done, (package, missing) in enumerate(zip(packages, results, strict=True), 1):
            if missing:
                gone.append(package)
            if progress is not None:
                progress(Progress(package.name, done, len(packages), bytes_done=0, bytes=0))
    return tuple(gone)


def _size_at(url: str, transport: Transport) -> int | None:
    """Return a file's size, -1 if that is unknown, or None if the file is missing.

    A request that fails is repeated, unless the mirror has refused it.
    """
    for attempt in range(1, ATTEMPTS):
        try:
            return transport.exists(url)
        except RefusedError:
            raise
        except MirrorError:
            time.sleep(Backoff(BACKOFF_S).delay(attempt))
    return transport.exists(url)


class Sources:
    """The sources of a batch of downloads. Its threads share what they have learned about them."""

    def __init__(self, choice: mirrors.MirrorSelection, transport: Transport) -> None:
        self.snapshot = choice.snapshot
        self._choice = choice
        self._transport = transport
        self._public: list[source_order.DebianMirror] | None = None
        self._down: set[mirrors.Mirror] = set()
        # This lock is taken once and never released, so that only one thread prints the note.
        self._told = threading.Lock()
        self._mutex = threading.Lock()

    def of(self, package: LockedPackage) -> Iterator[mirrors.Mirror]:
        """Yield the sources of a package.

        A package that is not Debian's, but a brand's own, is never looked for on a Debian mirror.
        It comes from the content-addressed mirrors, and then from the brand's apt archive. That
        archive is left out if the user works offline with a content-addressed mirror.
        """
        if package.is_debian:
            yield from self.in_order()
            return
        by_hash = [
            mirror
            for mirror in self._choice.mirrors
            if isinstance(mirror, source_order.ContentMirror)
        ]
        yield from by_hash
        if package.url and not (by_hash and self._choice.is_offline):
            yield mirrors.OwnArchive()

    def in_order(self) -> Iterator[mirrors.Mirror]:
        """Yield the mirrors. Those that have been down come last."""
        postponed = []
        for mirror in chain(self._choice.mirrors, self._public_mirrors()):
            if mirror in self._down:
                postponed.append(mirror)
            else:
                yield mirror
        yield from postponed

    def report_failure(self, mirror: mirrors.Mirror, error: DebianError) -> None:
        """Take note of a failed request, so that a mirror that is down is tried last from now on.

        If one of the user's own mirrors has failed, and Debian's public mirrors may be tried next,
        the user is told so, once.
        """
        if not isinstance(error, MirrorError):  # The mirror works, but lacks the right file.
            return
        if not isinstance(error, RefusedError):  # A mirror that refuses one file may have others.
            self._down.add(mirror)
        has_public_mirrors = self._choice.store is not None
        is_configured = mirror in self._choice.mirrors
        if has_public_mirrors and is_configured and self._told.acquire(blocking=False):
            print(f"note: trying other sources, because {error.message}", file=sys.stderr)

    def _public_mirrors(self) -> Iterator[source_order.DebianMirror]:
        """Yield Debian's public mirrors. Their URLs are looked up only if they are needed."""
        with self._mutex:
            if self._public is None:
                self._public = self._look_up_public_mirrors()
        yield from (mirror for mirror in self._public if mirror not in self._choice.mirrors)

    def _look_up_public_mirrors(self) -> list[source_order.DebianMirror]:
        """Return the mirrors that the package `debootstrap` names, or none if it is unavailable."""
        if self._choice.store is None:
            return []
        package = debootstrap.package()
        deb = stores.blob_path(self._choice.store, package.sha256)
        if not stores.has_package(deb, package):
            try:
                # Without a store, this download does not itself ask for the public mirrors.
                known = replace(self._choice, store=None)
                fetch_all([package], {package.name: deb}, known, self._transport)
            except (MirrorError, PackageError):
                return []  # The download that needed them reports what went wrong.
        return debootstrap.mirrors(deb)


def _download_all(
    missing: Sequence[LockedPackage],
    target: Callable[[LockedPackage], Path],
    choice: mirrors.MirrorSelection,
    transport: Transport,
    progress: ProgressCallback | None,
    absent: dict[str, str] | None,
) -> None:
    """Download in parallel.

    If `absent` is None, the first failure is raised. Otherwise, a file that is missing or does not
    match the lock is no failure: the reason is added to `absent`, under the file's hash.
    """
    counter = _ProgressCounter(missing, progress)
    stop = threading.Event()
    sources = Sources(choice, transport)
    ordered = sorted(missing, key=lambda package: (-package.size, package.name))
    with ThreadPoolExecutor(WORKERS, "fetch") as pool:
        jobs = {}
        for package in ordered:
            download = _Download(package, target(package), transport, counter, stop)
            jobs[pool.submit(download.run, sources)] = package
        try:
            for job in as_completed(jobs):
                error = job.exception()
                if absent is not None and isinstance(error, PackageError):
                    wrong = "the mirror has another file under this name"
                    gone = isinstance(error, _PackageGone)
                    absent[jobs[job].sha256] = "the mirror does not have it" if gone else wrong
                else:
                    job.result()
        except BaseException:
            stop.set()
            pool.shutdown(cancel_futures=True)
            raise


class _PackageGone(PackageError):
    """The mirror does not have the package."""


def _package_error(message: str, kind: type[PackageError] = PackageError) -> PackageError:
    return kind(
        message,
        "set STRAKE_MIRROR to .packages in a release repository, or lock the versions that the"
        " mirror has now",
        command="./strake lock",
    )


class DownloadCancelled(MirrorError):
    """A download was cancelled because another failed or the user pressed Ctrl-C."""


class _ProgressCounter:
    """Thread-safe counters of downloaded files and bytes, which drive the progress callback."""

    def __init__(self, packages: Sequence[LockedPackage], report: ProgressCallback | None) -> None:
        self._report = report
        self._mutex = threading.Lock()
        self._files = len(packages)
        self._bytes = sum(package.size for package in packages)
        self._files_done = self._bytes_done = 0
        self.uses_snapshot = False

    def add(self, name: str, count: int, files: int = 0) -> None:
        with self._mutex:
            self._bytes_done += count
            self._files_done += files
            if self._report is not None:
                self._report(
                    Progress(
                        name,
                        self._files_done,
                        self._files,
                        self._bytes_done,
                        self._bytes,
                        self.uses_snapshot,
                    )
                )


class _Download:
    """The download of one package."""

    def __init__(
        self,
        package: LockedPackage,
        target: Path,
        transport: Transport,
        counter: _ProgressCounter,
        stop: threading.Event,
    ) -> None:
        self._package = package
        self._target = target
        self._transport = transport
        self._counter = counter
        self._stop = stop
        self._counted = 0

    def run(self, sources: Sources) -> None:
        """Download the package, unless another process has just done so."""
        with stores.partial(self._target, self._package.sha256) as file:
            if stores.has_package(self._target, self._package):
                stores.discard(file)
            else:
                self._download(sources, file)
        self._count(self._package.size, files=1)

    def _download(self, sources: Sources, file: BufferedRandom) -> None:
        """Try each mirror, and then the snapshot archive.

        If none delivers the file, the first mirror's error is normally raised, because that is the
        mirror which the user can repair. But if that mirror merely lacks the file, and the snapshot
        archive fails, the archive's error is raised.
        """
        errors = []
        for mirror in sources.of(self._package):
            error = self._try_url(mirrors.package_url(mirror, self._package), file)
            if error is None:
                return
            sources.report_failure(mirror, error)
            errors.append(error)
        if sources.snapshot and self._package.is_debian:
            try:
                with _snapshot_turn:
                    if self._from_snapshot(sources.snapshot, file):
                        return
            except MirrorError:
                if not errors or isinstance(errors[0], _PackageGone):
                    raise
            message = f"{self._label}: the snapshot archive does not have it"
            errors.append(_package_error(message, _PackageGone))
        raise errors[0] if errors else mirrors.NO_MIRROR

    def _from_snapshot(self, base: str, file: BufferedRandom) -> bool:
        """Download from the archive, and wait while it is busy. Return whether it has the file."""
        self._pause(0)  # This raises if the downloads were cancelled while this one was queued.
        # Users are warned that the archive is slow, except for the one small file of debootstrap.
        if self._package != debootstrap.package():
            snapshot.announce()
            self._counter.uses_snapshot = True
        self._count(self._counted)  # This adds no bytes, but reports `uses_snapshot` at once.
        failures = 0
        while True:
            try:
                return self._try_snapshot(base, file)
            except MissingError:
                return False
            except MirrorError as error:
                failures += 1
                attempts = ATTEMPTS
                pause = SNAPSHOT_BACKOFF.delay(failures)
                if isinstance(error, MirrorBusyError):
                    attempts = SNAPSHOT_ATTEMPTS
                    pause = max(pause, error.retry_after_s)
                if failures >= attempts or pause > SNAPSHOT_BACKOFF.longest:
                    raise MirrorError(
                        f"{self._label}: no mirror has it, and the snapshot archive failed:"
                        f" {error.message}",
                        f"try again later, or {snapshot.FASTER_HINT}",
                    ) from error
                self._pause(pause)

    def _try_snapshot(self, base: str, file: BufferedRandom) -> bool:
        """Try the files that the archive lists for the package. Return whether one was stored.

        The result is False if it lists none. Raises MirrorError if none of them matches the lock.
        """
        listing_url = snapshot.listing_url(base, self._package)
        listing = self._transport.read(listing_url, source_order.LISTING_LIMIT)
        mismatch = None
        for url in snapshot.file_urls(base, self._package, listing):
            self._receive(url, file)
            mismatch = self._verify(file)
            if mismatch is None:
                stores.publish(file, self._target)
                return True
            if self._size(file) < self._package.size:
                break  # The next attempt resumes it.
            self._truncate(file)
        if mismatch:
            raise MirrorError(mismatch)
        return False

    def _pause(self, seconds: float) -> None:
        if self._stop.wait(seconds):
            raise DownloadCancelled("stopped")

    def _try_url(self, url: str, file: BufferedRandom) -> MirrorError | PackageError | None:
        """Download from one URL, with retries. Return None on success, and otherwise the error."""
        error: MirrorError | PackageError | None = None
        for attempt in range(ATTEMPTS):
            self._pause(Backoff(BACKOFF_S).delay(attempt) if attempt else 0)
            try:
                self._receive(url, file)
                mismatch = self._verify(file)
            except MissingError:
                return _package_error(
                    f"{self._label}: the mirror no longer has it, expected sha256"
                    f" {self._package.sha256}, found nothing at {shown_location(url)}",
                    _PackageGone,
                )
            except RefusedError as refusal:
                return RefusedError(f"{self._label}: {refusal.message}", refusal.advice)
            except MirrorError as failure:
                error = MirrorError(
                    f"{self._label}: {failure.message}", failure.advice, command=failure.command
                )
                continue
            if mismatch is None:
                stores.publish(file, self._target)
                return None
            error = _package_error(f"{self._label}: {mismatch} at {shown_location(url)}")
            # Keep a short file: the connection may have dropped, and the retry resumes it.
            if self._size(file) >= self._package.size:
                self._truncate(file)
        self._truncate(file)
        return error

    def _receive(self, url: str, file: BufferedRandom) -> None:
        """Download the part of the package that `file` does not have yet."""
        size = self._package.size
        received = self._size(file)
        if received > size:
            self._truncate(file)
            received = 0
        if received == size:
            return
        with self._transport.open(url, received) as body:
            # The server cannot resume, and sends the file from its start.
            if body.offset != received:
                self._truncate(file)
                received = 0
            for chunk in body.chunks():
                if self._stop.is_set():
                    raise DownloadCancelled("stopped")
                received += len(chunk)
                self._write(file, chunk)
                self._count(min(received, size))
                if received > size:
                    return

    def _write(self, file: BufferedRandom, chunk: bytes) -> None:
        try:
            with stores.as_store_error(self._target):
                file.write(chunk)
        except StoreError:
            stores.discard(file)
            raise

    def _size(self, file: BufferedRandom) -> int:
        with stores.as_store_error(self._target):
            return file.seek(0, os.SEEK_END)

    def _truncate(self, file: BufferedRandom) -> None:
        with stores.as_store_error(self._target):
            file.truncate(0)

    def _verify(self, file: BufferedRandom) -> str | None:
        """Return None if the file matches the lock, otherwise a description of the mismatch."""
        with stores.as_store_error(self._target):
            file.flush()
            file.seek(0)
            sha256 = hashlib.file_digest(file, "sha256").hexdigest()
            size = file.tell()
        package = self._package
        if (sha256, size) == (package.sha256, package.size):
            return None
        if size != package.size:
            return (
                f"expected {package.size} bytes with sha256 {package.sha256},"
                f" found {'more than ' if size > package.size else ''}{size} with {sha256}"
            )
        return f"expected sha256 {package.sha256}, found {sha256}"

    def _count(self, upto: int, files: int = 0) -> None:
        """Report that this download has `upto` bytes in all. `files` is 1 when it is complete."""
        self._counter.add(self._package.name, upto - self._counted, files)
        self._counted = upto

    @property
    def _label(self) -> str:
        return f"package {self._package.name} {self._package.version}"
