"""The vulnerabilities of Python packages: OSV records of the ecosystem PyPI.

OSV is specified at ossf.github.io/osv-schema, and the order of versions in PEP 440. GitHub and the
PyPA often both have a record of one vulnerability. It is named by its CVE ID, if it has one.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from packaging.utils import canonicalize_name
from packaging.version import InvalidVersion, Version

from release.assurance.audit import cvss, debian, feed_files, fields
from release.assurance.audit.json_stream import JsonStream, MalformedError
from release.assurance.audit.model import PYPI, Basis, Finding, Severity, Source, Status
from release.assurance.audit.reduced_feed import FeedReducer, ReducedFeed

_EVENTS = ("fixed", "introduced", "last_affected")
"""In the order in which events of one version apply."""
_GITHUB_RATINGS = {
    "LOW": Severity.LOW,
    "MODERATE": Severity.MEDIUM,
    "HIGH": Severity.HIGH,
    "CRITICAL": Severity.CRITICAL,
}

_Events = Sequence[Sequence[str]]
"""The kind and the version of each event of a range."""


class _AffectedPackage(NamedTuple):
    """What one record says about one package. `versions` are separated by spaces."""

    id: str
    ranges: Sequence[_Events]
    versions: str
    severity: str
    summary: str
    aliases: Sequence[str]
    is_withdrawn: bool


def parse(path: Path, latest: float) -> ReducedFeed:
    """Read a feed. Raises MalformedError, OSError."""
    reducer = FeedReducer(latest)
    for member in feed_files.members(path, debian.is_feed_file):
        reducer.saw_date(member.date)
        for record in JsonStream(member.read).records():
            _read(record, reducer)
    reduced = reducer.finish()
    if not reduced.groups:
        raise MalformedError("it has no OSV record of the ecosystem PyPI")
    return reduced


def findings(reduced: ReducedFeed, wheel: Source) -> Iterator[Finding]:
    """Yield a package's findings. Where records disagree, the most urgent status counts."""
    by_id: dict[str, list[Finding]] = {}
    for row in map(_AffectedPackage._make, reduced.rows(wheel.name.removeprefix(PYPI))):
        by_id.setdefault(row.id, []).append(_finding(row, wheel))
    for duplicates in by_id.values():
        urgent = min(duplicates, key=lambda finding: list(Status).index(finding.status))
        # A record may have a row for each series of versions. The rows of other series then say
        # "not affected", and must not hide that ours says "fixed".
        if urgent.status is Status.NOT_AFFECTED:
            urgent = next((entry for entry in duplicates if entry.status is Status.FIXED), urgent)
        aliases = tuple(sorted({name for finding in duplicates for name in finding.aliases}))
        yield replace(
            urgent, aliases=aliases, severity=_highest([finding.severity for finding in duplicates])
        )


def _finding(row: _AffectedPackage, wheel: Source) -> Finding:
    """Judge a wheel by one record. The finding stays open unless the record clears it."""
    where = (wheel.name, wheel.version, wheel.binaries)
    finding = Finding(
        row.id, *where, Status.OPEN, Basis.PYTHON, Severity(row.severity), row.summary
    )
    finding = replace(finding, aliases=tuple(row.aliases))
    if row.is_withdrawn:
        return _not_affected(
            replace(finding, severity=Severity.UNRATED), "The record was withdrawn."
        )
    return _by_version(finding, row, wheel.version)


def _by_version(finding: Finding, row: _AffectedPackage, version: str) -> Finding:
    """Take an open finding, and give it the status that a record has for our version.

    A record names the affected versions by ranges, by a list, or by both. Either is enough to keep
    the finding open. To clear it, the record must name some versions, and our version and all
    ranges must be readable.
    """
    ours = _parsed(version)
    readable = [part for events in row.ranges for part in _readable_parts(events)]
    verdicts = [_judge(events, ours) for events in readable] if ours else []
    for verdict in verdicts:
        if verdict.status.applies:
            return replace(finding, status=verdict.status, fixed_version=verdict.fixed_version)
    listed = row.versions.split()
    if version in listed or (ours and ours in map(_parsed, listed)):
        return finding
    if not (ours and all(map(_is_readable, row.ranges))):
        return replace(finding, undetermined=True, note="the feed's versions cannot be compared")
    if not (verdicts or row.versions):
        return replace(finding, undetermined=True, note="the record names no versions")
    if fixes := [verdict.fixed_version for verdict in verdicts if verdict.fixed_version]:
        return replace(finding, status=Status.FIXED, fixed_version=max(fixes, key=Version))
    return _not_affected(finding, "The record lists only other versions as affected.")


