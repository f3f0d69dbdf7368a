"""Present audits as text and as JSON, grouped by source package.

A `Report` is about one flavor of a release. Each `Finding` in it is the status of one vulnerability
in one source package. The finding's `basis` says who or what decided that status, and its
`binaries` are the shipped packages that have the code. A status `applies` if the release is or may
be vulnerable. `Threshold.counts(finding)` says whether a finding fails the audit.

A finding is `accepted` if it applies, but the vendor has decided to ship it. It is `undetermined`
if it is open only because nobody has examined it yet. A binary's `parts` say where the release has
it: in the image, or in some extensions or container images. A report's `gaps` are sentences that
say what the audit could not know.
"""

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
from services.lib.text.times import rfc3339

FORMAT = 1
ROWS = 5
"""How many findings of one source package the short text lists."""

_WIDTH = 100
_NAMES = 3
"""How many binary packages a heading of the short text names before it says "N more"."""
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
    """All that one run found.

    Attributes:
        notes: remarks about the vendor's decisions on vulnerabilities.
        holds: the packages that the brand keeps at a version, which updates therefore do not fix.
    """

    audits: Sequence[Audit]
    feeds: Sequence[FeedInfo]
    threshold: Threshold
    now: datetime.datetime
    notes: Sequence[str] = ()
    holds: Sequence[PackageHold] = ()

    def failing(self) -> list[str]:
        """Return the sorted IDs of the vulnerabilities that fail the audit."""
        findings = (finding for audit in self.audits for finding in audit.report.findings)
        return sorted({finding.id for finding in findings if self.threshold.counts(finding)})


