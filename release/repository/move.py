"""Copy a whole repository into a bucket, or out of one. The source is not changed.

TUF's timestamp file is written last, so clients see a whole repository or none. A run that is
repeated skips what has arrived, and carries over what the source has published since.

A move must never undo a publication. So it overwrites a destination's timestamp only if that is one
which a move has copied. Each move adds the digest of the timestamp that it copies to the
destination's file `.moved`. These digests are the *marks*.

For example, a move from a directory to a bucket copies timestamp 7, and marks it in the bucket:

- If the directory then publishes timestamp 8, a second move is allowed: the bucket still has 7.
- If the bucket publishes timestamp 8, a second move is refused: that timestamp has no mark.
  A move back is allowed, though: the directory still has 7, whose mark is in the bucket.
"""

import hashlib
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from dataclasses import dataclass, replace
from pathlib import Path

from release.repository import settings
from release.repository.bucket import BucketPath, contents
from release.repository.bucket.client import PART_SIZE, TRANSFERS, in_parallel
from release.repository.bucket.contents import Progress
from release.repository.bucket.headers import digest_in
from release.repository.bucket_transaction import CREATING, timestamp_version
from release.repository.errors import ConflictError, DamagedError, RefusedError, RepositoryError
from release.repository.garbage import is_ahead, live_files
from release.repository.last_seen import require_current
from release.repository.repository import Repository
from release.repository.state import State, is_root
from release.repository.store import MOVED_HERE, MOVED_TO, Store
from release.repository.transaction import TIMESTAMP
from services.lib.files import link

# The only names with a leading dot that are copied.
_HIDDEN_FOLDERS = (".packages", ".well-known")
_TIMESTAMP = f"metadata/{TIMESTAMP}"


@dataclass(frozen=True, slots=True)
class Moved:
    """The files that are now in the destination, and their size in bytes."""

    files: int
    size: int


def move(
    repository: Repository,
    destination: Path,
    on_total: Callable[[int], None] = lambda _: None,
    progress: Progress = lambda _: None,
) -> Moved:
    """Copy the repository, with its archived packages, sources, statements and pages.

    Raises:
        RefusedError: the destination has other files, or someone has published there.
        DamagedError: the source lacks a signed file, or one differs from its digest.
        ConflictError: someone published in either place meanwhile.
    """
    source = repository.store
    target = Store(destination)
    # If one path contains the other, the outer one sorts first.
    outer, inner = sorted(f"{path.resolve()}/" for path in (source.directory, destination))
    if inner.startswith(outer):
        raise RefusedError(f"{destination} and {source.directory} overlap", "choose another path")
    # A directory stays locked against publishers. A bucket needs only the right to read.
    with nullcontext() if source.is_bucket else source.transaction():
        timestamp = source.read(TIMESTAMP)
        state = repository.state()
        if timestamp is None or state is None:
            raise RepositoryError(f"no repository in {source.directory}")
        require_current(source, state, repository.publisher.seen_states())
        files = files_to_copy(source, state)
        on_total(sum(files.values()))
        if isinstance(destination, BucketPath):
            before = destination.bucket.get((destination / _TIMESTAMP).key)
            _claim(source, target, before.data if before else None, timestamp)
            _upload(source, destination, files, timestamp, progress)
            # Write the timestamp only if nobody has changed it since we read it.
            expected = before.revision if before else None
            if not destination.bucket.swap((destination / _TIMESTAMP).key, timestamp, expected):
                raise _published_there(destination)
        else:
            _refuse_foreign(target)
            with target.transaction():
                _claim(source, target, target.read(TIMESTAMP), timestamp)
                _download(source, target, files, progress)
                _require_unchanged(source, timestamp)
                target.replace(destination / _TIMESTAMP, timestamp)
    if target.moved_to():  # It has moved back.
        (destination / MOVED_TO).unlink()
    return Moved(len(files) + 1, sum(files.values()) + len(timestamp))


def retire(source: Store, destination: Path) -> None:
    """Make publishers refuse the source of a finished move. Raises OSError and BucketError."""
    source.replace(source.directory / MOVED_TO, f"{destination.resolve()}\n".encode())


