"""The published advisories and decisions with which a new audit is compared.

An audit that finds far less than is published has incomplete feeds. One whose audit.toml excuses
more than the published decisions do is too lenient. A release that has yet to enter a channel has
no advisories of its own, so those of the nearest release that has some are used.
"""

import datetime
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.assurance.advisories import statements
from release.assurance.advisories.publish import shrinkage
from release.assurance.audit.model import LINUX, Contents, Report
from release.assurance.audit.settings import Decision, Ruling
from release.repository.channel_log import read_published
from release.rules.decisions import PublishedDecisions
from services.lib import files
from services.lib.release.version import Version, parse_version
from services.lib.trust import Session, Target, vulnerabilities
from services.lib.trust.layout import VULNERABILITIES, custom_fields
from services.lib.trust.vulnerabilities import Assessment

_FILE = "audit-baseline.json"


@dataclass(frozen=True, slots=True)
class AuditBaseline:
    """The published decisions, and for each variant, the nearest release's vulnerabilities."""

    decisions: PublishedDecisions = field(default_factory=PublishedDecisions)
    advised: Mapping[str, tuple[Version, Assessment]] = field(default_factory=dict)

    @classmethod
    def read(cls, session: Session, version: Version) -> AuditBaseline:
        """Read the baseline for a version, which need not be published. Raises TrustError."""
        lists_by_variant: dict[str, dict[Version, Target]] = {}
        for name in session.channel_names():
            for target in session.supplement(name, VULNERABILITIES).values():
                about = custom_fields(target.custom)
                targets = lists_by_variant.setdefault(about["flavor"], {})
                targets[parse_version(about["version"])] = target
        advised = {}
        for variant, targets in lists_by_variant.items():
            # Take the newest release that is not after `version`, or else the oldest one.
            nearest = max((other for other in targets if other <= version), default=min(targets))
            data = session.read(targets[nearest])
            advised[variant] = nearest, vulnerabilities.decode(data, targets[nearest].path)
        return cls(read_published(session, session.timestamp.expires).decisions, advised)

    @classmethod
    def load(cls, directory: Path) -> AuditBaseline:
        """Return what `save` has written into a directory, if anything."""
        if not (directory / _FILE).is_file():
            return cls()
        saved = json.loads((directory / _FILE).read_bytes())
        advised = {
            variant: (parse_version(version), vulnerabilities.decode(bytes.fromhex(data), _FILE))
            for variant, (version, data) in saved["advised"].items()
        }
        return cls(PublishedDecisions(0, saved["current"], frozenset(saved["retracted"])), advised)

    def save(self, directory: Path) -> None:
        """Hand the baseline to a check, which has no access to the repository."""
        saved = {
            "current": self.decisions.current,
            "retracted": sorted(self.decisions.retracted),
            "advised": {
                variant: (str(version), assessment.encode().hex())
                for variant, (version, assessment) in self.advised.items()
            },
        }
        files.write(directory / _FILE, json.dumps(saved).encode())

    def incompleteness(self, contents: Contents, report: Report, now: datetime.datetime) -> str:
        """Describe how a report shows its feeds to be incomplete, or return an empty string."""
        if report.flavor not in self.advised:
            return ""
        version, published = self.advised[report.flavor]
        # The baseline may be of another release. Compare only the packages that this one ships.
        shipped = {LINUX, *(source.name for source in (*contents.sources, *contents.wheels))}
        shared = tuple(entry for entry in published.vulnerabilities if entry.package in shipped)
        (draft,) = statements.drafts([report], now)
        return shrinkage(draft, replace(published, vulnerabilities=shared), version)

    def leniencies(self, decisions: Sequence[Decision]) -> Iterator[str]:
        """Describe how a checkout's decisions excuse more than the repository allows."""
        own = {decision.digest: decision for decision in decisions}
        for digest in sorted(self.decisions.retracted.intersection(own)):
            if own[digest].status is not Ruling.AFFECTED:
                yield f"audit.toml has the retracted decision {own[digest].label}"
        # Only the label of a published decision is known, as in "CVE-2026-1 in curl: affected".
        for digest, label in self.decisions.current.items():
            if label.endswith(f": {Ruling.AFFECTED}") and digest not in own:
                yield f"audit.toml lacks the published decision {label}"