def as_json(result: Result, *, everything: bool) -> dict[str, Any]:
    """Return the JSON document. Fixed findings are only counted, unless `everything` is set."""
    return {
        "format": FORMAT,
        "time": rfc3339(result.now),
        "passed": not result.failing(),
        "threshold": {"fail_on": result.threshold.fail_on, "severity": result.threshold.severity},
        "feeds": [
            {
                "name": feed.name,
                "format": feed.format,
                "location": feed.location,
                "date": rfc3339(feed.date),
                "age_seconds": _age(feed, result.now),
                "records": feed.records,
            }
            for feed in result.feeds
        ],
        "releases": [_release(audit, result.threshold, everything) for audit in result.audits],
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
    """Yield the short text: the findings that apply, and then counts of what it leaves out.

    A finding that Debian rates as unimportant is listed only if it fails the audit.
    """
    applying = [finding for finding in report.findings if finding.status.applies]
    listed = [
        finding
        for finding in applying
        if finding.severity is not Severity.UNIMPORTANT or threshold.counts(finding)
    ]
    for findings in _by_source(listed):
        yield from _source_lines(findings, everything=False, with_fixed=False)
    if unlisted := {finding.id for finding in applying} - {finding.id for finding in listed}:
        yield f"  Not listed: {len(unlisted):,} that Debian rates as unimportant."
    yield from _exclusions(report)


def _counts(report: Report) -> Counter[Status]:
    """Count the vulnerabilities by status.

    A vulnerability that is in several packages counts once, with its most urgent status. If it is
    fixable in one package and fixed in another, it counts as fixable.
    """
    order = {status: rank for rank, status in enumerate(Status)}
    least_first = sorted(report.findings, key=lambda finding: order[finding.status], reverse=True)
    # `Status` lists the most urgent first. In this dictionary, the last finding of an ID wins.
    return Counter({finding.id: finding.status for finding in least_first}.values())


def _summary(report: Report) -> str:
    counts = _counts(report)
    return ", ".join(f"{counts[status]:,} {_word(status)}" for status in Status)


def _word(status: Status) -> str:
    return status.value.replace("_", " ")


def _by_source(findings: Iterable[Finding]) -> Iterator[list[Finding]]:
    """Group findings by source package and version.

    Findings in statically linked copies of a package's code form groups of their own, which come
    last.
    """

    def key(finding: Finding) -> tuple[bool, str, str]:
        return _is_static(finding), finding.source, finding.source_version

    return (list(group) for _, group in itertools.groupby(sorted(findings, key=key), key))


def _is_static(finding: Finding) -> bool:
    return bool(finding.binaries) and finding.binaries[0].static


def _binaries(findings: Sequence[Finding]) -> list[Binary]:
    distinct_lists = {finding.binaries for finding in findings}
    return sorted({binary for binaries in distinct_lists for binary in binaries})


def _source_lines(
    findings: Sequence[Finding], *, everything: bool, with_fixed: bool
) -> Iterator[str]:
    """Yield the heading and the rows of one source package.

    By default, there are at most `ROWS` rows of one line each, for findings that apply.

    Args:
        everything: list all findings that are not fixed, each with its reasons.
        with_fixed: together with `everything`, list the fixed findings too.
    """
    if not everything:
        shown = [finding for finding in findings if finding.status.applies]
    else:
        shown = [
            finding for finding in findings if with_fixed or finding.status is not Status.FIXED
        ]
    if not shown:
        return
    shown.sort(key=_urgency)
    binaries = _binaries(findings)
    yield f"  {printable(_heading(findings[0], binaries, everything=everything))}"
    listed = shown if everything else shown[:ROWS]
    rows = table_lines(
        (finding.id, _state(finding), finding.severity, finding.summary) for finding in listed
    )
    for finding, row in zip(listed, rows, strict=True):
        if not everything:
            yield f"    {row}" if len(row) <= _WIDTH - 4 else f"    {row[: _WIDTH - 5]}…"
            continue
        yield f"    {row}"
        yield from _reason_lines(finding, binaries)
    if len(shown) > len(listed):
        yield f"    and {len(shown) - len(listed):,} more"


def _heading(first: Finding, binaries: Sequence[Binary], *, everything: bool) -> str:
    names = list(dict.fromkeys(binary.name for binary in binaries))
    if len(names) > _NAMES + 1 and not everything:  # "1 more" would be no shorter than the name.
        names[_NAMES:] = [f"{len(names) - _NAMES} more"]
    parts = ", ".join(dict.fromkeys(part for binary in binaries for part in binary.parts))
    how = "linked into" if _is_static(first) else "in"
    return f"{first.source} {first.source_version}, {how} {', '.join(names)} ({parts})"


def _reason_lines(finding: Finding, binaries: Sequence[Binary]) -> Iterator[str]:
    if len(finding.binaries) < len(binaries):
        yield from _wrapped(f"Only in {', '.join(b.name for b in finding.binaries)}.")
    prefix = "Decision: " if finding.basis is Basis.DECISION else ""
    for text in filter(None, (prefix + finding.evidence, finding.note)):
        yield from _wrapped(text)


def _urgency(finding: Finding) -> tuple[int, bool, float, str]:
    """Return a key that sorts by status, then unaccepted before accepted, then by severity.

    An unrated finding ranks between high and medium.
    """
    is_unrated = finding.severity is Severity.UNRATED
    rank = Severity.MEDIUM.rank + 0.5 if is_unrated else finding.severity.rank
    return list(Status).index(finding.status), finding.accepted, -rank, finding.id


def _state(finding: Finding) -> str:
    if finding.status is Status.FIXABLE:
        state = f"fixable with {finding.fixed_version}"
    elif finding.status is Status.FIXED:
        state = f"fixed since {finding.fixed_version}"
    elif finding.status is Status.OPEN and finding.fixed_version:
        # The source has a fix, but no package that links it in has been rebuilt with it yet.
        state = "open, needs a rebuild"
    else:
        state = "undetermined" if finding.undetermined else _word(finding.status)
    return f"{state}, accepted" if finding.accepted else state


def _exclusions(report: Report) -> Iterator[str]:
    """Yield how many vulnerabilities do not affect the release, for each reason.

    A vulnerability that does not affect one package, but applies to another, is not counted.
    """
    applying = {finding.id for finding in report.findings if finding.status.applies}
    excluded = {
        finding.id: finding.basis
        for finding in report.findings
        if finding.status is Status.NOT_AFFECTED and finding.id not in applying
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
    report = audit.report
    counts = _counts(audit.report)
    listed = (
        finding for finding in report.findings if everything or finding.status is not Status.FIXED
    )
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
                "findings": [_finding(finding, threshold) for finding in findings],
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
        "binaries": [binary.name for binary in finding.binaries],
        "fixed_version": finding.fixed_version or None,
        "justification": finding.justification or None,
        "evidence": finding.evidence or None,
        "note": finding.note or None,
        "undetermined": finding.undetermined,
        "accepted": finding.accepted,
        "fails": threshold.counts(finding),
    }
