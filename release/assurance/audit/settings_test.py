"""Large and odd input in `audit.toml`."""

import datetime
import os

import pytest

from release.assurance.advisories import statements
from release.assurance.audit import assess, contents, settings, testkit
from release.assurance.audit.model import AuditError


def test_a_huge_or_deeply_nested_file_is_refused(tmp_path):
    path = tmp_path / settings.FILE
    path.write_text(f"a = {'[' * 1000}{']' * 1000}")
    with pytest.raises(AuditError, match="nested too deeply"):
        settings.load(tmp_path)
    os.truncate(path, 3 << 30)
    with pytest.raises(AuditError, match="larger than 2 MiB"):
        settings.load(tmp_path)


def test_a_long_reason_reaches_the_statement_whole(tmp_path):
    now = datetime.datetime.now(datetime.UTC)
    reason = f"{'It is not used. ' * 100}The end."
    decision = settings.Decision("CVE-2026-1000", "bash", settings.Ruling.ACCEPTED, reason)
    sbom = testkit.cyclonedx([testkit.control("bash", "5")])
    release = testkit.write_release(tmp_path / "release", {".cdx.json": ("sbom-cyclonedx", sbom)})
    feeds = testkit.open_feeds(tmp_path, testkit.tracker(("bash", decision.id, {})))
    report = assess.assess(contents.of_directory(release)[0], feeds, [decision], now.date())
    (draft,) = statements.drafts([report], now)
    assert draft.statements[0].reason.endswith(reason)
