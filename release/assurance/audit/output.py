"""Present audits as text and as JSON, grouped by source package.

A `Report` is about one flavor of a release. Each `Finding` in it is the status of one vulnerability
in one source package. Its `basis` says what that status rests on. A status `applies` if the release
is or may be vulnerable. The `Threshold` decides which findings fail the audit.
"""

from __future__ import annotations

import datetime
import itertools
import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from release.assurance.audit.model import Basis, Binary, FeedInfo, Finding, Report, Severity, Status
from release.assurance.audit.settings import Threshold
from release.branding.brand.holds import PackageHold
from services.lib.cli.durations import format_age
from services.lib.cli.table import table_lines
from services.lib.release import variants
from services.lib.text.controls import printable
from services.lib.text.plural import counted
from services.lib.trust.layout import format_time

FORMAT = 1
ROWS = 5
"""How many findings of one source package the short text lists."""

_WIDTH = 100
_NAMES = 3
_REASONS = {
    Basis.BUILD: "the kernel's build does not use their files",
    Basis.DECISION: "the vendor has decided so",
    Basis.DEBIAN: "Debian says so",
    Basis.PYTHON: "the Python feed says so",
}


@dataclass(frozen=True, slots=True)
class Audit:
    """A report, with the channels whose newest release it is about. `title` names that release."""

    title: str
    channels: tuple[str, ...]
    report: Report


@dataclass(frozen=True, slots=True)
class Result:
    """All that one run found. `notes` are about the vendor's decisions."""

    audits: Sequence[Audit]
    feeds: Sequence[FeedInfo]
    threshold: Threshold
    now: datetime.datetime
    notes: Sequence[str] = ()
    holds: Sequence[PackageHold] = ()

    def failing(self) -> list[str]:
        """Return the sorted IDs of the vulnerabilities that fail the audit."""
        findings = (each for audit in self.audits for each in audit.report.findings)
        return sorted({each.id for each in findings if self.threshold.counts(each)})


def as_json(result: Result, *, everything: bool) -> dict[str, Any]:
    """Return the JSON document. Fixed findings are only counted, unless `everything` is set."""
    return {
        "format": FORMAT,
        "time": format_time(result.now),
        "passed": not result.failing(),
        "threshold": {"fail_on": result.threshold.fail_on, "severity": result.threshold.severity},
        "feeds": [
            {
                "name": each.name,
                "format": each.format,
                "location": each.location,
                "date": format_time(each.date),
                "age_seconds": _age(each, result.now),
                "records": each.records,
            }
            for each in result.feeds
        ],
        "releases": [_release(each, result.threshold, everything) for each in result.audits],
        "notes": list(result.notes),
        "holds": [asdict(hold) for hold in result.holds],
    }


def as_text(result: Result, *, everything: bool, detailed: bool = False) -> Iterator[str]:
    """Yield the lines of the text.

    Args:
        everything: list every finding that is not fixed, with its reasons.
        detailed: list the fixed ones too.
    """
    for feed in result.feeds:
        age = format_age(_age(feed, result.now), prose=True)
        what = f"{feed.name.title()} feed: {age} old, {counted(feed.records, 'record')}"
        yield printable(f"{what}, {feed.location}")
    for audit in result.audits:
        report = audit.report
        channels = f" ({', '.join(audit.channels)})" if audit.channels else ""
        yield ""
        variant = variants.named(report.flavor)
        yield printable(f"{audit.title}{channels}, {variant.title}: {_summary(report)}")
        if everything or detailed:
            for findings in _by_source(report.findings):
                yield from _source_lines(findings, everything=True, with_fixed=detailed)
        else:
            yield from _short_lines(report, result.threshold)
        for gap in report.gaps:
            yield from _wrapped(f"Not known: {gap}", "  ", "    ")
    if not (everything or detailed):
        yield from ("", "--all lists every finding with its reason, and --cve ID explains one.")
    for note in (*result.notes, *map(str, result.holds)):
        yield ""
        yield from _wrapped(note, "", "")


def _short_lines(report: Report, threshold: Threshold) -> Iterator[str]:
    applying = [each for each in report.findings if each.status.applies]
    listed = [
        each
        for each in applying
        if each.severity is not Severity.UNIMPORTANT or threshold.counts(each)
    ]
    for findings in _by_source(listed):
        yield from _source_lines(findings, everything=False, with_fixed=False)
    if unlisted := {each.id for each in applying} - {each.id for each in listed}:
        yield f"  Not listed: {len(unlisted):,} that Debian rates as unimportant."
    yield from _exclusions(report)


def _counts(report: Report) -> Counter[Status]:
    """Count vulnerabilities. One that is in several packages counts once, at its most urgent."""
    order = {status: rank for rank, status in enumerate(Status)}
    least_first = sorted(report.findings, key=lambda each: order[each.status], reverse=True)
    return Counter({each.id: each.status for each in least_first}.values())


def _summary(report: Report) -> str:
    counts = _counts(report)
    return ", ".join(f"{counts[status]:,} {_word(status)}" for status in Status)


def _word(status: Status) -> str:
    return status.value.replace("_", " ")


def _by_source(findings: Iterable[Finding]) -> Iterator[list[Finding]]:
    """Group findings by source package, and those about linked code apart from the others."""

    def key(each: Finding) -> tuple[bool, str, str]:
        return _is_static(each), each.source, each.source_version

    return (list(group) for _, group in itertools.groupby(sorted(findings, key=key), key))


