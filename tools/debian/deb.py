"""A reader for .deb files: ar archives of `debian-binary`, `control.tar*` and `data.tar*`.

See deb(5). Nothing in a package is executed. xz, gzip, bzip2 and uncompressed members are read with
the standard library, and zstd with libzstd.
"""

from __future__ import annotations

import bz2
import io
import lzma
import tarfile
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Protocol

from tools.debian import deb822, zstd
from tools.debian.errors import DebError

_MAGIC = b"!<arch>\n"
_HEADER = 60
_INPUT_CHUNK = 1 << 18
_OUTPUT_CHUNK = 1 << 20


class _Decompressor(Protocol):
    @property
    def eof(self) -> bool: ...

    def decompress(self, data: bytes, max_length: int = ..., /) -> bytes: ...


class Deb:
    """A .deb file. The constructor indexes its members, and their contents are read on demand."""

    def __init__(self, path: Path) -> None:
        """Raises DebError if the file is not a .deb."""
        self.path = path
        with _as_deb_error(path), path.open("rb") as file:
            self._members = dict(_ar_members(file, path))
        if "debian-binary" not in self._members:
            raise DebError(f"{path.name} is not a .deb: it has no debian-binary")

    def control(self) -> dict[str, str]:
        """Return the fields of the control file. Raises DebError if it is missing or malformed."""
        with self._tar("control.tar") as tar:
            for member in tar:
                if member.name.removeprefix("./") == "control" and member.isfile():
                    content = tar.extractfile(member)
                    if content is not None:
                        return deb822.parse(content.read().decode("utf-8"))
        raise DebError(f"{self.path.name} has no control file")

    def scripts(self) -> dict[str, str]:
        """Return the maintainer scripts that run at installation, by name. Raises DebError."""
        texts = {}
        with self._tar("control.tar") as tar:
            for member in tar:
                name = member.name.removeprefix("./")
                if name in ("preinst", "postinst") and member.isfile():
                    content = tar.extractfile(member)
                    texts[name] = content.read().decode("utf-8", "replace") if content else ""
        return texts

    @contextmanager
    def data(self) -> Iterator[tarfile.TarFile]:
        """Open the data tar as a stream. Each member is readable only until the next is reached.

        Raises:
            DebError: the tar is missing, corrupt, or has an unknown compression.
        """
        with self._tar("data.tar") as tar:
            yield tar

    @contextmanager
    def _tar(self, stem: str) -> Iterator[tarfile.TarFile]:
        names = [name for name in self._members if name == stem or name.startswith(f"{stem}.")]
        if len(names) != 1:
            raise DebError(f"{self.path.name} has {len(names)} {stem} members, not 1")
        offset, size = self._members[names[0]]
        with _as_deb_error(self.path), self.path.open("rb") as file:
            file.seek(offset)
            stream = _decompressing_reader(
                _LimitedReader(file, size), names[0].removeprefix(stem), self.path
            )
            with tarfile.open(fileobj=stream, mode="r|", bufsize=_OUTPUT_CHUNK) as tar:
                yield tar


def ar(members: Iterable[tuple[str, bytes]]) -> bytes:
    """Return an ar archive in dpkg-deb's format."""
    out = bytearray(_MAGIC)
    for name, content in members:
        # The name, time, UID, GID, mode and size, and the end mark.
        out += f"{name:<16}{0:<12}{0:<6}{0:<6}{'100644':<8}{len(content):<10}`\n".encode()
        out += content + b"\n" * (len(content) % 2)  # Pad to an even length.
    return bytes(out)


@contextmanager
def _as_deb_error(path: Path) -> Iterator[None]:
    try:
        yield
    except (
        tarfile.TarError,
        lzma.LZMAError,
        zlib.error,
        zstd.ZstdError,
        EOFError,
        UnicodeDecodeError,
    ) as error:
        raise DebError(f"{path.name} is damaged: {error}") from error
    except OSError as error:
        # An error about another file, such as one that the caller unpacks to, is not the .deb's.
        if error.filename not in (None, str(path), path):
            raise
        raise DebError(f"cannot read {path}: {error.strerror or error}") from error


def _ar_members(file: IO[bytes], path: Path) -> Iterator[tuple[str, tuple[int, int]]]:
    """Yield (name, (offset, size)) for each member of an ar archive.

    A member's header has 60 bytes: the name in the first 16, the size as decimal text in bytes 48
    to 57, and a fixed end mark in the last two. The contents are padded to an even length.
    """
    if file.read(len(_MAGIC)) != _MAGIC:
        raise DebError(f"{path.name} is not a .deb: no ar archive")
    end = path.stat().st_size
    while header := file.read(_HEADER):
        size_field = header[48:58].strip()
        if len(header) != _HEADER or header[58:] != b"`\n" or not size_field.isdigit():
            raise DebError(f"{path.name} is damaged: bad ar header")
        name = header[:16].decode("ascii", "replace").strip().rstrip("/")
        size = int(size_field)
        offset = file.tell()
        if offset + size > end:
            raise DebError(f"{path.name} is truncated inside {name}")
        yield name, (offset, size)
        file.seek(offset + size + size % 2)


class _LimitedReader(io.RawIOBase):
    """A reader that is limited to the next `size` bytes of a file."""

    def __init__(self, file: IO[bytes], size: int) -> None:
        self._file = file
        self._left = size

    def read(self, size: int = -1) -> bytes:
        count = self._left if size < 0 else min(size, self._left)
        data = self._file.read(count)
        self._left -= len(data)
        return data


class _DecompressingReader:
    """A decompressing reader. It uses large chunks, so that it runs mostly without the GIL."""

    def __init__(self, source: _LimitedReader, decompressor: _Decompressor) -> None:
        self._source = source
        self._decompressor = decompressor
        self._pending = b""

    def read(self, size: int) -> bytes:
        """Return up to `size` bytes, or b"" at the end. Raises EOFError if truncated."""
        out = bytearray()
        while len(out) < size and not self._decompressor.eof:
            data = self._feed()
            piece = self._decompressor.decompress(data, size - len(out))
            self._pending = getattr(self._decompressor, "unconsumed_tail", b"")
            out += piece
        return bytes(out)

    def _feed(self) -> bytes:
        """Return the decompressor's next input.

        When its output is limited, a decompressor may not use all of its input. zlib hands the rest
        back as `unconsumed_tail`, which must be passed in again. lzma and bz2 keep the rest, and
        set `needs_input` to False, so they get b"".
        """
        if self._pending:
            return self._pending
        if not getattr(self._decompressor, "needs_input", True):
            return b""
        data = self._source.read(_INPUT_CHUNK)
        if not data:
            raise EOFError("it ends in the middle of compressed data")
        return data


def _decompressing_reader(source: _LimitedReader, suffix: str, path: Path) -> IO[bytes]:
    """Return a reader for the decompressed tar. It has only `read`, which is all tarfile needs."""
    if suffix == "":
        return source  # type: ignore[return-value]  # tarfile only calls read
    if suffix == ".xz":
        return _DecompressingReader(source, lzma.LZMADecompressor())  # type: ignore[return-value]
    if suffix == ".gz":
        # 31 selects the gzip format (16) with the largest window (15).
        return _DecompressingReader(source, zlib.decompressobj(31))  # type: ignore[return-value]
    if suffix == ".bz2":
        return _DecompressingReader(source, bz2.BZ2Decompressor())  # type: ignore[return-value]
    if suffix == ".zst":
        return io.BytesIO(b"".join(zstd.decompress(source.read)))
    raise DebError(f"{path.name} has an unknown compression: {suffix}")
