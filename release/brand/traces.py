"""What is left of another brand: words in names and content of the image and of artifacts.

Allowed phrases are taken away first, by case and by letter; then the words are looked for in
any case, in ASCII and UTF-16, also in what files have packed (`release.brand.unpack`). File
systems are not opened, so the image is read as the tar that it is made from. What was not looked
into is told with what was found.
"""

from __future__ import annotations

import re
import tarfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from release.brand.unpack import Unpacker, Unread
from tools.brand import Clean

_CONTEXT = 24
_WHOLE = 32 << 20
"""Artifacts up to this size are read to their end."""
_HEAD = 4 << 20
"""Of larger ones, which are disks, only so much of the beginning is read, and unpacked: the
partition table, and what the first one's directories and the kernel image's papers say."""
_UNPACKED = 64 << 20
"""So much of what a file has packed is read, when that itself is read to its end."""


@dataclass(frozen=True, slots=True)
class Trace:
    """A word that was left, where, and what is around it."""

    where: str
    text: str

    def __str__(self) -> str:
        return f"{self.where}: …{self.text}…"


@dataclass(frozen=True, slots=True)
class Findings:
    """The first trace of each file, what could not be read, and artifacts with too much to read."""

    traces: tuple[Trace, ...] = ()
    unread: tuple[Unread, ...] = ()
    begun: tuple[str, ...] = ()

    def notes(self) -> Iterator[str]:
        """What was not looked into, for people: a line each."""
        for each in self.unread:
            yield f"not looked into: {each}"
        if self.begun:
            yield f"looked at the first {_HEAD >> 20} MiB only: {', '.join(self.begun)}"


def find_traces(clean: Clean, tree: Path, artifacts: Iterable[Path]) -> Findings:
    """Look at the image, given as its tar, and at artifacts.

    Leave out the root slot, whose directories hold single names: the tar has the whole paths.
    """
    if not clean.words:
        return Findings()
    search = _Search(clean)
    traces = [*search.image(tree)]
    begun = []
    for artifact in sorted(artifacts):
        traces += search.first(f"{artifact.name} (its name)", artifact.name.encode())
        whole = artifact.stat().st_size <= _WHOLE
        with artifact.open("rb") as file:
            data = file.read(_WHOLE if whole else _HEAD)
        if not whole:
            begun.append(artifact.name)
        limit = _UNPACKED if whole else _HEAD
        traces += search.file(artifact.name, data, limit, whole=whole)
    return Findings(tuple(traces), tuple(search.unread), tuple(begun))


class _Search:
    def __init__(self, clean: Clean) -> None:
        self.unread: list[Unread] = []
        self._words = [word.lower() for word in _encoded(clean.words)]
        self._word = re.compile(_any_of(clean.words), re.IGNORECASE)
        phrases = sorted(clean.allow, key=len, reverse=True)
        self._allowed = re.compile(_any_of(phrases)) if phrases else None

    def image(self, tree: Path) -> Iterator[Trace]:
        """The first word of each path, link and file of a tar."""
        with tarfile.open(tree) as archive:
            for member in archive:
                path = "/" + member.name.removeprefix("./")
                stream = archive.extractfile(member) if member.isreg() else None
                yield from self.first(f"{path} (its name)", path.encode())
                if member.issym():
                    yield from self.first(f"{path} (where it leads)", member.linkname.encode())
                if stream is not None:
                    yield from self.file(path, stream.read(), _UNPACKED)

    def file(self, where: str, data: bytes, limit: int, *, whole: bool = True) -> tuple[Trace, ...]:
        """The first word in a file, or else in what it has packed, as far as `limit` bytes."""
        found = tuple(self.first(where, data))
        if found:
            return found
        unpacker = Unpacker(limit)
        found = next(filter(None, self._packed(unpacker, where, data, whole=whole)), ())
        self.unread += unpacker.unread
        return found

    def _packed(
        self, unpacker: Unpacker, where: str, data: bytes, *, whole: bool
    ) -> Iterator[tuple[Trace, ...]]:
        for part in unpacker.parts(where, data, whole=whole):
            inner = f"{part.where}!{part.name}" if part.name else f"{part.where} (unpacked)"
            yield tuple(self.first(f"{inner} (its name)", part.name.encode()))
            yield tuple(self.first(inner, part.data))

    def first(self, where: str, data: bytes) -> Iterator[Trace]:
        """The first word in `data` that is not part of an allowed phrase."""
        lowered = data.lower()
        if not any(word in lowered for word in self._words):
            return  # Most files: this is twenty times as fast as the pattern.
        allowed = self._spans(data)
        for match in self._word.finditer(data):
            if any(start <= match.start() and match.end() <= end for start, end in allowed):
                continue
            near = data[max(0, match.start() - _CONTEXT) : match.end() + _CONTEXT]
            text = near.decode("utf-8", "replace").encode("unicode_escape").decode()
            yield Trace(where, text)
            return

    def _spans(self, data: bytes) -> list[tuple[int, int]]:
        if self._allowed is None:
            return []
        return [match.span() for match in self._allowed.finditer(data)]


def _any_of(phrases: Iterable[str]) -> bytes:
    """A pattern for any of the phrases, earlier ones first, in both encodings."""
    return b"|".join(map(re.escape, _encoded(phrases)))


def _encoded(phrases: Iterable[str]) -> Iterator[bytes]:
    for phrase in phrases:
        yield from (phrase.encode("utf-8"), phrase.encode("utf-16-le"))