def restore(repository: Repository, copy: Path) -> list[str]:
    """Take the signed targets that a repository has lost from a copy of it. Return their paths.

    Raises:
        DigestError: a file of the copy is not the signed one. It was not taken.
    """
    store = repository.store
    restored = []
    with store.transaction():
        state = repository.state()
        present = store.sizes(store.targets)
        lost = sorted(set(live_files(state)) - present.keys()) if state else []
        for name in lost:
            origin = copy / name
            path = store.directory / name
            sha256 = digest_in(path.name)
            if not (name.startswith("targets/") and sha256 and origin.is_file()):
                continue
            if isinstance(path, BucketPath):
                contents.transfer(origin, path, sha256, origin.stat().st_size)
            else:
                store.make_directory(path.parent)
                contents.download(origin, path, sha256)
                store.set_permissions(path)
            restored.append(name)
    return restored


def files_to_copy(source: Store, state: State, dispensable: Iterable[str] = ()) -> dict[str, int]:
    """Return the size of each file to copy, by its path in the repository.

    This leaves out the timestamp, which the caller writes last, dot files such as locks, and
    metadata that a failed publisher wrote but never published.

    Raises:
        DamagedError: the source lacks a file that clients can reach, and that is not among the
            `dispensable` ones.
    """

    def is_wanted(name: str) -> bool:
        first, *others = name.split("/")
        hidden = first.startswith(".") and first not in _HIDDEN_FOLDERS
        if hidden or first == "lost+found" or any(part.startswith(".") for part in others):
            return False
        return name != _TIMESTAMP and not is_ahead(state, name)

    found = {name: size for name, size in source.all_sizes().items() if is_wanted(name)}
    if missing := sorted(set(live_files(state)) - found.keys() - {_TIMESTAMP, *dispensable}):
        raise DamagedError(
            f"{source.directory / missing[0]} is missing", "restore it", command="./strake verify"
        )
    return found


def _refuse_foreign(target: Store) -> None:
    if other := target.foreign_entry():
        message = f"{target.directory} is not empty: it contains {other}"
        raise RefusedError(message, "choose a new path")


def _claim(source: Store, target: Store, before: bytes | None, timestamp: bytes) -> None:
    """Check that a move may write into `target`, add its mark, and copy the retention setting.

    `before` is the destination's timestamp file, if it has one, and `timestamp` is the source's.
    The source's marks are accepted too, which is what lets a repository move back.

    Raises:
        RefusedError: the destination has other files, or someone has published there.
    """
    marks = [*_marks(target), _digest(timestamp)]
    if before is None:
        if (target.metadata / CREATING).is_file():
            raise _published_there(target.directory)  # A first publication has begun there.
        _refuse_foreign(target)
    elif _digest(before) not in (*marks, *_marks(source)):
        raise _published_there(target.directory)  # No move has written that timestamp.
    elif before != timestamp and timestamp_version(before) >= timestamp_version(timestamp):
        raise _published_there(target.directory)  # The destination is not behind the source.
    target.probe()
    target.replace(target.directory / MOVED_HERE, b"\n".join(dict.fromkeys(marks)))
    keep = settings.load(source).keep_releases
    if target.moved_to():
        # The repository once left this place (see `retire`), so this is a move back. The retention
        # that was stored here is out of date.
        settings.change(target, lambda old: replace(old, keep_releases=keep))
    elif before is None and keep:
        # A new destination keeps a retention that someone has already configured there.
        settings.change(target, lambda old: replace(old, keep_releases=old.keep_releases or keep))


def _marks(store: Store) -> list[bytes]:
    path = store.directory / MOVED_HERE
    return path.read_bytes().split() if path.is_file() else []


def _require_unchanged(source: Store, timestamp: bytes) -> None:
    if source.read(TIMESTAMP) != timestamp:
        raise ConflictError(f"{source.directory} has changed", "run the command again")


