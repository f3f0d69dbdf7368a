"""Compare the contents of a release with the feeds and the vendor's decisions. This is pure.

Both Debian's feed and the kernel's own CVE records cover the kernel. Where they disagree, a
vulnerability stays open, unless one of them names a fix that this kernel certainly has.
"""

import datetime
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from release.assurance.audit import debian, evidence, kernel, pypi
from release.assurance.audit.feeds import Feeds
from release.assurance.audit.model import (
    LINUX,
    AuditError,
    Basis,
    Contents,
    Finding,
    Report,
    Severity,
    Source,
    Status,
)
from release.assurance.audit.settings import Decision, Ruling
from services.lib.release import variants

_NOT_PRESENT = "vulnerable_code_not_present"
_PRECEDENCE = (Ruling.AFFECTED, Ruling.ACCEPTED, Ruling.NOT_AFFECTED)
"""Decisions under different aliases may disagree. The most cautious one counts."""
_MAX_LAG = 10
"""By how many stable releases the newest fix in the kernel feed may lag behind our kernel.

Nearly every stable kernel fixes CVEs, whose records follow within a few releases.
"""


def assess(
    contents: Contents, feeds: Feeds, decisions: Sequence[Decision], today: datetime.date
) -> Report:
    """Return all findings of one flavor of a release.

    Raises:
        AuditError: the Debian feed does not cover the release.
    """
    _require(feeds, contents.debian)
    in_force: dict[tuple[str, str], list[Decision]] = {}
    for decision in decisions:
        if not decision.has_expired(today) and decision.covers(variants.named(contents.flavor)):
            in_force.setdefault((decision.id, decision.package), []).append(decision)
    findings: list[Finding] = []
    undecided = list(_of_feeds(contents, feeds))
    alias_counts = Counter(
        (name, finding.source) for finding in undecided for name in finding.aliases
    )
    for finding in undecided:
        # An alias of several vulnerabilities does not say which one the vendor has examined.
        names = [
            name
            for name in finding.ids
            if name == finding.id or alias_counts[name, finding.source] == 1
        ]
        matching = [entry for name in names for entry in in_force.get((name, finding.source), ())]
        if matching:
            findings += _decided(finding, matching)
        else:
            findings.append(finding)
    findings.sort(key=lambda each: (each.source, each.id))
    gaps = (*_outdated_records(contents, feeds), *contents.gaps, *_gaps(contents, feeds))
    return Report(contents.version, contents.flavor, tuple(findings), feeds.info, gaps)


def fixed_between(feeds: Feeds, release: str, source: str, old: str, new: str) -> tuple[str, ...]:
    """Return the IDs that apply to one version of a source package, and are fixed in another.

    Raises:
        AuditError: the Debian feed does not cover the Debian release with the number `release`.
    """
    _require(feeds, release)

    def findings(version: str) -> Iterator[Finding]:
        package = Source(source, version, (), kernel=source == LINUX)
        find = _of_kernel if package.kernel else _of_package
        return find(package, Contents("", "", release, (package,)), feeds)

    before = {finding.id for finding in findings(old) if finding.status.applies}
    return tuple(
        sorted(before & {finding.id for finding in findings(new) if not finding.status.applies})
    )


def idle_decisions(
    decisions: Sequence[Decision], reports: Sequence[Report], today: datetime.date
) -> Iterator[str]:
    """Yield a sentence for each decision that has changed none of the reports."""
    decided = {
        (name, finding.source, finding.evidence)
        for report in reports
        for finding in report.findings
        if finding.basis is Basis.DECISION
        for name in finding.ids
    }
    for decision in decisions:
        what = f"The decision about {decision.id} in {decision.package}"
        if decision.has_expired(today):
            yield f"{what} expired on {decision.expires}, and no longer counts."
        elif (decision.id, decision.package, decision.reason) not in decided:
            yield f"{what} changes no finding. Is it fixed, or has its source package another name?"


def why_no_finding(name: str, feeds: Feeds) -> str:
    """Return a sentence about a vulnerability that no report mentions."""
    if name in feeds.rejected:
        return f"{name} was rejected."
    if name in feeds.kernel_records:
        return f"The kernel's record of {name} lists this kernel's version as not affected."
    return (
        f"The feeds do not list {name} for any audited package."
        " It may be too new for them, or its record was withdrawn."
    )


def _require(feeds: Feeds, release: str) -> None:
    if release not in feeds.debian_releases:
        raise AuditError(
            f"the Debian feed has no entry for Debian {release}",
            "name a feed that covers it with --debian-feed",
        )


def _of_feeds(contents: Contents, feeds: Feeds) -> Iterator[Finding]:
    for source in contents.sources:
        find = _of_kernel if source.kernel else _of_package
        yield from find(source, contents, feeds)
    if feeds.of_python:
        for wheel in contents.wheels:
            yield from pypi.findings(feeds.of_python, wheel)


