"""Scan an image and its artifacts for leftovers of another brand, such as the word "strake".

File names and contents are searched case-insensitively, in UTF-8 and UTF-16, including the contents
of archives and compressed files (`release.branding.brand.unpack`). A match inside an allowed phrase
is ignored; allowed phrases are case-sensitive. File system images are not opened, so the root file
system is read from the tar archive that it is built from. The result also lists the files that
could not be scanned.
"""

import tarfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from release.branding.brand.unpack import SkippedFile, Unpacker
from services.lib.text.sizes import mebibytes
from tools.brand import ScanRules

_CONTEXT = 24
_FULL_SCAN_BYTES = 32 << 20
"""Artifacts up to this size are scanned completely."""
_PREFIX_BYTES = 4 << 20
"""Larger artifacts are disk images, of which only this many bytes are read and decompressed.

That covers the partition table, the directories of the first partition and the UKI's metadata.
"""
_MANUAL_SUFFIX = "-manual.tar.gz"
_MANUAL_NAMES = ("strake", "STRAKE")
"""Allowed in the manual, whose commands, paths and variables are the same for every brand."""
_EXTRACT_BYTES = 64 << 20
"""The maximum number of bytes to extract from a file that is scanned completely."""


@dataclass(frozen=True, slots=True)
class Trace:
    """A match of a forbidden word: its location and the surrounding text."""

    location: str
    text: str

    def __str__(self) -> str:
        return f"{self.location}: …{self.text}…"


@dataclass(frozen=True, slots=True)
class ScanResult:
    """A scan result: the first match per file, skipped files, and partly scanned artifacts."""

    traces: tuple[Trace, ...] = ()
    skipped: tuple[SkippedFile, ...] = ()
    partly_scanned: tuple[str, ...] = ()

    def notes(self) -> Iterator[str]:
        """Yield messages for the user about the files that were skipped or only partly scanned."""
        for file in self.skipped:
            yield f"not scanned: {file}"
        if self.partly_scanned:
            names = ", ".join(self.partly_scanned)
            yield f"scanned only the first {mebibytes(_PREFIX_BYTES)}: {names}"


def find_traces(
    clean: ScanRules, tree: Path, artifacts: Iterable[Path], extensions: Iterable[Path] = ()
) -> ScanResult:
    """Scan the root file system, given as the tar archive `tree`, and the artifacts.

    `clean` has the forbidden words and the allowed phrases, from `[clean]` in brand.toml.

    Do not pass the root slot as an artifact. A file system image stores `usr`, `lib` and `strake`
    as separate names, so the allowed phrase `usr/lib/strake` would not match, and `strake` would be
    reported. The tar archive has the full paths. For the same reason, `extensions` are the tar
    archives of the system extensions, and not their images. Paths in those archives are relative to
    /usr.
    """
    if not clean.words:
        return ScanResult()
    scanner = _Scanner(clean)
    traces = [*scanner.image(tree)]
    for archive in extensions:
        traces += scanner.image(archive, "/usr/")
    manual_scanner = _Scanner(replace(clean, allow=(*clean.allow, *_MANUAL_NAMES)))
    partly_scanned = []
    for artifact in sorted(artifacts):
        traces += scanner.first_match(f"{artifact.name} (file name)", artifact.name.encode())
        complete = artifact.stat().st_size <= _FULL_SCAN_BYTES
        with artifact.open("rb") as file:
            data = file.read(_FULL_SCAN_BYTES if complete else _PREFIX_BYTES)
        if not complete:
            partly_scanned.append(artifact.name)
        limit = _EXTRACT_BYTES if complete else _PREFIX_BYTES
        chosen = manual_scanner if artifact.name.endswith(_MANUAL_SUFFIX) else scanner
        traces += chosen.file(artifact.name, data, limit, complete=complete)
    skipped = (*scanner.skipped, *manual_scanner.skipped)
    return ScanResult(tuple(traces), skipped, tuple(partly_scanned))


class _Scanner:
    def __init__(self, clean: ScanRules) -> None:
        self.skipped: list[SkippedFile] = []
        phrases = [*_encoded(clean.allow)]
        self._words = [_Word(word.lower(), phrases) for word in _encoded(clean.words)]

    def image(self, tree: Path, prefix: str = "/") -> Iterator[Trace]:
        """Yield the first match in each path, symlink target and file of a tar archive."""
        with tarfile.open(tree) as archive:
            for member in archive:
                path = prefix + member.name.removeprefix("./")
                stream = archive.extractfile(member) if member.isreg() else None
                yield from self.first_match(f"{path} (file name)", path.encode())
                if member.issym():
                    yield from self.first_match(f"{path} (link target)", member.linkname.encode())
                if stream is not None:
                    yield from self.file(path, stream.read(), _EXTRACT_BYTES)

    def file(
        self, location: str, data: bytes, limit: int, *, complete: bool = True
    ) -> tuple[Trace, ...]:
        """Return the first match in a file, or else in up to `limit` bytes extracted from it."""
        found = tuple(self.first_match(location, data))
        if found:
            return found
        unpacker = Unpacker(limit)
        matches = self._scan_extracted(unpacker, location, data, complete=complete)
        found = next(filter(None, matches), ())
        self.skipped += unpacker.skipped
        return found

    def _scan_extracted(
        self, unpacker: Unpacker, location: str, data: bytes, *, complete: bool
    ) -> Iterator[tuple[Trace, ...]]:
        """Yield the match, or (), for the name and then the content of each extracted file."""
        for part in unpacker.parts(location, data, complete=complete):
            inner = f"{part.location}!{part.name}" if part.name else f"{part.location} (unpacked)"
            yield tuple(self.first_match(f"{inner} (file name)", part.name.encode()))
            yield tuple(self.first_match(inner, part.data))

    def first_match(self, location: str, data: bytes) -> Iterator[Trace]:
        """Yield the first match in `data` that is not inside an allowed phrase, if there is any."""
        lowered = data.lower()
        spans = [span for word in self._words if (span := word.first_span(data, lowered))]
        if spans:
            start, end = min(spans)
            near = data[max(0, start - _CONTEXT) : end + _CONTEXT]
            yield Trace(location, near.decode("utf-8", "replace").encode("unicode_escape").decode())


class _Word:
    """A forbidden word in lower case, and the allowed phrases that contain it.

    The phrases are indexed by the word's offset in them. In `usr/lib/strake`, the word `strake` is
    at offset 8. So an occurrence at byte 100 is allowed if that phrase starts at byte 92.
    """

    def __init__(self, word: bytes, phrases: Iterable[bytes]) -> None:
        self._word = word
        self._phrases: dict[int, tuple[bytes, ...]] = {}  # by the word's offset in them
        for phrase in phrases:
            for offset in self._offsets(phrase.lower()):
                self._phrases[offset] = (*self._phrases.get(offset, ()), phrase)

    def first_span(self, data: bytes, lowered: bytes) -> tuple[int, int] | None:
        """Return the start and end of the first occurrence outside the allowed phrases."""
        for start in self._offsets(lowered):
            if not any(
                offset <= start and data.startswith(phrases, start - offset)
                for offset, phrases in self._phrases.items()
            ):
                return start, start + len(self._word)
        return None

    def _offsets(self, lowered: bytes) -> Iterator[int]:
        offset = -1
        while (offset := lowered.find(self._word, offset + 1)) >= 0:
            yield offset


def _encoded(phrases: Iterable[str]) -> Iterator[bytes]:
    for phrase in phrases:
        yield from (phrase.encode("utf-8"), phrase.encode("utf-16-le"))
