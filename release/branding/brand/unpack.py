"""Recursively extract compressed streams and archives in memory, up to a size limit.

Libraries read gzip, bzip2, xz, zstd, zip and tar. This module parses cpio in the kernel's initramfs
format (Documentation/driver-api/early-userspace/buffer-format.rst). Anything that cannot be
extracted is recorded with the reason.
"""

import bz2
import io
import lzma
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator, Mapping
from compression import zstd  # pants: no-infer-dep
from dataclasses import dataclass
from typing import Protocol

_MAX_DEPTH = 4
_ZIP = b"PK\x03\x04"
_ZIP_ENCRYPTED = 0x1
_TAR = slice(257, 262), b"ustar"
_EROFS = slice(1024, 1028), b"\xe2\xe1\xf5\xe0"
"""`_TAR` and `_EROFS` each have the position of the format's magic number, and that number."""
_CPIO = b"070701"
_CPIO_HEADER = 110
_CPIO_FILE_SIZE = slice(54, 62)
_CPIO_NAME_LENGTH = slice(94, 102)
"""The length of a cpio header, and the positions of two of its fields, which are hexadecimal."""
_UNSUPPORTED: Mapping[bytes, str] = {
    b"\x04\x22\x4d\x18": "LZ4",
    b"\x1f\x9d": "compress",
    b"LZIP": "lzip",
    b"\x89LZO\0\r\n\x1a\n": "lzop",
    b"7z\xbc\xaf\x27\x1c": "7z",
    b"Rar!\x1a\x07": "RAR",
    b"MSCF\0\0\0\0": "cabinet",
    b"hsqs": "SquashFS",
}
"""Formats that are recognised but not extracted, by magic number."""


class _Decompressor(Protocol):
    @property
    def eof(self) -> bool: ...
    @property
    def unused_data(self) -> bytes: ...
    def decompress(self, data: bytes, limit: int, /) -> bytes: ...


_STREAMS: Mapping[bytes, tuple[str, Callable[[], _Decompressor]]] = {
    b"\x1f\x8b\x08": ("gzip", lambda: zlib.decompressobj(wbits=16 + zlib.MAX_WBITS)),
    b"BZh": ("bzip2", bz2.BZ2Decompressor),
    b"\xfd7zXZ\0": ("xz", lzma.LZMADecompressor),
    b"\x28\xb5\x2f\xfd": ("zstd", zstd.ZstdDecompressor),
}


@dataclass(frozen=True, slots=True)
class SkippedFile:
    """A file that could not be extracted completely, and the reason."""

    location: str
    reason: str

    def __str__(self) -> str:
        return f"{self.location}: {self.reason}"


@dataclass(frozen=True, slots=True)
class ExtractedFile:
    """A file extracted from the file at `location`. `name` is empty for a compressed stream."""

    location: str
    name: str
    data: bytes