def _is_static(finding: Finding) -> bool:
    return bool(finding.binaries) and finding.binaries[0].static


def _binaries(findings: Sequence[Finding]) -> list[Binary]:
    return sorted({binary for own in {each.binaries for each in findings} for binary in own})


def _source_lines(
    findings: Sequence[Finding], *, everything: bool, with_fixed: bool
) -> Iterator[str]:
    """Yield the heading and the rows of one source package. `everything` is as in `as_text`."""
    shown = [
        each
        for each in findings
        if each.status.applies or (everything and (with_fixed or each.status is not Status.FIXED))
    ]
    if not shown:
        return
    shown.sort(key=_urgency)
    binaries, first = _binaries(findings), findings[0]
    names = list(dict.fromkeys(each.name for each in binaries))
    if len(names) > _NAMES + 1 and not everything:
        names[_NAMES:] = [f"{len(names) - _NAMES} more"]
    parts = ", ".join(dict.fromkeys(part for each in binaries for part in each.parts))
    how = "linked into" if _is_static(first) else "in"
    heading = f"{first.source} {first.source_version}, {how} {', '.join(names)} ({parts})"
    yield f"  {printable(heading)}"
    listed = shown if everything else shown[:ROWS]
    rows = table_lines((each.id, _state(each), each.severity, each.summary) for each in listed)
    for finding, row in zip(listed, rows, strict=True):
        if not everything:
            yield f"    {row}" if len(row) <= _WIDTH - 4 else f"    {row[: _WIDTH - 5]}…"
            continue
        yield f"    {row}"
        if len(finding.binaries) < len(binaries):
            yield from _wrapped(f"Only in {', '.join(b.name for b in finding.binaries)}.")
        prefix = "Decision: " if finding.basis is Basis.DECISION else ""
        for text in filter(None, (prefix + finding.evidence, finding.note)):
            yield from _wrapped(text)
    if len(shown) > len(listed):
        yield f"    and {len(shown) - len(listed):,} more"


def _urgency(finding: Finding) -> tuple[int, bool, float, str]:
    """Return the sort key of a finding. An unrated one ranks between high and medium."""
    is_unrated = finding.severity is Severity.UNRATED
    rank = Severity.MEDIUM.rank + 0.5 if is_unrated else finding.severity.rank
    return list(Status).index(finding.status), finding.accepted, -rank, finding.id


def _state(finding: Finding) -> str:
    if finding.status is Status.FIXABLE:
        state = f"fixable with {finding.fixed_version}"
    elif finding.status is Status.FIXED:
        state = f"fixed since {finding.fixed_version}"
    elif finding.status is Status.OPEN and finding.fixed_version:
        state = "open, needs a rebuild"
    else:
        state = "undetermined" if finding.undetermined else _word(finding.status)
    return f"{state}, accepted" if finding.accepted else state


def _exclusions(report: Report) -> Iterator[str]:
    """Yield how many vulnerabilities do not affect the release, for each reason."""
    applying = {each.id for each in report.findings if each.status.applies}
    excluded = {
        each.id: each.basis
        for each in report.findings
        if each.status is Status.NOT_AFFECTED and each.id not in applying
    }
    counts = Counter(excluded.values())
    for basis, reason in _REASONS.items():
        if counts[basis]:
            yield f"  Not affected by {counts[basis]:,}, because {reason}."


def _wrapped(text: str, first: str = "      ", rest: str = "      ") -> list[str]:
    return textwrap.wrap(
        printable(text),
        _WIDTH,
        initial_indent=first,
        subsequent_indent=rest,
        break_long_words=False,
        break_on_hyphens=False,
    )


def _age(feed: FeedInfo, now: datetime.datetime) -> int:
    return max(0, int((now - feed.date).total_seconds()))


def _release(audit: Audit, threshold: Threshold, everything: bool) -> dict[str, Any]:
    report, counts = audit.report, _counts(audit.report)
    listed = (each for each in report.findings if everything or each.status is not Status.FIXED)
    return {
        "version": report.version,
        "channels": list(audit.channels),
        **variants.named(report.flavor).as_json(),
        "counts": {status.value: counts[status] for status in Status},
        "gaps": list(report.gaps),
        "sources": [
            {
                "name": findings[0].source,
                "version": findings[0].source_version,
                "static": _is_static(findings[0]),
                "binaries": [
                    {"name": b.name, "version": b.version, "purl": b.purl, "parts": list(b.parts)}
                    for b in _binaries(findings)
                ],
                "findings": [_finding(each, threshold) for each in findings],
            }
            for findings in _by_source(listed)
        ],
    }


def _finding(finding: Finding, threshold: Threshold) -> dict[str, Any]:
    return {
        "id": finding.id,
        "aliases": list(finding.aliases),
        "status": finding.status,
        "basis": finding.basis,
        "severity": finding.severity,
        "summary": finding.summary,
        "binaries": [each.name for each in finding.binaries],
        "fixed_version": finding.fixed_version or None,
        "justification": finding.justification or None,
        "evidence": finding.evidence or None,
        "note": finding.note or None,
        "undetermined": finding.undetermined,
        "accepted": finding.accepted,
        "fails": threshold.counts(finding),
    }
