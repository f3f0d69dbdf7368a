"""Reading and checksum verification of snapshot files, which are bbolt databases."""

from __future__ import annotations

import hashlib
import mmap
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from crc32c import crc32c

from services.etcd.storage.bolt import BoltReader
from services.etcd.storage.errors import CorruptError, StorageError

_SECTOR_SIZE = 512
_DIGEST_SIZE = 32
_BLOCK_SIZE = 1 << 20


@dataclass(frozen=True, slots=True)
class Status:
    """The result of `snapshot status`. `size` is in bytes."""

    hash: int
    revision: int
    keys: int
    size: int


@contextmanager
def open_snapshot(path: Path) -> Iterator[BoltReader]:
    """Open a snapshot file as a bbolt database. Raises CorruptError or StorageError."""
    try:
        file = path.open("rb")
    except OSError as error:
        raise StorageError(f"{path}: {error.strerror}") from error
    with file:
        if path.stat().st_size == 0:
            raise CorruptError(str(path), 0, "the file is empty")
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
            yield BoltReader(data, str(path))


def status(path: Path) -> Status:
    """Read a snapshot file and return its status. Raises CorruptError or StorageError."""
    with open_snapshot(path) as reader:
        return _status(reader)


def _status(reader: BoltReader) -> Status:
    """Hash each bucket's name, keys and values in order, and count the keys of all buckets.

    A leaf is the list of (key, value) pairs on one page. The bucket `key` is in revision order.
    """
    crc = revision = keys = 0
    for bucket in reader.buckets():
        crc = crc32c(bucket, crc)
        for leaf in filter(None, reader.leaves(bucket)):
            crc = crc32c(b"".join(chain.from_iterable(leaf)), crc)
            keys += len(leaf)
            if bucket == b"key":
                last_key, _ = leaf[-1]  # it starts with the main revision, in 8 bytes
                revision = int.from_bytes(last_key[:8], "big")
    return Status(crc, revision, keys, reader.size)


def check_digest(path: Path) -> bytes:
    """Verify the checksum at the end of a snapshot file, and return the whole file's SHA-256.

    Raises CorruptError.
    """
    size = path.stat().st_size
    # The database is a whole number of sectors long, and the checksum is appended to it.
    if size % _SECTOR_SIZE != _DIGEST_SIZE:
        raise CorruptError(
            str(path),
            size,
            "the file has no trailing checksum",
            "pass --skip-hash-check for a database that was copied from a data directory",
        )
    digest = hashlib.sha256()
    bytes_left = size - _DIGEST_SIZE
    with path.open("rb") as file:
        while bytes_left:
            block = file.read(min(_BLOCK_SIZE, bytes_left))
            digest.update(block)
            bytes_left -= len(block)
        expected = file.read()
    if expected != digest.digest():
        problem = f"expected sha256 {expected.hex()}, got {digest.hexdigest()}"
        raise CorruptError(
            str(path), 0, problem, "save the snapshot again, or use a different snapshot"
        )
    digest.update(expected)
    return digest.digest()
