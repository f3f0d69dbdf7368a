"""Choose what is published about one flavor of a release. This module does no I/O."""

import datetime
import enum
import re
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from release.assurance.audit.model import (
    PYPI,
    AuditError,
    Basis,
    Finding,
    Report,
    Status,
    by_product,
)
from release.assurance.audit.settings import JOINERS
from services.lib.release.version import Version, parse_version
from services.lib.text.controls import printable
from services.lib.text.times import rfc3339
from services.lib.trust.vulnerabilities import (
    MAX_TEXT,
    Assessment,
    Vulnerability,
    is_id,
    most_severe_first,
)

_MAX_STATEMENT_TEXT = 1000


class Verdict(enum.StrEnum):
    """The status of a statement, as OpenVEX names it."""

    AFFECTED = "affected"
    UNDER_INVESTIGATION = "under_investigation"
    NOT_AFFECTED = "not_affected"
    FIXED = "fixed"


@dataclass(frozen=True, slots=True, order=True)
class Product:
    """A component of the SBOM. Scanners apply a statement only if `purl` is exactly the same."""

    purl: str
    name: str


@dataclass(frozen=True, slots=True)
class Statement:
    """The status of one vulnerability in some packages. No package has two for one vulnerability.

    Attributes:
        reason: the evidence for the verdict, and what else is known.
        package_fix: Debian's source package and version with the fix, if the release lacks it.
        fixed_in: a later release that is free of the vulnerability, if there is one.
    """

    id: str
    verdict: Verdict
    products: tuple[Product, ...]
    summary: str = ""
    justification: str = ""
    reason: str = ""
    package_fix: str = ""
    fixed_in: Version | None = None

    @property
    def action(self) -> str:
        """What the user of an affected release can do."""
        if self.fixed_in:
            return f"Update: release {self.fixed_in} does not have this vulnerability."
        if self.package_fix.startswith(PYPI):
            return f"No release has the fix yet. It is in {self.package_fix.removeprefix(PYPI)}."
        if self.package_fix:
            return f"No release has the fix yet. Debian has fixed it in {self.package_fix}."
        return "There is no fix yet."


@dataclass(frozen=True, slots=True)
class Draft:
    """What will be published about one flavor of a release.

    `python_ids` are all IDs and aliases that the Python feed has for its wheels.
    """

    version: Version
    flavor: str
    assessment: Assessment
    statements: tuple[Statement, ...]
    python_ids: frozenset[str] = frozenset()


def drafts(reports: Iterable[Report], now: datetime.datetime) -> list[Draft]:
    """Return a draft for each report. The reports must come oldest first, and are read one by one.

    Raises:
        AuditError: a finding has an ID that readers would refuse.
    """
    all_drafts: list[Draft] = []
    earlier_ids: set[str] = set()
    for report in reports:
        assessment = _assessment(report, now)
        statements = tuple(_statements(report, earlier_ids))
        of_wheels = (finding for finding in report.findings if finding.source.startswith(PYPI))
        python_ids = frozenset(_listed_id(name) for finding in of_wheels for name in finding.ids)
        version = parse_version(report.version)
        all_drafts.append(Draft(version, report.flavor, assessment, statements, python_ids))
        earlier_ids |= assessment.by_id.keys()
    return [_with_fixes(draft, all_drafts) for draft in all_drafts]


def with_first_times(assessment: Assessment, first: Mapping[str, str]) -> Assessment:
    """Return an assessment in which the IDs that were published before keep their time."""
    entries = (
        replace(entry, since=first.get(entry.id, entry.since))
        for entry in assessment.vulnerabilities
    )
    return replace(assessment, vulnerabilities=tuple(entries))


def _statements(report: Report, earlier: Container[str]) -> Iterator[Statement]:
    """Yield the statements, sorted by ID.

    Many thousands of findings are fixed or not affected according to Debian's feed alone. Scanners
    have that feed too, so those are left out, unless the ID is in `earlier`: the vulnerabilities
    that an earlier release had.
    """
    stated_ids = {
        finding.id
        for finding in report.findings
        if finding.status.applies or finding.basis is not Basis.DEBIAN or finding.id in earlier
    }
    chosen = by_product(finding for finding in report.findings if finding.id in stated_ids)
    purls: dict[Finding, set[str]] = {}
    for (_, purl), finding in chosen.items():
        purls.setdefault(finding, set()).add(purl)
    for finding in sorted(purls, key=lambda each: (each.id, each.source, each.source_version)):
        yield _statement(finding, purls[finding])


