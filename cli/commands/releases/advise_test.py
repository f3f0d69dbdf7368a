"""`./strake publish-advisories`, from feeds and SBOMs to the files at their fixed URLs."""

import json
from datetime import date

import pytest
from click.testing import CliRunner

from cli.commands.releases.advise import publish_advisories
from cli.commands.releases.audit import audit
from cli.commands.releases.refresh import refresh
from cli.options.release_options import now
from release.assurance.audit import settings
from release.assurance.audit import testkit as kit
from release.assurance.audit.model import AuditError
from release.assurance.audit.settings import Decision
from release.assurance.verify import Selection, verify
from release.manifest import Policy, Release
from release.repository import RepositoryError, add
from release.testkit import ONE, TWO, make_repository, pinned_root
from release.workflows.hotfix.checkout import Checkout
from services.lib import trust


@pytest.mark.costly
def test_it_publishes_what_an_audit_finds(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    repository = make_repository(tmp_path, now())
    for version, openssl in ((ONE, "3.0-1"), (TWO, "3.0-2")):
        files = {
            ".root": ("slot", b"slot"),
            ".efi": ("uki", b"uki"),
            ".cdx.json": (
                "sbom-cyclonedx",
                kit.cyclonedx([kit.control("libssl", openssl, "openssl")]),
            ),
            "-kernel-inputs.json.xz": ("kernel-inputs", kit.kernel_inputs(unused=["net/x25/a.c"])),
        }
        folder = kit.write_release(tmp_path / str(version), files, str(version))
        add(repository, Release(version, folder), "alpha", Policy(), now())
    feeds = kit.write_feeds(
        tmp_path,
        kit.tracker(("openssl", "CVE-2026-1000", {"fixed_version": "3.0-2"})),
        [kit.cna_record("CVE-2026-2000", ["net/x25/a.c"])],
    )
    top = repository.store.directory
    options = ["--repository", str(top), "--keys", str(repository.keys.path)]
    options += ["--debian-feed", feeds.debian, "--kernel-feed", feeds.kernel]

    def run(*arguments):
        return (
            CliRunner()
            .invoke(publish_advisories, [*arguments, *options], catch_exceptions=False)
            .stdout
        )

    def statuses(version):
        text = (top / f"advisories/alpha/strake-{version}-default.openvex.json").read_text()
        return [each["status"] for each in json.loads(text)["statements"]]

    assert run("--verbose").splitlines()[2].split() == [str(ONE), "default", "alpha", "1", "2", "1"]
    assert [statuses(ONE), statuses(TWO)] == [
        ["affected", "not_affected"],
        ["fixed", "not_affected"],
    ]
    assert [each["changed"] for each in json.loads(run("--json"))["releases"]] == [False, False]
    expired = Decision("CVE-2026-1000", "openssl", "accepted", "Later.", expires=date(2020, 1, 1))
    monkeypatch.setattr(Checkout, "why_not_current", lambda *_: "")
    monkeypatch.setattr(settings, "load", lambda _: settings.Settings(decisions=(expired,)))
    assert "expired on 2020-01-01" in CliRunner().invoke(publish_advisories, options).stderr

    def problems():
        root, source = pinned_root(repository.keys), trust.Source.at(str(top))
        with trust.session(tmp_path / "client", root, source, now()) as session:
            found = verify(session, str(top), Selection(), tmp_path).problems
        return [each.path for each in found if "/advisories/" in each.path]

    (top / "advisories/alpha/feed.atom").unlink()
    (top / "advisories/alpha/feed.atom").write_text("from before a killed run")
    assert problems() == ["alpha/advisories/feed.atom"]
    CliRunner().invoke(refresh, options[:4], catch_exceptions=False)
    assert problems() == []
    line = run("alpha", "--daily", "cron", "--max-age", "2h")
    assert " publish-advisories alpha " in line
    assert f"--kernel-feed {feeds.kernel} --max-age 7200s" in line
    assert line.startswith("17 1 * * * ")  # not at the time of `refresh`, which needs the same lock
    with pytest.raises(RepositoryError, match="no release in beta"):
        run("alpha", "beta")
    assert json.loads(run("beta", "--skip-empty", "--json")) == {"releases": []}
    assert "alpha" in run("alpha", "beta", "--skip-empty")
    with pytest.raises(RepositoryError, match="no release in stabel"):
        run("stabel", "--skip-empty")


def test_an_audit_refuses_the_shrunken_feed_that_advise_refuses(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    repository = make_repository(tmp_path, now())
    sbom = kit.cyclonedx([kit.control("libssl", "3.0-1", "openssl")])
    files = {".root": ("slot", b"s"), ".efi": ("uki", b"u"), ".cdx.json": ("sbom-cyclonedx", sbom)}
    folder = kit.write_release(tmp_path / "release", files, str(ONE))
    add(repository, Release(ONE, folder), "alpha", Policy(), now())

    def run(command, count, *words):
        (directory := tmp_path / f"feeds-{count}").mkdir(exist_ok=True)
        rows = [("openssl", f"CVE-2026-100{n}", {"fixed_version": "3.0-2"}) for n in range(count)]
        records = [kit.cna_record("CVE-2026-2000", ["net/x25/a.c"])]
        feeds = kit.write_feeds(directory, kit.tracker(*rows), records)
        options = ["--repository", str(repository.store.directory)]
        options += ["--keys", str(repository.keys.path)]
        options += ["--debian-feed", feeds.debian, "--kernel-feed", feeds.kernel]
        return CliRunner().invoke(command, ["alpha", *words, *options])

    assert run(publish_advisories, 5).exit_code == 0
    assert run(audit, 4, "--fail-on", "never").exit_code == 0
    refused = run(audit, 1, "--fail-on", "never").exception
    assert isinstance(refused, AuditError)
    assert "do not mention 4 of them" in refused.message
    assert "do not mention 4" in run(audit, 1, "--force").stderr

    newer = kit.write_release(tmp_path / "newer", files, str(TWO))
    add(repository, Release(TWO, newer), "alpha", Policy(), now())
    assert "do not mention 4" in run(audit, 1, "--fail-on", "never").exception.message
