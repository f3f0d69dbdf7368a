"""Stream, hash, upload and download files, which are in a directory or in a bucket."""

import atexit
import functools
import hashlib
import os
import shutil
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from release.repository.bucket.client import MAX_COPY_SIZE
from release.repository.bucket.errors import BucketError
from release.repository.bucket.headers import digest_in
from release.repository.bucket.path import BucketPath
from services.lib import files
from services.lib.runtime import locks
from services.lib.trust.fetch import open_file
from tools.workspace import cache_dir

_CHUNK = 1 << 20
_downloading = threading.Lock()
_uploaded: dict[str, Path] = {}
"""The local files that were uploaded, by SHA-256. `local_file` need not download these."""

Progress = Callable[[int], None]
"""Receives the number of additional bytes read."""


class DigestError(BucketError):
    """A file does not have the digest that it should have."""


def chunks(path: Path, start: int = 0, length: int | None = None) -> Iterator[bytes]:
    """Yield the content of a file, or a range of it. Raises OSError and BucketError."""
    if isinstance(path, BucketPath):
        yield from path.bucket.chunks(path.key, start, length)
        return
    with open_file(path) as file:
        left = os.fstat(file.fileno()).st_size - start if length is None else length
        file.seek(start)
        while left > 0 and (chunk := file.read(min(left, _CHUNK))):
            left -= len(chunk)
            yield chunk


def sha256_of(path: Path, progress: Progress = lambda _: None) -> str:
    """Read a whole file and return its SHA-256. Raises OSError and BucketError."""
    digest = hashlib.sha256()
    for chunk in chunks(path):
        digest.update(chunk)
        progress(len(chunk))
    return digest.hexdigest()


def is_intact(path: Path, sha256: str, size: int, progress: Progress = lambda _: None) -> bool:
    """Return whether a file has a digest. An object is read only if another program wrote it."""
    if isinstance(path, BucketPath) and path.bucket.has(path.key, sha256, size):
        progress(size)
        return True
    return path.is_file() and sha256_of(path, progress) == sha256


def transfer(
    source: Path, target: BucketPath, sha256: str, size: int, progress: Progress = lambda _: None
) -> None:
    """Make an object a copy of a file, unless it already is one.

    Within one bucket, the server copies the object, and its headers with it.

    Raises:
        DigestError: `source` has another content. Nothing was written.
    """
    bucket = target.bucket
    if bucket.has(target.key, sha256, size):
        progress(size)
        return
    if not isinstance(source, BucketPath):
        _uploaded[sha256] = source
    elif source.bucket is bucket and size <= MAX_COPY_SIZE and bucket.has(source.key, sha256, size):
        bucket.copy(source.key, target.key)
        if bucket.has(target.key, sha256, size):  # A server may drop headers, or copy later.
            progress(size)
            return
    bucket.upload(target.key, _verified(source, sha256, progress), sha256, size)


def download(source: Path, target: Path, sha256: str | None) -> None:
    """Copy a file atomically. Raises DigestError if it does not have the digest that is given."""
    with files.atomic_writer(target) as file:
        content = _verified(source, sha256, lambda _: None) if sha256 else chunks(source)
        for chunk in content:
            file.write(chunk)


def local_file(path: Path) -> Path:
    """Return a local file with the content of `path`. A download lasts until the process exits.

    Raises:
        DigestError: the object does not have the digest with which its name starts.
        OSError: the object does not exist, or the disk is full.
    """
    if not isinstance(path, BucketPath):
        return path
    sha256 = digest_in(path.name)
    with _downloading:
        original = _uploaded.get(sha256 or "")
        if original and original.is_file() and sha256_of(original) == sha256:
            return original
        folder = _downloads(cache_dir())
        copy = folder / (sha256 or hashlib.sha256(str(path).encode()).hexdigest())
        # An object without a digest in its name may have changed since the last download.
        if not sha256 or not copy.exists():
            download(path, copy, sha256)
    return copy


def _verified(source: Path, sha256: str, progress: Progress) -> Iterator[bytes]:
    digest = hashlib.sha256()
    for chunk in chunks(source):
        digest.update(chunk)
        progress(len(chunk))
        yield chunk
    if digest.hexdigest() != sha256:
        raise DigestError(f"{source} is damaged: it does not match its digest", "restore it")


@functools.cache
def _downloads(cache: Path) -> Path:
    """Create this process's directory for downloads, and remove those of killed processes.

    It is in the cache, because the temporary directory may be in memory.
    """
    parent = cache / "bucket-downloads"
    parent.mkdir(parents=True, exist_ok=True)
    with locks.held(parent):
        for other in parent.iterdir():
            with suppress(OSError):
                if not locks.is_held(other):
                    shutil.rmtree(other)
        own = Path(tempfile.mkdtemp(dir=parent))
        locks.try_lock(os.open(own, os.O_RDONLY))  # Held until the process exits.
    atexit.register(shutil.rmtree, own, ignore_errors=True)
    return own
