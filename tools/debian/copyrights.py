"""Extract the copyright file from a binary package, or from a file of a source package."""

from __future__ import annotations

import gzip
import lzma
import re
import tarfile
import zlib
from collections.abc import Iterable
from pathlib import Path

from tools.debian.deb import Deb
from tools.debian.errors import DebError
from tools.debian.sources import SourceFile

_LIMIT = 4 << 20
_IN_TAR = re.compile(r"(?:[^/]+/)?debian/copyright")
_IN_DIFF = re.compile(
    rb"^\+\+\+ [^/\n]+/debian/copyright(?:\t.*)?\n@@ -0,0 .*\n((?:\+.*\n)*)", re.MULTILINE
)
"""Captures the `+` lines with which a diff creates debian/copyright."""


def from_binary(path: Path, name: str) -> str:
    """Return the copyright file of the package `name`, or "" if it has none. Raises DebError."""
    with Deb(path).data() as tar:
        return _first(tar, re.compile(rf"(?:\./)?usr/share/doc/{re.escape(name)}/copyright"))


def packaging(files: Iterable[SourceFile]) -> SourceFile | None:
    """Return the file of a source package that has the directory `debian`. See dpkg-source(1)."""
    candidates = (file for file in files if not re.search(r"\.(dsc|asc)$|\.orig[.-]", file.name))
    return next(candidates, None)


def from_source(path: Path, name: str) -> str:
    """Return debian/copyright from the `packaging` file, or "" if it has none. Raises DebError."""
    try:
        if name.endswith(".diff.gz"):
            match = _IN_DIFF.search(gzip.decompress(path.read_bytes()))
            return re.sub(rb"(?m)^\+", b"", match[1]).decode("utf-8", "replace") if match else ""
        with tarfile.open(path) as tar:
            return _first(tar, _IN_TAR)
    except (tarfile.TarError, gzip.BadGzipFile, lzma.LZMAError, zlib.error, EOFError) as error:
        raise DebError(f"{name} cannot be read: {error}") from error


def _first(tar: tarfile.TarFile, name: re.Pattern[str]) -> str:
    for member in tar:
        if member.isreg() and name.fullmatch(member.name) and member.size <= _LIMIT:
            stream = tar.extractfile(member)
            assert stream is not None
            return stream.read().decode("utf-8", "replace")
    return ""