def _of_package(source: Source, contents: Contents, feeds: Feeds) -> Iterator[Finding]:
    for entry in feeds.entries(source.debian or contents.debian, source.name):
        # The source package linux also gives packages other than the booted kernel. The CVEs that
        # the kernel's team has rejected are skipped for those too.
        if source.name != LINUX or entry.id not in feeds.rejected:
            yield _by_debian(source, entry, debian.judge(entry, source.version))


def _by_debian(source: Source, entry: debian.Entry, verdict: debian.Verdict) -> Finding:
    status = verdict.status
    notes = [entry.note]
    if status is Status.FIXED:  # Nearly all are, so this path is short.
        severity = Severity(entry.severity)
        where = (source.name, source.version, source.binaries)
        return Finding(
            entry.id, *where, status, Basis.DEBIAN, severity, entry.summary, verdict.fixed_version
        )
    if status is Status.FIXABLE and any(binary.static for binary in source.binaries):
        status = Status.OPEN
        notes.append("Debian has fixed the source, but must rebuild the packages that link it")
    is_excluded = status is Status.NOT_AFFECTED
    return Finding(
        entry.id,
        source.name,
        source.version,
        source.binaries,
        status,
        severity=Severity(entry.severity),
        summary=entry.summary,
        fixed_version=verdict.fixed_version,
        justification=_NOT_PRESENT if is_excluded else "",
        evidence="Debian lists this version as not affected." if is_excluded else "",
        note="; ".join(filter(None, notes)) if status.applies else "",
        undetermined=entry.undetermined and status is Status.OPEN,
    )


def _of_kernel(source: Source, contents: Contents, feeds: Feeds) -> Iterator[Finding]:
    """Yield the booted kernel's findings, each by its own record or else by Debian's entry."""
    records = feeds.kernel_records
    upstream = kernel.upstream_version(source.version)
    entries = {entry.id: entry for entry in feeds.entries(contents.debian, source.name)}
    verdicts = feeds.kernel_verdicts(upstream)
    for name in (entries.keys() | records.keys()) - feeds.rejected:
        record = records.get(name)
        entry = entries.get(name)
        of_debian = None if entry is None else debian.judge(entry, source.version)
        finding = None
        if record is not None:
            finding = _by_record(source, record, verdicts[name], of_debian, contents.debian_kernel)
        if finding is None and entry is not None and of_debian is not None:
            finding = _by_debian(source, entry, of_debian)
        if finding is not None and finding.status.applies:
            yield _examined(finding, record, entry, contents)
        elif finding is not None:
            yield finding


def _by_record(
    source: Source,
    record: kernel.Record,
    verdict: kernel.Verdict,
    of_debian: debian.Verdict | None,
    is_debian_kernel: bool,
) -> Finding | None:
    """Return the finding by the kernel's own record, or None if Debian's verdict counts."""
    if verdict.status is Status.NOT_AFFECTED:
        return None
    if of_debian is not None and _debian_prevails(source, verdict, of_debian, is_debian_kernel):
        return None
    return Finding(
        record.id,
        source.name,
        source.version,
        source.binaries,
        verdict.status,
        Basis.KERNEL_RECORD,
        Severity(record.severity),
        record.title,
        verdict.fixed_version if verdict.status is Status.FIXED else "",
        note=_record_note(verdict, of_debian),
        undetermined=verdict.undetermined,
    )


def _debian_prevails(
    source: Source, verdict: kernel.Verdict, of_debian: debian.Verdict, is_debian_kernel: bool
) -> bool:
    """Return whether Debian's verdict counts in place of `verdict`, that of the kernel's record.

    It does if both say that the vulnerability does not apply, or if Debian has a fix that we lack.
    Against a record that says "open", it also does in two cases:

    - Debian says "fixed", and either the fix is in our stable series or the record is undetermined.
    - Debian says "not affected", and the kernel is Debian's own build, with Debian's options.
    """
    both_clear_it = not (verdict.status.applies or of_debian.status.applies)
    if both_clear_it or of_debian.status is Status.FIXABLE:
        return True
    if verdict.status is not Status.OPEN:
        return False
    if of_debian.status is Status.FIXED:
        # Within a series, Debian adds fixes of its own. One from an older series may be lost.
        fixed_in = kernel.upstream_version(of_debian.fixed_version)
        ours = kernel.upstream_version(source.version)
        return verdict.undetermined or kernel.is_same_series(fixed_in, ours)
    return of_debian.status is Status.NOT_AFFECTED and is_debian_kernel


def _record_note(verdict: kernel.Verdict, of_debian: debian.Verdict | None) -> str:
    """Return the note of a finding in which the kernel's record prevails."""
    if verdict.status is not Status.OPEN:
        return ""
    if verdict.fixed_version:
        return f"Linux {verdict.fixed_version} has the fix"
    if of_debian is not None and of_debian.status is Status.FIXED:
        return f"Debian lists it as fixed in {of_debian.fixed_version}, but the kernel does not"
    if of_debian is not None and of_debian.status is Status.NOT_AFFECTED:
        return "Debian's own kernel is not affected, but this one has other options"
    return ""


