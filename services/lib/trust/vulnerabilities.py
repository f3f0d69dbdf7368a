"""The list of known vulnerabilities of one flavor of a release, as machines and servers read it.

It is JSON, compressed with xz, and small: only what applies to the release has details. The
publisher writes it, and its text comes from outside feeds.
"""

from __future__ import annotations

import datetime
import json
import lzma
import re
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, fields
from functools import cached_property

from services.lib.release.version import Version
from services.lib.text.times import rfc3339
from services.lib.trust.errors import MetadataError
from services.lib.trust.layout import parse_time
from services.lib.trust.session import Session, Target

IMAGE = "image"
"""The part of a release that every machine has. The others are extensions and container images."""
SEVERITIES = ("critical", "high", "unrated", "medium", "low", "unimportant")
"""In the order of lists. What nobody has rated may be serious."""
STALE_AFTER = datetime.timedelta(days=7)
"""The age of an assessment at which its readers are warned."""
MAX_PACKED_BYTES = 1 << 20
MAX_BYTES = 8 << 20
MAX_TEXT = 200
"""The length to which the publisher cuts a text, such as a summary."""

_FORMAT = 1
_ID = re.compile(r"[A-Z]{2,10}(-[0-9A-Z]{1,20}){2}", re.ASCII)
_FILTERS = [{"id": lzma.FILTER_LZMA2, "preset": 2, "dict_size": 1 << 20}]
_MAX_MEMORY = 16 << 20


@dataclass(frozen=True, slots=True)
class Vulnerability:
    """A vulnerability that applies to a source package of a release, or may.

    Attributes:
        package_fix: the version of the package in which Debian has fixed it, or empty.
        parts: `IMAGE`, or the names of the extensions and container images that have the package.
        since: the time at which the vendor first published it, in TUF's format.
        note: what else is known, such as the vendor's reason to ship it.
    """

    id: str
    package: str
    severity: str
    since: str
    summary: str = ""
    package_fix: str = ""
    parts: tuple[str, ...] = (IMAGE,)
    note: str = ""


@dataclass(frozen=True)
class Assessment:
    """What is known about one flavor of a release.

    Attributes:
        as_of: the date of the oldest feed that was used. Later discoveries are missing.
        cleared: the IDs that were examined and do not apply, separated by spaces. One string takes
            a fraction of the memory of a set.
        gaps: sentences that say what could not be examined.
    """

    as_of: datetime.datetime
    vulnerabilities: tuple[Vulnerability, ...] = ()
    cleared: str = ""
    gaps: tuple[str, ...] = ()

    @cached_property
    def by_id(self) -> Mapping[str, tuple[Vulnerability, ...]]:
        """The entries of each ID. An ID has several if it is in several packages."""
        entries: dict[str, tuple[Vulnerability, ...]] = {}
        for entry in self.vulnerabilities:
            entries[entry.id] = (*entries.get(entry.id, ()), entry)
        return entries

    def mentions(self, name: str) -> bool:
        """Return whether a vulnerability was examined for this release."""
        return name in self.by_id or f" {name} " in f" {self.cleared} "

    def is_free_of(self, name: str, known_at: datetime.datetime) -> bool:
        """Return whether the release is known not to have a vulnerability.

        `known_at` is a time at which the feeds had it. If an assessment from that time or later
        does not mention it, the release does not contain the package. The silence of an earlier
        assessment proves nothing.
        """
        return name not in self.by_id and (self.as_of >= known_at or self.mentions(name))

    def encode(self) -> bytes:
        """Return the published file. Raises MetadataError if readers would refuse its size."""
        document = {
            "format": _FORMAT,
            "as_of": rfc3339(self.as_of),
            "vulnerabilities": [asdict(each) for each in self.vulnerabilities],
            "cleared": self.cleared,
            "gaps": self.gaps,
        }
        text = json.dumps(document, separators=(",", ":")).encode()
        packed = lzma.compress(text, filters=_FILTERS)
        if len(text) > MAX_BYTES or len(packed) > MAX_PACKED_BYTES:
            raise MetadataError(
                f"{len(self.vulnerabilities):,} vulnerabilities are more than machines accept",
                "check the feeds",
            )
        return packed


def file_name(version: Version | str, flavor: str) -> str:
    """Return the name of an assessment in the supplement `VULNERABILITIES`."""
    return f"{version}-{flavor}.json.xz"


def is_id(text: str) -> bool:
    """Return whether `text` has the format of an ID such as CVE-2026-12345."""
    return _ID.fullmatch(text) is not None


def most_severe_first(found: Iterable[Vulnerability]) -> list[Vulnerability]:
    """Sort by severity, and then from the newest ID to the oldest."""
    newest = sorted(found, key=_id_order, reverse=True)
    return sorted(newest, key=lambda entry: severity_rank(entry.severity))


def _id_order(entry: Vulnerability) -> tuple[str, int, str]:
    """Order by year, and then by number. The length puts CVE-2026-10000 after CVE-2026-9999."""
    up_to_year = entry.id[: len("CVE-2026")]
    return up_to_year, len(entry.id), entry.id


def severity_rank(severity: str) -> int:
    """Return the position in `SEVERITIES`. An unknown word counts as unrated."""
    return SEVERITIES.index(severity if severity in SEVERITIES else "unrated")


def download(session: Session, target: Target) -> bytes:
    """Return the verified file. Raises TrustError."""
    if target.size > MAX_PACKED_BYTES:
        raise MetadataError(f"{target.path} is larger than {MAX_PACKED_BYTES:,} bytes")
    return session.read(target)


def decode(packed: bytes, name: str) -> Assessment:
    """Parse a published file. Unknown keys are ignored. Raises MetadataError."""
    try:
        decompressor = lzma.LZMADecompressor(lzma.FORMAT_XZ, _MAX_MEMORY)
        text = decompressor.decompress(packed, MAX_BYTES + 1)
        if not decompressor.eof or len(text) > MAX_BYTES:
            raise ValueError("it is truncated or too large")
        document = json.loads(text)
        if document["format"] != _FORMAT:
            raise ValueError("it has a newer format")
        return Assessment(
            parse_time(document["as_of"]),
            tuple(map(_vulnerability, document["vulnerabilities"])),
            _text(document["cleared"]),
            tuple(map(_text, document["gaps"])),
        )
    except (lzma.LZMAError, ValueError, LookupError, TypeError, RecursionError) as error:
        raise MetadataError(f"{name} is not a valid list of vulnerabilities: {error}") from error


_TEXTS = tuple(each.name for each in fields(Vulnerability) if each.name != "parts")


def _vulnerability(entry: Mapping[str, object]) -> Vulnerability:
    parts = entry["parts"]
    texts = {name: _text(entry[name]) for name in _TEXTS}
    if not isinstance(parts, list) or not is_id(texts["id"]):
        raise ValueError("an entry is malformed")
    datetime.datetime.fromisoformat(texts["since"])  # It raises if the time is malformed.
    return Vulnerability(**texts, parts=tuple(map(_text, parts)))


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError("a value is not a string")
    value.encode()  # JSON can hold lone surrogates, which no output accepts
    return value