def _parsed(text: str) -> Version | None:
    try:
        return Version(text)
    except InvalidVersion:
        return None


def _is_readable(events: _Events) -> bool:
    return all(_parsed(text) for _, text in events)


def _readable_parts(events: _Events) -> list[_Events]:
    """Return a range, or if it has an invalid version, its intervals that have none.

    An interval is an `introduced` event and the event after it.
    """
    if _is_readable(events):
        return [events]
    starts = (index for index, (kind, _) in enumerate(events) if kind == "introduced")
    return list(filter(_is_readable, (events[start : start + 2] for start in starts)))


def _not_affected(finding: Finding, evidence: str) -> Finding:
    return replace(
        finding,
        status=Status.NOT_AFFECTED,
        justification="vulnerable_code_not_present",
        evidence=evidence,
    )


def _judge(events: _Events, ours: Version) -> debian.Verdict:
    """Replay a range's events up to our version. The first later `fixed` event names the fix."""
    verdict = debian.Verdict(Status.NOT_AFFECTED)
    in_order = sorted(events, key=lambda event: (Version(event[1]), _EVENTS.index(event[0])))
    for kind, text in in_order:
        if Version(text) > ours:
            if kind == "fixed" and verdict.status.applies:
                return debian.Verdict(Status.FIXABLE, text)
        elif kind == "introduced":
            verdict = debian.Verdict(Status.OPEN)
        elif kind == "fixed":
            verdict = debian.Verdict(Status.FIXED, text)
        elif Version(text) < ours:  # The kind is `last_affected`.
            verdict = debian.Verdict(Status.NOT_AFFECTED)
    return verdict


def _read(record: Any, reducer: FeedReducer) -> None:
    if not isinstance(record, dict) or "id" not in record:
        raise MalformedError("it does not consist of OSV records")
    reducer.count(debian.OSV)
    reducer.saw_date(fields.timestamp(record, "modified"))
    known = [fields.identifier(record["id"])]
    known += (fields.checked_name(name).strip() for name in fields.get(record, "aliases", list))
    names = _preferred(known)
    aliases = [name for name in known if name not in names]
    is_withdrawn = bool(record.get("withdrawn"))
    summary = fields.text(record, "summary") or fields.text(record, "details")
    for affected in fields.get(record, "affected", list):
        package = fields.get(affected, "package", dict)
        if fields.name(package, "ecosystem") != "PyPI":
            continue
        ranges = [
            _events(span)
            for span in fields.get(affected, "ranges", list)
            if fields.name(span, "type") in ("ECOSYSTEM", "SEMVER")
        ]
        versions = " ".join(map(str, fields.get(affected, "versions", list)))
        for name in names:
            row = _AffectedPackage(
                name, ranges, versions, _severity(record), summary, aliases, is_withdrawn
            )
            reducer.add(canonicalize_name(fields.get(package, "name", str)), row)


def _events(span: Any) -> _Events:
    events = fields.get(span, "events", list)
    return [
        (kind, text) for event in events for kind in _EVENTS if (text := fields.name(event, kind))
    ]


def _preferred(known: list[str]) -> list[str]:
    """Return a record's CVE IDs, or else its GHSA IDs, or else its own ID, which comes first."""
    for prefix in ("CVE-", "GHSA-"):
        if names := [name for name in known if name.startswith(prefix)]:
            return [fields.identifier(name) for name in names]
    return known[:1]


def _severity(record: Any) -> Severity:
    scores = (fields.get(score, "score", str) for score in fields.get(record, "severity", list))
    ratings = [cvss.rating(score[: fields.MAX_NAME]) for score in scores]
    label = str(fields.get(record, "database_specific", dict).get("severity"))
    return _highest([*ratings, _GITHUB_RATINGS.get(label, Severity.UNRATED)])


def _highest(ratings: Sequence[Severity]) -> Severity:
    rated = (rating for rating in ratings if rating is not Severity.UNRATED)
    return max(rated, key=lambda rating: rating.rank, default=Severity.UNRATED)