def _upload(
    source: Store,
    destination: BucketPath,
    files: dict[str, int],
    timestamp: bytes,
    progress: Progress,
) -> None:
    """Upload all files but the timestamp to a bucket.

    The order matters if the upload is interrupted:

    1. The metadata other than roots. Publishers refuse a bucket that has snapshots but no
       timestamp, so from now on nobody can publish into the unfinished copy.
    2. All files that are not metadata.
    3. The roots, oldest first. A published root cannot be taken back, so they wait until all other
       files have arrived, and the source is known to be unchanged.
    """
    metadata = {name for name in files if name.startswith("metadata/")}
    roots = {name for name in metadata if is_root(name.removeprefix("metadata/"))}
    in_parallel(lambda name: _create(source, destination, name, progress), metadata - roots)
    others = {name: size for name, size in files.items() if name not in metadata}
    _copy_all(source, destination, others, progress)
    listed = Store(destination).sizes(destination)
    if missing := sorted(files.keys() - roots - listed.keys()):
        raise DamagedError(f"{destination / missing[0]} has not arrived", "run the command again")
    _require_unchanged(source, timestamp)
    # Sorting by length first puts 9.root.json before 10.root.json.
    for name in sorted(roots, key=lambda name: (len(name), name)):
        _create(source, destination, name, progress)


def _download(source: Store, target: Store, files: dict[str, int], progress: Progress) -> None:
    """Write the files into a directory, the metadata first, and skip those that have arrived.

    Files that have the same digest in their names are downloaded once, and then hard-linked.
    """
    path_by_digest: dict[str, Path] = {}
    for name in sorted(files, key=lambda name: (not name.startswith("metadata/"), name)):
        origin = source.directory / name
        path = target.directory / name
        sha256 = digest_in(path.name)
        if not (path.is_file() and _is_copy(path, origin, sha256)):
            target.make_directory(path.parent)
            same_content = path_by_digest.get(sha256) if sha256 else None
            if same_content is None or not link(same_content, path):
                contents.download(origin, path, sha256)
                target.set_permissions(path)
        if sha256:
            path_by_digest[sha256] = path
        progress(files[name])


def _is_copy(path: Path, origin: Path, sha256: str | None) -> bool:
    """Return whether `path` has the content of `origin`. `sha256` is from its name, or None."""
    own = contents.sha256_of(path)
    return own == sha256 if sha256 else contents.is_intact(origin, own, path.stat().st_size)


def _create(source: Store, destination: BucketPath, name: str, progress: Progress) -> None:
    """Upload a metadata file. Raises RefusedError if the bucket has other content under that name.

    `swap` with None writes only if the file is absent. It also succeeds if the file is identical.
    """
    data = (source.directory / name).read_bytes()
    key = (destination / name).key
    if not destination.bucket.swap(key, data, None):
        raise _published_there(destination)
    if not destination.bucket.has(key, _digest(data).decode()):
        destination.bucket.put(key, data)  # Another program has uploaded it without our headers.
    progress(len(data))


def _copy_all(
    source: Store, destination: BucketPath, files: dict[str, int], progress: Progress
) -> None:
    """Copy files to a bucket, and upload large content only once.

    A release that is in two channels has each image under two names, which in a directory are hard
    links. The first name is uploaded, and the server copies that object to the second.
    """
    uploaded: dict[tuple[str, str], BucketPath] = {}

    def copy(name: str) -> None:
        path = source.directory / name
        target = destination / name
        size = files[name]
        sha256 = digest_in(path.name) or contents.sha256_of(path)
        folder = name.partition("/")[0]
        origin = path
        # A copy on the server keeps the original's HTTP headers, which depend on the file's name.
        # So an object is copied only within one of these two folders.
        if size > PART_SIZE and folder in ("targets", "sources"):
            known = uploaded.get((folder, sha256))
            if known is not None:
                origin = known
        contents.transfer(origin, target, sha256, size, progress)
        uploaded[folder, sha256] = target

    # One name of each digest goes first, so that the others can be copied from it.
    unique = {digest_in(name.rpartition("/")[2]): name for name in files}
    unique.pop(None, None)  # None stands for all the names without a digest.
    for names in (set(unique.values()), files.keys() - unique.values()):
        in_parallel(copy, sorted(name for name in names if files[name] <= PART_SIZE))
        in_parallel(copy, sorted(name for name in names if files[name] > PART_SIZE), TRANSFERS)


def _published_there(destination: Path) -> RefusedError:
    return RefusedError(
        f"someone has published in {destination}, which a move would undo",
        "if the move is complete, publish only there from now on; otherwise choose a new path",
    )


def _digest(data: bytes) -> bytes:
    return hashlib.sha256(data).hexdigest().encode()
