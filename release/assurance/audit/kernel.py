"""The CVE records of the Linux kernel's CNA (CVE Numbering Authority), in the CVE Record Format 5.

A record has several `affected` entries. Each has a default status and ranges with another status,
and a version is affected if any entry says so. Ranges of git commits are ignored. The kernel's
repository moves a rejected record to `cve/rejected`, where it still says `PUBLISHED`.
"""

import functools
import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from release.assurance.audit import cvss, feed_files, fields
from release.assurance.audit.json_stream import MAX_VALUE, JsonStream, MalformedError
from release.assurance.audit.model import Severity, Status
from release.assurance.audit.reduced_feed import FeedReducer, ReducedFeed
from services.lib.text import textfile
from services.lib.text.sizes import mebibytes

FORMAT = "cve"

_RECORDS = "records"
_REJECTED = "rejected"
_AFFECTED = "affected"
_UNAFFECTED = "unaffected"
_UNKNOWN = "unknown"
_FILE = re.compile(r"(?:^|/)(?:CVE-[0-9-]+\.json|[^./][^/]*\.jsonl(?:\.(?:gz|xz|bz2))?)$")
_CVE = re.compile(r"CVE-[0-9]{4}-[0-9]{4,19}")
_VERSION = re.compile(r"((?:[0-9]{1,9}\.){0,3}(?:[0-9]{1,9}|\*))(?:[-~]rc([0-9]{1,3}))?")
"""A version such as 6.12.9, 6.12.* or 6.13-rc1. The second group is the release candidate."""
_RATINGS = ("low", "medium", "high", "critical")
_LAST = sys.maxsize

Key = tuple[int, ...]
Range = Sequence[Any]
"""The first version, the last one, whether that is included, and the status."""


class Record(NamedTuple):
    """A CVE record.

    Attributes:
        entries: the default status and the ranges of each entry that names versions.
        files: the files that the fix changes, or none if the record does not name them all.
    """

    id: str
    title: str
    severity: str
    files: Sequence[str]
    entries: Sequence[tuple[str, Sequence[Range]]]


class Verdict(NamedTuple):
    """The status of an upstream version, and the release of its series that has the fix."""

    status: Status
    fixed_version: str = ""
    undetermined: bool = False


def is_feed_file(name: str) -> bool:
    """Return whether a file in a directory or an archive belongs to the feed."""
    return _FILE.search(name) is not None and "cve/testing/" not in name


def parse(path: Path, latest: float) -> ReducedFeed:
    """Read CVE records. Raises MalformedError, OSError."""
    reducer = FeedReducer(latest)
    for member in feed_files.members(path, is_feed_file):
        reducer.saw_date(member.date)
        is_rejected = "rejected" in member.name.split("/")
        for record in JsonStream(member.read).records():
            _read_record(record, is_rejected, reducer)
    return reducer.finish()


def parse_rejected(path: Path, latest: float) -> ReducedFeed:
    """Read a list of rejected IDs, one on each line. Raises MalformedError, OSError."""
    reducer = FeedReducer(latest)
    for member in feed_files.members(path, lambda name: True):
        data = member.read(MAX_VALUE + 1)
        if len(data) > MAX_VALUE:
            raise MalformedError(f"it is larger than {mebibytes(MAX_VALUE)}")
        try:
            words = textfile.decode(data, "it").split()
        except textfile.TextError as error:
            raise MalformedError(error.message) from None
        for word in words:
            if not _CVE.fullmatch(word):
                raise MalformedError(f"{word[:40]!a} is not a CVE ID")
            reducer.count("list")
            reducer.add(_REJECTED, word)
    return reducer.finish()


def records(reduced: ReducedFeed) -> dict[str, Record]:
    """Return the records of a feed by ID."""
    return {row[0]: Record._make(row) for row in reduced.rows(_RECORDS)}


def rejected(reduced: ReducedFeed) -> frozenset[str]:
    """Return the IDs that a feed or a list rejects."""
    return frozenset(reduced.rows(_REJECTED))


def upstream_version(debian_version: str) -> str:
    """Return the kernel version in a Debian version, such as 6.12.9 for 6.12.9-1, or ""."""
    match = _VERSION.match(debian_version.rpartition(":")[2])
    return match[0] if match else ""


def is_same_series(one: str, other: str) -> bool:
    """Return whether two versions are of one stable series, such as 6.12."""
    return key(one)[:2] == key(other)[:2]


@functools.lru_cache(maxsize=1 << 14)
def key(version: str) -> Key:
    """Return the sort key of a kernel version, or () if it is none.

    The key has four parts and then the release candidate: 6.12-rc1 gives (6, 12, 0, 0, 1). A final
    release sorts after its candidates, and `6.12.*` after every version of its series.
    """
    if not (match := _VERSION.fullmatch(version)):
        return ()
    parts = [_LAST if part == "*" else int(part) for part in match[1].split(".")]
    padding = _LAST if parts[-1] == _LAST else 0
    parts += [padding] * (4 - len(parts))
    return (*parts, int(match[2]) if match[2] else _LAST)