def _statement(finding: Finding, purls: Iterable[str]) -> Statement:
    # A purl names either a binary package, or the code that is statically linked into one.
    source_label = f"{finding.source} {finding.source_version}"
    labels = {binary.code_purl: source_label for binary in finding.binaries}
    labels |= {binary.purl: f"{binary.name} {binary.version}" for binary in finding.binaries}
    products = (Product(purl, _line(labels[purl], MAX_TEXT)) for purl in purls)
    fix = finding.fixed_version if finding.status.applies else ""
    # The reason that the vendor has given for a decision does not count towards the limit.
    vendor_reason = finding.evidence if finding.basis is Basis.DECISION else ""
    return Statement(
        finding.id,
        _verdict(finding),
        tuple(sorted(products)),
        _line(finding.summary, _MAX_STATEMENT_TEXT),
        finding.justification,
        _line(_reason(finding), _MAX_STATEMENT_TEXT + len(vendor_reason)),
        _line(f"{finding.source} {fix}", MAX_TEXT) if fix else "",
    )


def _verdict(finding: Finding) -> Verdict:
    if not finding.status.applies:
        return Verdict.FIXED if finding.status is Status.FIXED else Verdict.NOT_AFFECTED
    return Verdict.UNDER_INVESTIGATION if finding.undetermined else Verdict.AFFECTED


def _reason(finding: Finding) -> str:
    carriers = ", ".join(binary.name for binary in finding.binaries if binary.static)
    parts = (
        "The vendor ships it knowingly:" if finding.accepted else "",
        finding.evidence,
        finding.note,
        f"The code of {finding.source} is linked into {carriers}." if carriers else "",
    )
    return " ".join(part if part.endswith((".", ":")) else f"{part}." for part in parts if part)


def _with_fixes(draft: Draft, all_drafts: Sequence[Draft]) -> Draft:
    """Set `fixed_in` of each affected statement to the first later release that is free of it."""
    later = [
        other
        for other in all_drafts
        if other.flavor == draft.flavor and other.version > draft.version
    ]

    def completed(statement: Statement) -> Statement:
        if statement.verdict is not Verdict.AFFECTED:
            return statement
        name = _listed_id(statement.id)
        fixed_versions = (
            successor.version for successor in later if name not in successor.assessment.by_id
        )
        return replace(statement, fixed_in=min(fixed_versions, default=None))

    return replace(draft, statements=tuple(map(completed, draft.statements)))


def _assessment(report: Report, now: datetime.datetime) -> Assessment:
    """Return the list for machines, with one entry for each open ID and source package.

    Several findings may share an entry, such as those of two versions of a package. The last one
    gives the texts, and the entry names the parts of the release that any of them is in.
    """
    entries: dict[tuple[str, str], Vulnerability] = {}
    for finding in report.findings:
        name = _listed_id(finding.id)
        if not is_id(name):
            raise AuditError(f"{finding.id[:40]!r} is not a vulnerability's ID", "check the feeds")
        if not finding.status.applies:
            continue
        other = entries.get((name, finding.source))
        parts = {part for binary in finding.binaries for part in binary.parts}
        summary = finding.summary if name == finding.id else f"{finding.id}: {finding.summary}"
        entries[name, finding.source] = Vulnerability(
            name,
            _line(finding.source, MAX_TEXT),
            str(finding.severity),
            rfc3339(now),
            _line(summary, MAX_TEXT),
            _line(finding.fixed_version, MAX_TEXT),
            tuple(sorted(parts.union(other.parts if other else ()))),
            _line(_reason(finding), MAX_TEXT),
        )
    open_ids = {name for name, _ in entries}
    cleared = {_listed_id(finding.id) for finding in report.findings} - open_ids
    return Assessment(
        min([now, *(feed.date for feed in report.feeds)]).replace(microsecond=0),
        tuple(most_severe_first(entries.values())),
        " ".join(sorted(cleared)),
        tuple(_line(gap, _MAX_STATEMENT_TEXT) for gap in report.gaps),
    )


def _listed_id(name: str) -> str:
    """Return an ID in the form that machines accept, which has three parts in uppercase.

    So `GHSA-aaaa-bbbb-cccc` becomes `GHSA-AAAA-BBBBCCCC`.
    """
    if not name.startswith("GHSA-"):
        return name
    start, _, end = name.upper().rpartition("-")
    return start + end


def _line(text: str, limit: int) -> str:
    """Return one printable line, which is also valid in XML.

    The zero-width `JOINERS` are not escaped, because emoji and some scripts need them.
    """
    parts = re.split(f"([{JOINERS}])", " ".join(text.split()))
    line = "".join(part if part in JOINERS else printable(part) for part in parts)
    return line if len(line) <= limit else line[: limit - 1] + "…"