class Unpacker:
    """An extractor for one file, limited to `limit` bytes in total. `skipped` lists omissions."""

    def __init__(self, limit: int) -> None:
        self.skipped: list[SkippedFile] = []
        self._remaining = limit

    def parts(
        self, location: str, data: bytes, *, complete: bool = True, depth: int = 0
    ) -> Iterator[ExtractedFile]:
        """Yield every file in `data`, recursing into nested archives and compressed streams.

        The caller scans these files for another brand's name, which is allowed in certain paths,
        such as usr/lib/strake. The raw bytes of a tar, cpio or EROFS container may have `strake`
        apart from `usr/lib/`, and the scan would report that by mistake. So these containers are
        not yielded themselves. The members of tar and cpio archives are, with their full paths.

        Set `complete` to False if `data` is only the start of a file. Truncation and reaching the
        limit are then expected, and are not recorded in `skipped`.
        """
        if depth == _MAX_DEPTH:
            if _is_container(data):
                self._skip(location, f"nested more than {_MAX_DEPTH} levels deep")
            return
        for part in self._extract_one_level(location, data, complete=complete):
            if not _has_directories(part.data):
                yield part
            inner = f"{part.location}!{part.name}" if part.name else part.location
            yield from self.parts(inner, part.data, complete=complete, depth=depth + 1)

    def _extract_one_level(
        self, location: str, data: bytes, *, complete: bool
    ) -> Iterator[ExtractedFile]:
        for magic, (kind, opener) in _STREAMS.items():
            if data.startswith(magic):
                yield from self._stream(location, data, kind, magic, opener, complete=complete)
        for magic, kind in _UNSUPPORTED.items():
            if data.startswith(magic):
                self._skip(location, f"{kind} is not supported")
        if _has_magic(data, *_EROFS):
            self._skip(location, "EROFS is not supported")
        if _has_magic(data, *_TAR):
            yield from self._tar(location, data, complete=complete)
        elif data.startswith(_CPIO):
            yield from self._cpio(location, data)
        elif _is_zip(data):
            yield from self._zip(location, data, complete=complete)

    def _stream(
        self,
        location: str,
        data: bytes,
        kind: str,
        magic: bytes,
        opener: Callable[[], _Decompressor],
        *,
        complete: bool,
    ) -> Iterator[ExtractedFile]:
        """Decompress a stream, including any streams that are concatenated to it."""
        chunks = []
        while data.startswith(magic) and self._remaining > 0:
            stream = opener()
            try:
                chunks.append(stream.decompress(data, self._remaining))
            except OSError, zlib.error, lzma.LZMAError, zstd.ZstdError:
                self._skip(location, f"invalid {kind} data")
                break
            self._remaining -= len(chunks[-1])
            if not stream.eof:
                if self._remaining > 0 and complete:
                    self._skip(location, f"truncated {kind} stream")
                break
            data = stream.unused_data
        self._note_limit(location, complete=complete)
        yield ExtractedFile(location, "", b"".join(chunks))

    def _zip(self, location: str, data: bytes, *, complete: bool) -> Iterator[ExtractedFile]:
        try:
            with zipfile.ZipFile(io.BytesIO(data)) as archive:
                for info in archive.infolist():
                    if self._remaining > 0:
                        yield from self._member(location, archive, info)
        except zipfile.BadZipFile:
            # Without the magic number at its start, the data may only have resembled an archive.
            if complete and data.startswith(_ZIP):
                self._skip(location, "corrupt zip archive")

    def _member(
        self, location: str, archive: zipfile.ZipFile, info: zipfile.ZipInfo
    ) -> Iterator[ExtractedFile]:
        content = b""
        if info.flag_bits & _ZIP_ENCRYPTED:
            self._skip(f"{location}!{info.filename}", "encrypted")
            return
        try:
            with archive.open(info) as file:
                content = file.read(max(self._remaining, 0))
        except (NotImplementedError, zipfile.BadZipFile, OSError) as error:
            self._skip(f"{location}!{info.filename}", str(error))
        except EOFError, zlib.error, lzma.LZMAError, zstd.ZstdError:
            self._skip(f"{location}!{info.filename}", "corrupt archive member")
        self._remaining -= len(content)
        self._note_limit(f"{location}!{info.filename}", complete=True)
        yield ExtractedFile(location, info.filename, content)

    def _tar(self, location: str, data: bytes, *, complete: bool) -> Iterator[ExtractedFile]:
        """Yield the members of a tar archive.

        They are uncompressed, so the limit does not apply.
        """
        try:
            with tarfile.open(fileobj=io.BytesIO(data), mode="r|") as archive:
                for member in archive:
                    stream = archive.extractfile(member) if member.isreg() else None
                    yield ExtractedFile(location, member.name, stream.read() if stream else b"")
        except tarfile.TarError:
            if complete:
                self._skip(location, "corrupt tar archive")

    def _cpio(self, location: str, data: bytes) -> Iterator[ExtractedFile]:
        offset = 0
        try:
            while data.startswith(_CPIO, offset):
                name_start = offset + _CPIO_HEADER
                header = data[offset:name_start]
                size = int(header[_CPIO_FILE_SIZE], 16)
                name_length = int(header[_CPIO_NAME_LENGTH], 16)  # It includes the final NUL.
                name = data[name_start : name_start + name_length - 1]
                start = _align4(name_start + name_length)
                yield ExtractedFile(
                    location, name.decode("utf-8", "replace"), data[start : start + size]
                )
                offset = _align4(start + size)
        except ValueError:
            self._skip(location, "corrupt cpio archive")

    def _note_limit(self, location: str, *, complete: bool) -> None:
        if complete and self._remaining <= 0:
            self._skip(location, "size limit reached")

    def _skip(self, location: str, reason: str) -> None:
        self.skipped.append(SkippedFile(location, reason))


def _is_container(data: bytes) -> bool:
    magics = (*_STREAMS, *_UNSUPPORTED)
    return data.startswith(magics) or _has_directories(data) or _is_zip(data)


def _has_directories(data: bytes) -> bool:
    """Return whether `data` is a cpio archive, a tar archive or an EROFS image."""
    return data.startswith(_CPIO) or _has_magic(data, *_TAR) or _has_magic(data, *_EROFS)


def _has_magic(data: bytes, position: slice, magic: bytes) -> bool:
    return data[position] == magic


def _is_zip(data: bytes) -> bool:
    """Detect a zip archive, including one with a prefix such as a zipapp's shebang line."""
    return data.startswith(_ZIP) or zipfile.is_zipfile(io.BytesIO(data))


def _align4(offset: int) -> int:
    return (offset + 3) & ~3
