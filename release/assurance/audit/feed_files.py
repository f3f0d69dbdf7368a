"""Open the files of a feed: one file, a directory, a zip or a tar archive, compressed or not.

The format is recognised by the content. Nothing is ever unpacked to the disk.
"""

import bz2
import gzip
import lzma
import os
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO, cast

from release.assurance.audit.json_stream import MalformedError
from services.lib.text.sizes import mebibytes

MAX_SIZE = 512 << 20
"""The most bytes of a feed's file or download."""
MAX_UNPACKED = 2 << 30
MAX_FILES = 500_000

_CODECS: dict[bytes, Callable[[IO[bytes]], object]] = {
    b"\x1f\x8b": gzip.open,
    b"\xfd7zXZ\0": lzma.open,
    b"BZh": bz2.open,
}
_ZSTD = b"\x28\xb5\x2f\xfd"
_ZIP_MAGIC = b"PK"
_TAR_MAGIC_FIELD = slice(257, 262)
_MAX_TAR_READ = 16 << 20
_EARLIEST = 946684800
"""Reproducible archives give their files an arbitrary time before the year 2000."""


@dataclass(frozen=True, slots=True)
class Member:
    """A file of a feed. `name` is empty if it is the only one. `date` is a Unix time, or 0."""

    name: str
    read: Callable[[int], bytes]
    date: float = 0.0


class _Budget:
    """The bytes that a feed may still unpack to."""

    def __init__(self) -> None:
        self._left = MAX_UNPACKED

    def take(self, count: int) -> None:
        self._left -= count
        if self._left < 0:
            raise MalformedError(f"it unpacks to more than {MAX_UNPACKED >> 30} GiB")

    def reader(self, stream: IO[bytes]) -> Callable[[int], bytes]:
        def read(size: int) -> bytes:
            with _damage():
                data = stream.read(size)
            self.take(len(data))
            return data

        return read


class _ShortReads:
    """Keeps `tarfile` from reading an extended header of any declared length into memory."""

    def __init__(self, stream: IO[bytes]) -> None:
        self.seek = stream.seek
        self.tell = stream.tell
        self._stream = stream

    def read(self, size: int) -> bytes:
        if not 0 <= size <= _MAX_TAR_READ:
            raise MalformedError("a header of the tar archive is too large")
        return self._stream.read(size)


def members(path: Path, wanted: Callable[[str], bool]) -> Iterator[Member]:
    """Yield the files of a feed. Of a directory or an archive, only those with a `wanted` name.

    Raises:
        MalformedError: it is damaged or too large.
        OSError: it cannot be read.
    """
    budget = _Budget()
    if path.is_dir():
        for name in listing(path, wanted):
            with (path / name).open("rb") as file, _decompressed(file) as stream:
                yield Member(name, budget.reader(stream))
        return
    if path.stat().st_size > MAX_SIZE:
        raise MalformedError(f"it is larger than {mebibytes(MAX_SIZE)}")
    with path.open("rb") as file, _decompressed(file) as stream, _damage():
        start = stream.read(tarfile.BLOCKSIZE)
        stream.seek(0)
        is_compressed = stream is not file
        if start.startswith(_ZIP_MAGIC) and not is_compressed:
            yield from _zip_members(stream, wanted, budget)
        elif start[_TAR_MAGIC_FIELD] == b"ustar":
            yield from _tar_members(stream, wanted, budget)
        else:
            yield Member("", budget.reader(stream))


def listing(directory: Path, wanted: Callable[[str], bool]) -> list[str]:
    """Return the sorted relative paths of the wanted files. Raises OSError, MalformedError."""

    def fail(error: OSError) -> None:
        raise error

    found: list[str] = []
    for folder, children, names in os.walk(directory, onerror=fail):
        children[:] = [name for name in children if not name.startswith(".")]
        inner = Path(folder).relative_to(directory)
        paths = (str(inner / name) for name in names)
        found += (path for path in paths if wanted(path) and (directory / path).is_file())
        _check_count(len(found))
    return sorted(found)


def _zip_members(
    stream: IO[bytes], wanted: Callable[[str], bool], budget: _Budget
) -> Iterator[Member]:
    with zipfile.ZipFile(stream) as archive:
        _check_count(len(archive.infolist()))
        chosen = [info for info in archive.infolist() if wanted(info.filename)]
        # Refuse a declared size that is too large at once. `budget` counts what is really read.
        _Budget().take(sum(info.file_size for info in chosen))
        for entry in chosen:
            if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                raise MalformedError("the zip archive uses another compression than deflate")
            with archive.open(entry) as file:
                yield Member(entry.filename, budget.reader(file))


def _tar_members(
    stream: IO[bytes], wanted: Callable[[str], bool], budget: _Budget
) -> Iterator[Member]:
    with tarfile.open(fileobj=cast("IO[bytes]", _ShortReads(stream)), mode="r:") as archive:
        for count, entry in enumerate(archive, 1):
            _check_count(count)
            header_size = entry.offset_data - entry.offset
            budget.take(max(entry.size, 0) + header_size)
            if entry.isreg() and wanted(entry.name) and (file := archive.extractfile(entry)):
                date = entry.mtime if entry.mtime > _EARLIEST else 0
                # `budget` has already been charged for this file, so the reader gets a new one.
                yield Member(entry.name, _Budget().reader(file), date)
        # `tarfile` takes a damaged or missing header for the end of the archive.
        stream.seek(archive.offset)
        if stream.read(tarfile.BLOCKSIZE) != bytes(tarfile.BLOCKSIZE):
            raise MalformedError("the tar archive is damaged or cut short")
        read_rest = budget.reader(stream)
        while read_rest(1 << 20):  # The checksum of the compression is at the end.
            pass


@contextmanager
def _decompressed(file: IO[bytes]) -> Iterator[IO[bytes]]:
    start = file.read(8)
    file.seek(0)
    if start.startswith(_ZSTD):
        raise MalformedError("it is compressed with zstd, not with gzip, xz or bzip2")
    with ExitStack() as stack:
        for magic, open_codec in _CODECS.items():
            if start.startswith(magic):
                file = stack.enter_context(cast("IO[bytes]", open_codec(file)))
        yield file


@contextmanager
def _damage() -> Iterator[None]:
    """Turn the errors of the decompressors and archive readers into MalformedError."""
    try:
        yield
    except MalformedError:
        raise
    except (
        EOFError,
        OSError,
        RuntimeError,
        ValueError,
        lzma.LZMAError,
        tarfile.TarError,
        zipfile.BadZipFile,
        zlib.error,
    ) as error:
        raise MalformedError(f"it is damaged or cut short: {str(error)[:80]!a}") from None


def _check_count(count: int) -> None:
    if count > MAX_FILES:
        raise MalformedError(f"it has more than {MAX_FILES:,} files")
