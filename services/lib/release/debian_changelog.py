"""Extract versions, and the CVEs that each version fixes, from a Debian changelog."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from services.lib.release.debian_version import Version

_HEADER = re.compile(r"^[a-z0-9][a-z0-9+.-]* \(([^()\s]+)\) ", re.MULTILINE)
"""The start of an entry, such as `openssl (3.0.15-1) bookworm; urgency=medium`."""
_CVE = re.compile(r"\bCVE-(\d{4})-(\d{4,7})\b")
MAX_ENTRIES = 40
"""The number of entries to parse. This covers several years of a stable release."""


@dataclass(frozen=True, slots=True)
class ChangelogEntry:
    """A changelog entry: a version and the CVE IDs that the entry mentions."""

    version: str
    fixes: tuple[str, ...]


def parse(text: str) -> tuple[ChangelogEntry, ...]:
    """Return the first `MAX_ENTRIES` entries of a changelog, newest first."""
    return tuple(entry for _, entry in zip(range(MAX_ENTRIES), _entries(text), strict=False))


def _entries(text: str) -> Iterator[ChangelogEntry]:
    headers = list(_HEADER.finditer(text))
    ends = [header.start() for header in headers[1:]] + [len(text)]
    for header, end in zip(headers, ends, strict=False):
        body = text[header.end() : end]
        cves = dict.fromkeys(match[0] for match in _CVE.finditer(body))
        yield ChangelogEntry(header[1], tuple(sorted(cves, key=_year_and_number)))


def _year_and_number(cve: str) -> tuple[int, ...]:
    return tuple(int(part) for part in cve.split("-")[1:])


def fixed_between(entries: tuple[ChangelogEntry, ...], old: str, new: str) -> tuple[str, ...]:
    """Return the CVE IDs of the versions after `old`, up to and including `new`."""
    low = Version(old)
    high = Version(new)
    cves = {fix for entry in entries if low < Version(entry.version) <= high for fix in entry.fixes}
    return tuple(sorted(cves, key=_year_and_number))


def fixed_cves(old: Mapping[str, Any], new: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the CVE IDs that were fixed in a package between two releases.

    `old` and `new` are the package's entries in the packages.json of each release. The result is
    empty unless `new` has a higher version. An entry's `changes` is the parsed changelog of the
    source package, so it is searched by `source_version`, which can differ from `version`.
    """
    if Version(old["version"]) >= Version(new["version"]):
        return ()
    entries = tuple(ChangelogEntry(version, tuple(fixes)) for version, fixes in new["changes"])
    return fixed_between(entries, old["source_version"], new["source_version"])
