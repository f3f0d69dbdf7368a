"""What files have packed: streams, archives, and archives of archives, as far as it can be read.

gzip, bzip2, xz, zstd, zip and tar are read by libraries, cpio (as the kernel takes it,
Documentation/driver-api/early-userspace/buffer-format.rst) by a loop.
What cannot be looked into is named, with the reason.
"""

from __future__ import annotations

import bz2
import io
import lzma
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Protocol

from backports import zstd

_DEEPEST = 4
_ZIP = b"PK\x03\x04"
_TAR = slice(257, 262), b"ustar"
_EROFS = slice(1024, 1028), b"\xe2\xe1\xf5\xe0"
_CPIO = b"070701"
_CPIO_HEADER = 110
_CLOSED: Mapping[bytes, str] = {
    b"\x04\x22\x4d\x18": "LZ4",
    b"\x1f\x9d": "compress",
    b"LZIP": "lzip",
    b"\x89LZO\0\r\n\x1a\n": "lzop",
    b"7z\xbc\xaf\x27\x1c": "7z",
    b"Rar!\x1a\x07": "RAR",
    b"MSCF\0\0\0\0": "cabinet",
    b"hsqs": "SquashFS",
}
"""Formats that are known and not read, by what their files begin with."""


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
class Unread:
    """What was not looked into, and why not."""

    where: str
    why: str

    def __str__(self) -> str:
        return f"{self.where}: {self.why}"


@dataclass(frozen=True, slots=True)
class Packed:
    """A file that another one has packed; `name` is the one it has there, if it has any."""

    where: str
    name: str
    data: bytes


class Unpacker:
    """Unpacks one file, up to `limit` bytes in all; `unread` has what that left out."""

    def __init__(self, limit: int) -> None:
        self.unread: list[Unread] = []
        self._left = limit

    def parts(
        self, where: str, data: bytes, *, whole: bool = True, depth: int = 0
    ) -> Iterator[Packed]:
        """Everything in `data`, what that has packed again included.

        Not archives and file systems themselves: their directories hold single names.
        `whole`: that `data` ends too early, or has more, is worth naming.
        """
        if depth == _DEEPEST:
            if _is_packed(data):
                self._pass_over(where, f"it is packed more than {_DEEPEST} times")
            return
        for part in self._direct(where, data, whole=whole):
            if not _has_directories(part.data):
                yield part
            inner = f"{part.where}!{part.name}" if part.name else part.where
            yield from self.parts(inner, part.data, whole=whole, depth=depth + 1)

    def _direct(self, where: str, data: bytes, *, whole: bool) -> Iterator[Packed]:
        for magic, (kind, opener) in _STREAMS.items():
            if data.startswith(magic):
                yield from self._stream(where, data, kind, magic, opener, whole=whole)
        for magic, kind in _CLOSED.items():
            if data.startswith(magic):
                self._pass_over(where, f"{kind} is not read")
        if data[_EROFS[0]] == _EROFS[1]:
            self._pass_over(where, "EROFS is not read")
        if data[_TAR[0]] == _TAR[1]:
            yield from self._tar(where, data, whole=whole)
        elif data.startswith(_CPIO):
            yield from self._cpio(where, data)
        elif _is_zip(data):
            yield from self._zip(where, data, whole=whole)

    def _stream(
        self,
        where: str,
        data: bytes,
        kind: str,
        magic: bytes,
        opener: Callable[[], _Decompressor],
        *,
        whole: bool,
    ) -> Iterator[Packed]:
        """Of a stream, and of those that follow it, as `cat` joins them."""
        found = []
        while data.startswith(magic) and self._left > 0:
            stream = opener()
            try:
                found.append(stream.decompress(data, self._left))
            except (OSError, zlib.error, lzma.LZMAError, zstd.ZstdError):
                self._pass_over(where, f"it begins like {kind} and is none, or is damaged")
                break
            self._left -= len(found[-1])
            if not stream.eof:
                if self._left > 0 and whole:
                    self._pass_over(where, f"{kind} that ends too early")
                break
            data = stream.unused_data
        self._note_limit(where, whole=whole)
        yield Packed(where, "", b"".join(found))

    def _zip(self, where: str, data: bytes, *, whole: bool) -> Iterator[Packed]:
        try:
            with zipfile.ZipFile(io.BytesIO(data)) as archive:
                for info in archive.infolist():
                    if self._left > 0:
                        yield from self._member(where, archive, info)
        except zipfile.BadZipFile:
            if whole and data.startswith(_ZIP):
                self._pass_over(where, "a damaged zip")

    def _member(
        self, where: str, archive: zipfile.ZipFile, info: zipfile.ZipInfo
    ) -> Iterator[Packed]:
        content = b""
        if info.flag_bits & 1:
            self._pass_over(f"{where}!{info.filename}", "it is encrypted")
            return
        try:
            with archive.open(info) as file:
                content = file.read(max(self._left, 0))
        except (NotImplementedError, zipfile.BadZipFile, OSError) as error:
            self._pass_over(f"{where}!{info.filename}", str(error))
        except (EOFError, zlib.error, lzma.LZMAError):
            self._pass_over(f"{where}!{info.filename}", "it is damaged")
        self._left -= len(content)
        self._note_limit(f"{where}!{info.filename}", whole=True)
        yield Packed(where, info.filename, content)

    def _tar(self, where: str, data: bytes, *, whole: bool) -> Iterator[Packed]:
        """Not counted: the content lies in `data` as it is."""
        try:
            with tarfile.open(fileobj=io.BytesIO(data), mode="r|") as archive:
                for member in archive:
                    stream = archive.extractfile(member) if member.isreg() else None
                    yield Packed(where, member.name, stream.read() if stream else b"")
        except tarfile.TarError:
            if whole:
                self._pass_over(where, "a damaged tar")

    def _cpio(self, where: str, data: bytes) -> Iterator[Packed]:
        at = 0
        try:
            while data.startswith(_CPIO, at):
                size, length = (int(data[at + n : at + n + 8], 16) for n in (54, 94))
                name = data[at + _CPIO_HEADER : at + _CPIO_HEADER + length - 1]
                start = _to_four(at + _CPIO_HEADER + length)
                yield Packed(where, name.decode("utf-8", "replace"), data[start : start + size])
                at = _to_four(start + size)
        except ValueError:
            self._pass_over(where, "a damaged cpio")

    def _note_limit(self, where: str, *, whole: bool) -> None:
        if whole and self._left <= 0:
            self._pass_over(where, "there is more in it than is read")

    def _pass_over(self, where: str, why: str) -> None:
        self.unread.append(Unread(where, why))


def _is_packed(data: bytes) -> bool:
    begins = (*_STREAMS, *_CLOSED)
    return data.startswith(begins) or _has_directories(data) or _is_zip(data)


def _has_directories(data: bytes) -> bool:
    return data.startswith(_CPIO) or any(data[at] == magic for at, magic in (_TAR, _EROFS))


def _is_zip(data: bytes) -> bool:
    """Also one with something before it, as programs that are archives have."""
    return data.startswith(_ZIP) or zipfile.is_zipfile(io.BytesIO(data))


def _to_four(offset: int) -> int:
    return (offset + 3) & ~3
