"""Parse and check a suite's Release file, which has the index hashes and an expiry date."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from email.utils import parsedate_to_datetime
from types import MappingProxyType

from tools.debian import deb822
from tools.debian.errors import SignatureError

CLOCK_SKEW = timedelta(hours=24)
"""How far in the future a Release file may be dated, to tolerate inaccurate clocks."""

_HEX = re.compile(r"[0-9a-f]{64}\Z")


@dataclass(frozen=True, slots=True)
class IndexFile:
    """A file listed in a Release file. `path` is relative to it, and `size` is in bytes."""

    path: str
    sha256: str
    size: int


@dataclass(frozen=True, slots=True)
class SuiteRelease:
    """The fields of a verified Release file.

    Attributes:
        valid_until: None if the file never expires.
        by_hash: whether the archive also offers its indices under their hashes.
        splits_arch_all: whether architecture-independent packages may be listed only in an index of
            their own, `binary-all`.
    """

    suite: str
    codename: str
    date: datetime
    valid_until: datetime | None
    files: Mapping[str, IndexFile]
    by_hash: bool
    splits_arch_all: bool

    @property
    def epoch(self) -> int:
        """The date as Unix time."""
        return int(self.date.timestamp())


def parse(text: str) -> SuiteRelease:
    """Parse the signed text of a Release file.

    Raises:
        SignatureError: a field that verification needs is missing or malformed.
    """
    fields = deb822.parse(text)
    try:
        codename = fields["codename"]
        suite = fields.get("suite", "")
        made = _date(fields["date"])
        sums = fields["sha256"]
        until = _date(fields["valid-until"]) if "valid-until" in fields else None
    except KeyError as error:
        raise SignatureError(f"the release file has no field {error.args[0]}") from error
    except ValueError as error:
        raise SignatureError(f"the release file has an unreadable date: {error}") from error
    architectures = fields.get("architectures", "").split()
    unsplit = "Packages" in fields.get("no-support-for-architecture-all", "").split()
    return SuiteRelease(
        suite=suite,
        codename=codename,
        date=made,
        valid_until=until,
        files=MappingProxyType(_files(sums)),
        by_hash=fields.get("acquire-by-hash") == "yes",
        splits_arch_all="all" in architectures and not unsplit,
    )


def check(
    release: SuiteRelease,
    suite_name: str,
    now: datetime,
    allow_expired: bool = False,
    snapshot: date | None = None,
) -> None:
    """Check that a Release file belongs to the suite `suite_name` and is valid at `now`.

    The signature alone does not stop a mirror from serving another suite's file or replaying an old
    file. With `snapshot`, the file must have been valid on that day instead.

    Raises:
        SignatureError: the file is for another suite, is dated in the future, or has expired.
    """
    if suite_name not in (release.codename, release.suite):
        raise SignatureError(
            f"{suite_name}: the mirror returned the release file of {release.codename}",
            "use another mirror: set STRAKE_DEBIAN_MIRROR",
        )
    if snapshot:
        _check_snapshot(release, suite_name, snapshot)
        return
    if release.date > now + CLOCK_SKEW:
        raise SignatureError(
            f"{suite_name}: release file is dated {release.date:%Y-%m-%d %H:%M} UTC, in the future",
            "set this machine's clock",
        )
    if release.valid_until is not None and release.valid_until < now and not allow_expired:
        raise SignatureError(
            f"{suite_name}: release file expired on {release.valid_until:%Y-%m-%d %H:%M} UTC",
            "use a mirror that is up to date: set STRAKE_DEBIAN_MIRROR",
        )


def _check_snapshot(release: SuiteRelease, suite_name: str, day: date) -> None:
    has_expired = release.valid_until is not None and release.valid_until.date() < day
    if release.date.date() > day or has_expired:
        raise SignatureError(
            f"{suite_name}: the package list wants the archive of {day}, but the mirror has that"
            f" of {release.date:%Y-%m-%d}",
            "set STRAKE_DEBIAN_MIRROR to a copy of that day, or remove `snapshot` from the package"
            " list and lock everything again",
        )


def _date(text: str) -> datetime:
    # email.utils treats "UTC" as an unknown time zone, and Release files always use UTC.
    return parsedate_to_datetime(text).replace(tzinfo=UTC)


def _files(sums: str) -> dict[str, IndexFile]:
    """Parse the field SHA256, which has a line `HASH SIZE PATH` for each file."""
    files: dict[str, IndexFile] = {}
    for line in sums.split("\n"):
        words = line.split()
        if not words:
            continue
        if len(words) != 3 or not _HEX.match(words[0]) or not words[1].isdigit():
            raise SignatureError(f"the release file has an unreadable line: {line.strip()!r}")
        sha256, size, path = words
        files[path] = IndexFile(path, sha256, int(size))
    return files