def judge(record: Record, version: str) -> Verdict:
    """Return the status of an upstream version. What the record leaves unknown stays open."""
    ours = key(version)
    states = set()
    included_fixes: list[str] = []
    missing_fixes: list[str] = []
    for default, ranges in record.entries:
        state, included, missing = _judge_ranges(ranges, ours)
        states.add(state or default)
        included_fixes += included
        missing_fixes += missing
    if _AFFECTED in states:
        return Verdict(Status.OPEN, min(missing_fixes, key=key, default=""))
    if states != {_UNAFFECTED}:
        return Verdict(Status.OPEN, undetermined=True)
    if included_fixes:
        return Verdict(Status.FIXED, max(included_fixes, key=key))
    return Verdict(Status.NOT_AFFECTED)


def _judge_ranges(ranges: Sequence[Range], ours: Key) -> tuple[str, list[str], list[str]]:
    """Return a version's status in one entry or "", the fixes that it has, and those it lacks.

    The first range that has the version decides. A range shows a fix in two ways: "unaffected from
    6.12.5 to 6.12.*", or "affected from 6.12 to less than 6.12.5".
    """
    our_series = ours[:2]
    state = ""
    included_fixes: list[str] = []
    missing_fixes: list[str] = []
    for first, last, includes_last, status in ranges:
        start = key(first)
        end = key(last)
        is_in_range = start <= ours and (ours <= end if includes_last else ours < end)
        if is_in_range and not state:
            state = status
            if status == _UNAFFECTED and last.endswith("*"):
                included_fixes.append(first)
        elif status == _UNAFFECTED and start > ours and start[:2] == our_series:
            missing_fixes.append(first)
        if status == _AFFECTED and not includes_last and end[:2] == our_series:
            fixes = missing_fixes if end > ours else included_fixes
            fixes.append(last)
    return state, included_fixes, missing_fixes


def _read_record(record: Any, is_rejected: bool, reducer: FeedReducer) -> None:
    if not isinstance(record, dict) or "cveMetadata" not in record:
        raise MalformedError("it is not in the CVE Record Format 5")
    metadata = fields.get(record, "cveMetadata", dict)
    name = fields.identifier(metadata.get("cveId") or metadata.get("cveID"))
    reducer.saw_date(fields.timestamp(metadata, "dateUpdated"))
    if is_rejected or metadata.get("state") == "REJECTED":
        reducer.add(_REJECTED, name)
        return
    try:
        row = _linux_record(name, record)
    except MalformedError as error:
        raise MalformedError(f"{name}: {error}") from None
    if row is not None:
        reducer.count(FORMAT)
        reducer.add(_RECORDS, row)


def _linux_record(name: str, record: Any) -> Record | None:
    """Convert a published record, or return None if it names only other products."""
    cna = fields.get(fields.get(record, "containers", dict), "cna", dict)
    listed = fields.get(cna, "affected", list)
    affected = [product for product in listed if _is_linux(product)]
    if listed and not affected:
        return None
    file_lists = [fields.get(product, "programFiles", list) for product in affected]
    files = sorted({fields.checked_name(file) for names in file_lists for file in names})
    entries = [entry for product in affected if (entry := _entry(product))]
    return Record(name, fields.text(cna, "title"), _severity(cna), files, entries)


def _is_linux(affected: Any) -> bool:
    return fields.text(affected, "product").lower() in ("", "linux", "kernel", "linux kernel")


def _entry(affected: Any) -> tuple[str, list[Range]] | None:
    """Return the default status and the ranges, or None if the entry has only commits."""
    default = fields.name(affected, "defaultStatus") or _UNKNOWN
    listed = fields.get(affected, "versions", list)
    versions = [version for version in listed if fields.name(version, "versionType") != "git"]
    # If the default is "affected", even an entry with only commits says something about versions.
    if listed and not versions and default != _AFFECTED:
        return None
    ranges = [span for version in versions for span in _ranges(version)]
    if not all(key(first) and key(last) for first, last, _, _ in ranges):
        return _UNKNOWN, []  # A version cannot be read, so the entry clears no kernel.
    return default, ranges


def _ranges(version: Any) -> Iterator[Range]:
    """Convert an item such as `{"version": "6.1", "lessThan": "6.2", "status": "affected"}`.

    Each of its `changes` sets another status from some version on, and so starts a new range.
    """
    first = fields.name(version, "version")
    status = fields.name(version, "status") or _UNKNOWN
    less_than = fields.name(version, "lessThan")
    last = less_than or fields.name(version, "lessThanOrEqual") or first
    changes = [
        (fields.name(change, "at"), fields.name(change, "status") or _UNKNOWN)
        for change in fields.get(version, "changes", list)
    ]
    for at, new_status in sorted(changes, key=lambda change: key(change[0])):
        yield first, at, False, status
        first = at
        status = new_status
    yield first, last, not less_than, status


def _severity(cna: Any) -> str:
    ratings = set()
    for metric in fields.get(cna, "metrics", list):
        for name in ("cvssV4_0", "cvssV3_1", "cvssV3_0"):
            score = fields.get(metric, name, dict)
            given = fields.name(score, "baseSeverity").lower()
            vector = fields.get(score, "vectorString", str)[: fields.MAX_NAME]
            ratings.add(Severity(given) if given in _RATINGS else cvss.rating(vector))
    rated = ratings - {Severity.UNRATED}
    return max(rated, key=lambda rating: rating.rank, default=Severity.UNRATED).value