def _examined(
    finding: Finding, record: kernel.Record | None, entry: debian.Entry | None, contents: Contents
) -> Finding:
    """Rate a kernel finding that applies by its version, and look at the build's evidence."""
    severity = Severity(entry.severity) if entry else Severity.UNRATED
    # Debian calls a flaw unimportant if its own kernel lacks the option.
    if severity is Severity.UNRATED or (
        severity is Severity.UNIMPORTANT and not contents.debian_kernel
    ):
        severity = Severity(record.severity) if record else Severity.UNRATED
    summary = record.title if record and record.title else finding.summary
    note = finding.note or (entry.note if entry else "")
    finding = replace(finding, severity=severity, summary=summary, note=note)
    if record is None or contents.kernel_inputs is None:
        return finding
    examined = evidence.examine(record.files, contents.kernel_inputs)
    if examined.use is not evidence.Use.NOT_BUILT:
        return replace(finding, evidence=examined.text)
    return replace(
        finding,
        status=Status.NOT_AFFECTED,
        basis=Basis.BUILD,
        justification=_NOT_PRESENT,
        evidence=examined.text,
        undetermined=False,
    )


def _decided(finding: Finding, decisions: Iterable[Decision]) -> Iterator[Finding]:
    """Apply decisions. One that names only some of the binaries splits the finding."""
    undecided = finding.binaries
    for decision in sorted(decisions, key=lambda ruling: _PRECEDENCE.index(ruling.status)):
        named = decision.binaries
        chosen = tuple(binary for binary in undecided if not named or binary.name in named)
        is_in_scope = not decision.versions or finding.source_version in decision.versions
        if chosen and is_in_scope and (changed := _ruled(finding, decision)):
            yield replace(changed, binaries=chosen, basis=Basis.DECISION, evidence=decision.reason)
            undecided = tuple(binary for binary in undecided if binary not in chosen)
    if undecided:
        yield replace(finding, binaries=undecided)


def _ruled(finding: Finding, decision: Decision) -> Finding | None:
    """Return the finding with the decision's status, or None if the decision has no effect."""
    if finding.status is Status.FIXED:
        return None
    if decision.status is Ruling.AFFECTED:
        reopened = Status.FIXABLE if finding.fixed_version else Status.OPEN
        status = finding.status if finding.status.applies else reopened
        return replace(finding, status=status, justification="", undetermined=False)
    if not finding.status.applies:
        return None
    if decision.status is Ruling.ACCEPTED:
        return replace(finding, accepted=True, undetermined=False)
    return replace(
        finding,
        status=Status.NOT_AFFECTED,
        justification=decision.justification,
        undetermined=False,
    )


def _outdated_records(contents: Contents, feeds: Feeds) -> Iterator[str]:
    """Notice an old kernel feed by its content, because copying it renews its files' times."""
    kernels = (source for source in contents.sources if source.kernel)
    for ours in sorted({kernel.upstream_version(source.version) for source in kernels}):
        fixes = {verdict.fixed_version for verdict in feeds.kernel_verdicts(ours).values()}
        in_series = (version for version in fixes if kernel.is_same_series(version, ours))
        newest = max(in_series, key=kernel.key, default=ours)
        releases_behind = kernel.key(ours)[2] - kernel.key(newest)[2]  # Z of the version X.Y.Z
        if releases_behind > _MAX_LAG:
            yield (
                f"The kernel feed names no fix after Linux {newest}, but this kernel is {ours}. "
                "So the feed is old or incomplete, and newer vulnerabilities are missing."
            )


def _gaps(contents: Contents, feeds: Feeds) -> Iterator[str]:
    if contents.wheels and not feeds.of_python:
        names = ", ".join(sorted(wheel.binaries[0].name for wheel in contents.wheels))
        yield f"No feed covers these packages: {names}. Name one with --python-feed."
    yield from _uncovered_parts(contents, feeds)
    yield from _untracked_sources(contents, feeds)


def _uncovered_parts(contents: Contents, feeds: Feeds) -> Iterator[str]:
    uncovered = {
        (part, source.debian)
        for source in contents.sources
        if source.debian and source.debian not in feeds.debian_releases
        for binary in source.binaries
        for part in binary.parts
    }
    for part, release in sorted(uncovered):
        yield f"{part} is not audited, because the Debian feed has no entry for Debian {release}."


def _untracked_sources(contents: Contents, feeds: Feeds) -> Iterator[str]:
    """Report the system's packages that have entries for other Debian releases, but none for ours.

    Only a feed in the format of Debian's tracker gives this gap.
    """
    others = feeds.debian_releases - {contents.debian}
    untracked = {
        source.name
        for source in contents.sources
        if not source.debian
        and not feeds.entries(contents.debian, source.name)
        and any(feeds.entries(release, source.name) for release in others)
    }
    if untracked and any(feed.format == debian.TRACKER for feed in feeds.info):
        yield (
            f"Debian tracks these source packages only for other releases than {contents.debian}, "
            f"so they are not audited: {', '.join(sorted(untracked))}."
        )
