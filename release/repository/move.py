"""Copy a whole repository into a bucket. The source is not changed.

The timestamp is written last, so clients see a whole repository or none. A run that is repeated
skips what has arrived. It also carries over what the source has published since, as long as nobody
has published in the bucket.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from dataclasses import dataclass, replace
from pathlib import Path

from release.bucket import BucketPath, contents
from release.bucket.client import PART_SIZE, TRANSFERS, Stored, in_parallel
from release.bucket.contents import Progress
from release.bucket.headers import digest_in
from release.repository import settings
from release.repository.bucket_transaction import CREATING, timestamp_version
from release.repository.errors import ConflictError, DamagedError, RefusedError, RepositoryError
from release.repository.garbage import is_ahead, live_files
from release.repository.publish import Repository
from release.repository.state import State, is_root
from release.repository.store import Store
from release.repository.transaction import TIMESTAMP

_MARK = ".moved"
"""Lists the digests of the timestamps that a move has written, or was about to write."""
_HIDDEN_FOLDERS = (".packages", ".well-known")
_TIMESTAMP = f"metadata/{TIMESTAMP}"


@dataclass(frozen=True, slots=True)
class Moved:
    """The files that are now in the bucket, and their size in bytes."""

    files: int
    size: int


def move(
    repository: Repository,
    destination: BucketPath,
    on_total: Callable[[int], None] = lambda _: None,
    progress: Progress = lambda _: None,
) -> Moved:
    """Copy the repository, with its archived packages, sources, statements and pages.

    Raises:
        RefusedError: the destination has other files, or someone has published there.
        DamagedError: the source lacks a signed file, or one differs from its digest.
        ConflictError: someone published in either place meanwhile.
    """
    source, bucket = repository.store, destination.bucket
    if source.is_bucket and (
        destination.is_relative_to(source.directory) or source.directory.is_relative_to(destination)
    ):
        raise RefusedError(f"{destination} and {source.directory} overlap", "choose another path")
    # A directory stays locked against publishers. A bucket needs only the right to read.
    with nullcontext() if source.is_bucket else source.transaction():
        timestamp, state = source.read(TIMESTAMP), repository.state()
        if timestamp is None or state is None:
            raise RepositoryError(f"no repository in {source.directory}")
        files = _files(source, state)
        before = _claim(destination, timestamp)
        on_total(sum(files.values()))
        numbered = [name for name in files if name.startswith("metadata/")]
        roots = sorted(
            (name for name in numbered if is_root(name.removeprefix("metadata/"))),
            key=lambda name: (len(name), name),
        )
        # The metadata comes first, so that publishers refuse the unfinished copy.
        in_parallel(
            lambda name: _create(source, destination, name, progress), set(numbered) - set(roots)
        )
        rest = {name: size for name, size in files.items() if not name.startswith("metadata/")}
        _copy_all(source, destination, rest, progress)
        _require(destination, live_files(state), set(files))
        if source.read(TIMESTAMP) != timestamp:
            raise ConflictError(f"{source.directory} has changed", "run the command again")
        for name in roots:
            _create(source, destination, name, progress)
        keep = settings.load(source).keep_releases
        if keep and before is None:
            settings.change(
                Store(destination),
                lambda old: replace(old, keep_releases=old.keep_releases or keep),
            )
        expected = before.revision if before else None
        if not bucket.swap((destination / _TIMESTAMP).key, timestamp, expected):
            raise _published_there(destination)
    return Moved(len(files) + 1, sum(files.values()) + len(timestamp))


def _files(source: Store, state: State) -> dict[str, int]:
    """Return the size of each file to copy, except for the timestamp."""

    def is_wanted(name: str) -> bool:
        first, *others = name.split("/")
        hidden = first.startswith(".") and first not in _HIDDEN_FOLDERS
        if hidden or first == "lost+found" or any(each.startswith(".") for each in others):
            return False
        return name != _TIMESTAMP and not is_ahead(state, name)

    found = {name: size for name, size in source.sizes(source.directory).items() if is_wanted(name)}
    if missing := sorted(set(live_files(state)) - found.keys() - {_TIMESTAMP}):
        raise DamagedError(
            f"{source.directory / missing[0]} is missing", "restore it", command="./strake verify"
        )
    return found


def _claim(destination: BucketPath, timestamp: bytes) -> Stored | None:
    """Check that the destination is free or ours, mark it, and return its timestamp."""
    bucket, mark = destination.bucket, destination / _MARK
    before, marked = bucket.get((destination / _TIMESTAMP).key), bucket.get(mark.key)
    ours = [*(marked.data.split() if marked else ()), _digest(timestamp)]
    if before and (
        _digest(before.data) not in ours
        or timestamp_version(before.data) > timestamp_version(timestamp)
    ):
        raise _published_there(destination)
    if (destination / "metadata" / CREATING).is_file() and not before:
        raise _published_there(destination)
    if not (before or marked) and (other := Store(destination).foreign_entry()):
        raise RefusedError(f"{destination} is not empty: it contains {other}", "choose a new path")
    bucket.probe((destination / "metadata").key)
    bucket.put(mark.key, b"\n".join(dict.fromkeys(ours)))
    return before


def _create(source: Store, destination: BucketPath, name: str, progress: Progress) -> None:
    data, key = (source.directory / name).read_bytes(), (destination / name).key
    if not destination.bucket.swap(key, data, None):
        raise _published_there(destination)
    if not destination.bucket.has(key, _digest(data).decode()):
        destination.bucket.put(key, data)  # Another program has uploaded it without our headers.
    progress(len(data))


def _copy_all(
    source: Store, destination: BucketPath, files: dict[str, int], progress: Progress
) -> None:
    """Upload each large content once. The server makes the copies that were hard links."""
    first: dict[tuple[str, str], BucketPath] = {}

    def copy(name: str) -> None:
        path, target, size = source.directory / name, destination / name, files[name]
        sha256 = digest_in(path.name) or contents.sha256_of(path)
        folder, origin = name.partition("/")[0], path
        if size > PART_SIZE and folder in ("targets", "sources"):  # These keep their headers.
            known = first.get((folder, sha256))
            origin = path if known is None else known
        contents.transfer(origin, target, sha256, size, progress)
        first[folder, sha256] = target

    unique = {digest_in(name.rpartition("/")[2]): name for name in files}
    unique.pop(None, None)
    for names in (set(unique.values()), files.keys() - unique.values()):
        in_parallel(copy, sorted(name for name in names if files[name] <= PART_SIZE))
        in_parallel(copy, sorted(name for name in names if files[name] > PART_SIZE), TRANSFERS)


def _require(destination: Path, live: Iterable[str], copied: set[str]) -> None:
    """Check that the bucket lists every signed file."""
    listed = Store(destination).sizes(destination).keys()
    if missing := sorted(copied.intersection(live) - listed):
        raise DamagedError(f"{destination / missing[0]} has not arrived", "run the command again")


def _published_there(destination: Path) -> RefusedError:
    return RefusedError(
        f"someone has published in {destination}, which a move would undo",
        "if the move is complete, publish only there from now on; otherwise choose a new path",
    )


def _digest(data: bytes) -> bytes:
    return hashlib.sha256(data).hexdigest().encode()
