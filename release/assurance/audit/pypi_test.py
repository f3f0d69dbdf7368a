import datetime
import json
from dataclasses import replace

import pytest

from release.assurance.advisories import statements
from release.assurance.advisories.publish import shrinkage
from release.assurance.audit import assess, contents, feeds, settings, testkit
from release.assurance.audit.model import AuditError
from release.assurance.audit.testkit import pypi_record
from services.lib.trust import vulnerabilities

GHSA = "GHSA-2222-cccc-x9x9"


def audit(directory, *records, decisions=()):
    now = datetime.datetime.now(datetime.UTC)
    sbom = testkit.with_wheel(testkit.cyclonedx([]), "urllib3", "2.10.0")
    release = testkit.write_release(directory / "release", {".cdx.json": ("sbom-cyclonedx", sbom)})
    chosen = testkit.write_feeds(directory, testkit.tracker())
    if records:
        (directory / "pypi.json").write_text(json.dumps(records))
        chosen = replace(chosen, python=str(directory / "pypi.json"))
    loaded = feeds.load(chosen, now, len, directory / "cache")
    return assess.assess(contents.of_directory(release)[0], loaded, decisions, now.date())


@pytest.mark.parametrize(
    ("events", "status"),
    [
        ("introduced=0 fixed=2.9", "fixed"),
        ("introduced=0 fixed=2.10.0rc1", "fixed"),
        ("fixed=2.10.1 introduced=2.0 introduced=0 fixed=1.26", "fixable"),
        ("introduced=0 last_affected=2.10", "open"),
        ("introduced=0 last_affected=2.9", "not_affected"),
        ("introduced=2.11 fixed=2.12", "not_affected"),
        ("introduced=0 fixed=0.9-final introduced=2.0 fixed=3", "fixable"),
        ("introduced=0 fixed=nonsense", "open"),
    ],
)
def test_versions_are_compared_as_pip_does(tmp_path, events, status):
    (finding,) = audit(tmp_path, pypi_record(GHSA, "Urllib3", *events.split())).findings
    assert (finding.source, finding.status) == ("pypi/urllib3", status)


def test_records_of_one_cve_are_merged_and_can_be_decided(tmp_path):
    records = [
        pypi_record(name, "urllib3", "introduced=0", fix, aliases=["CVE-2026-1000"])
        for name, fix in ((GHSA, "fixed=2.0"), ("PYSEC-2026-1", "fixed=3.0"))
    ]
    text = 'id = "PYSEC-2026-1"\npackage = "pypi/urllib3"\nstatus = "accepted"\nreason = "Soon."'
    decisions = settings.parse(f"[[decision]]\n{text}", tmp_path).decisions
    (finding,) = audit(tmp_path, *records, decisions=decisions).findings
    assert (finding.status, finding.fixed_version, finding.accepted) == ("fixable", "3.0", True)


def test_machines_can_read_a_vulnerability_without_a_cve(tmp_path):
    report = audit(tmp_path, pypi_record(GHSA, "urllib3", "introduced=0"))
    (draft,) = statements.drafts([report], report.feeds[0].date)
    (entry,) = vulnerabilities.decode(draft.assessment.encode(), "list").vulnerabilities
    assert GHSA in entry.summary
    assert draft.statements[0].id == GHSA


def test_a_missing_or_foreign_feed_is_named(tmp_path):
    assert any("urllib3. Name one with --python-feed" in gap for gap in audit(tmp_path).gaps)
    with pytest.raises(AuditError, match="no OSV record of the ecosystem PyPI"):
        audit(tmp_path, {"id": "DEBIAN-CVE-2026-1"})


def test_a_published_vulnerability_may_be_renamed_or_withdrawn_but_not_vanish(tmp_path):
    def draft(*records):
        report = audit(tmp_path, *records)
        return statements.drafts([report], report.feeds[0].date)[0]

    record = pypi_record(GHSA, "urllib3", "introduced=0")
    published = draft(record).assessment
    assert not shrinkage(draft(record | {"aliases": ["CVE-2026-1000"]}), published)
    withdrawn = draft(record | {"withdrawn": "2026-01-01T00:00:00Z"})
    assert not (shrinkage(withdrawn, published) or withdrawn.assessment.vulnerabilities)
    for partial in (draft(), draft(pypi_record("PYSEC-2026-1", "other", "introduced=0"))):
        assert "no Python feed mentions 1" in shrinkage(partial, published)


def test_neither_a_shared_alias_nor_a_withdrawn_rating_excuses_a_finding(tmp_path):
    live = pypi_record(GHSA, "urllib3", "introduced=0", aliases=["CVE-2026-1000", "CVE-2026-2000"])
    gone = live | {"withdrawn": "2026-01-01T00:00:00Z", "database_specific": {"severity": "LOW"}}
    decision = settings.Decision(GHSA, "pypi/urllib3", settings.Ruling.ACCEPTED, "Soon.")
    findings = audit(tmp_path, live, gone, decisions=[decision]).findings
    assert [(found.accepted, found.severity) for found in findings] == [(False, "unrated")] * 2


def test_listed_versions_are_normalized_and_the_most_cautious_decision_counts(tmp_path):
    record = pypi_record(GHSA, "urllib3", aliases=["CVE-2026-1000"])
    record["affected"][0] |= {"ranges": [], "versions": ["2.10"]}
    cleared = settings.Decision("CVE-2026-1000", "pypi/urllib3", settings.Ruling.NOT_AFFECTED, "x")
    for decisions in ([], [cleared, replace(cleared, id=GHSA, status=settings.Ruling.AFFECTED)]):
        (finding,) = audit(tmp_path, record, decisions=decisions).findings
        assert finding.status == "open"
