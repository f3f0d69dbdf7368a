"""Tests of `hotfix`, and of what `cut`, `promote` and `channels` do about fixes and tags."""

import datetime
import json
import shutil
from pathlib import Path

import pytest

from release.assurance.advisories.testkit import advise, finding
from release.workflows.hotfix.testkit import CVE
from services.lib.release.version import Version


@pytest.mark.costly
def test_a_hotfix_is_not_undone(vendor):
    git = vendor.tree.git
    assert git("rev-parse", "v324.0.0^{commit}") == git("rev-parse", "HEAD")
    vendor.next_day()
    vendor.commit("Add a feature", "feature")
    vendor.run("cut alpha")
    fix = vendor.commit("Fix a crash", "crash")
    shutil.rmtree(vendor.tree.store)
    started = vendor.json("hotfix stable")
    assert (started["branch"], started["restored"]) == ("hotfix/stable-324.0.0", 1)
    assert not (vendor.tree.root / "feature").exists()
    git("cherry-pick", fix)
    vendor.has_openssl("3.5-2")
    assert "is missing: Add a feature" in vendor.refused("cut alpha")
    assert vendor.json("cut stable")["tag"] == "v324.2.0"
    git("switch", "-q", "main")

    refusal = vendor.refused("promote 325.0.0 alpha stable")
    assert "325.0.0 would take away what stable has in 324.2.0" in refusal
    assert f"openssl would go back from 3.5-2 to 3.5-1, without the fix for {CVE}" in refusal
    assert "is missing: Fix a crash" in refusal
    assert "alpha 325.0.0 lacks what stable has in 324.2.0" in vendor.run("channels")
    (lack,) = vendor.json("channels")["lacking"]
    assert [each["kind"] for each in lack["regressions"]] == ["commit", "package"]

    vendor.run("cut alpha")
    assert vendor.json("channels")["lacking"] == []
    waiver = "--waive package:*,vulnerability:*,commit:* --why urgent"
    assert vendor.run(f"promote 325.0.0 alpha stable {waiver}").count("takes away") == 1
    vendor.run("promote 325.0.1 alpha stable")
    assert vendor.held("stable") == ["325.0.1", "325.0.0", "324.2.0", "324.0.0"]


@pytest.mark.costly
def test_two_hotfixes_of_one_release(vendor):
    git = vendor.tree.git
    vendor.run("hotfix stable")
    first = vendor.commit("Fix one", "one")
    vendor.tree.boot_problems = ("it hangs",)
    vendor.refused("cut stable")
    assert git("tag") == "v324.0.0"
    git("switch", "-q", "main")
    assert vendor.json("hotfix 324.0.0")["resumed"]
    vendor.tree.boot_problems = ()
    assert vendor.json("cut stable")["version"] == "324.2.0"

    assert vendor.json("hotfix 324.0.0")["branch"] == "hotfix/stable-324.0.0-2"
    head, builds = vendor.commit("Fix two", "two"), len(vendor.tree.built)
    assert "is missing: Fix one" in vendor.refused("cut stable")
    assert (git("rev-parse", "HEAD"), len(vendor.tree.built)) == (head, builds)
    git("cherry-pick", first)
    vendor.has_openssl("3.4-1")
    assert "openssl would go back" in vendor.refused("cut stable")
    vendor.has_openssl("3.5-1")
    assert vendor.json("cut stable")["version"] == "324.2.1"


@pytest.mark.costly
def test_tags_are_repaired_but_never_moved(vendor):
    git = vendor.tree.git
    released = git("rev-parse", "HEAD")
    git("tag", "-d", "v324.0.0")
    git("tag", "v324.0.1", "HEAD~1")
    output = vendor.run("cut alpha")
    assert git("rev-parse", "v324.0.0^{commit}") == released
    assert "warning: the tag v324.0.1 names commit" in output
    assert vendor.json("hotfix alpha")["commit"] == git("rev-parse", "main")


@pytest.mark.costly
def test_a_fresh_clone_needs_what_was_pushed(vendor, tmp_path):
    git, root, origin = vendor.tree.git, vendor.tree.root, tmp_path / "origin.git"
    vendor.next_day()
    vendor.run("cut alpha")
    git("clone", "-q", "--bare", str(root), str(origin))
    vendor.run("hotfix stable")
    vendor.commit("Fix a crash", "crash")
    vendor.run("cut stable")
    first = root.rename(tmp_path / "first")
    root.mkdir()
    git("clone", "-q", "--single-branch", "--no-tags", f"file://{origin}", ".")

    assert "git push origin v324.2.0" in vendor.refused("hotfix stable")
    assert "324.2.0 cannot be compared" in vendor.refused("promote 325.0.0 alpha stable")
    git("-C", str(first), "push", "-q", str(origin), "v324.2.0")
    assert "is missing: Fix a crash" in vendor.refused("promote 325.0.0 alpha stable")
    assert vendor.json("hotfix stable")["branch"] == "hotfix/stable-324.2.0"


@pytest.mark.costly
def test_a_withdrawn_release_can_be_fixed_and_is_in_the_feed(vendor, tmp_path):
    repository = vendor.tree.request().repository
    advise(repository, {Version(324, 0, 0): [finding(CVE)]}, vendor.now, ["stable"])
    vendor.run("withdraw 324.0.0 --why <breaks>")
    feed = (tmp_path / "repository/advisories/stable/feed.atom").read_text()
    assert "324.0.0 was withdrawn from stable" in feed
    assert "&lt;breaks&gt;" in feed
    assert "stable has no release" in vendor.refused("hotfix stable")
    for _ in range(2):
        vendor.run("refresh --keep-days 2")
        vendor.now += datetime.timedelta(days=3)
    assert not list(tmp_path.glob("repository/targets/*/324.0.0/*.root"))
    for path in tmp_path.glob("repository/targets/*/324.0.0/*"):
        path.unlink()  # Older tools kept no file of a withdrawn release.
    assert "was withdrawn from stable" in vendor.run("hotfix 324.0.0")
    assert vendor.json("cut stable")["version"] == "324.2.0"


@pytest.mark.costly
def test_a_higher_package_that_lacks_the_fix(vendor):
    vendor.run("hotfix stable")
    vendor.has_openssl("3.5-2")
    vendor.run("cut stable")
    vendor.tree.git("switch", "-q", "main")
    vendor.next_day()
    vendor.has_openssl("3.6-1")
    vendor.run("cut alpha")
    findings = {
        Version(324, 0, 0): [finding(CVE)],
        Version(324, 2, 0): [],
        Version(325, 0, 0): [finding(CVE), finding("CVE-2026-9999")],
    }
    advise(vendor.tree.request().repository, findings, vendor.now, ["alpha", "stable"])
    refusal = vendor.refused("promote 325.0.0 alpha stable")
    assert f"{CVE} in openssl would be open again" in refusal
    assert "9999" not in refusal


def test_bad_input_and_a_failed_commit_change_nothing(vendor):
    git = vendor.tree.git
    assert "no channel contains 1.0.0" in vendor.refused("hotfix 1.0.0")
    assert "there is no channel stabel" in vendor.refused("hotfix stabel")
    assert "beta has no release" in vendor.refused("hotfix beta")
    vendor.tree.write("draft", "")
    assert "uncommitted changes: draft" in vendor.refused("hotfix stable")
    vendor.commit("Add a key", "os/brands/strake/trust/keys/new.pem")
    hook = Path(vendor.tree.root, ".git/hooks/pre-commit")
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\nexit 1\n")
    hook.chmod(0o755)
    assert "cannot be committed" in vendor.refused("hotfix stable")
    assert (git("branch", "--format=%(HEAD)%(refname:short)"), git("status", "-s")) == ("*main", "")


@pytest.mark.costly
def test_only_the_architectures_of_the_release_need_packages(vendor):
    path = vendor.tree.root / "os/packages/packages.lock"
    lock = json.loads(path.read_text())
    lock["packages"][0]["sha256"] = "a" * 64
    vendor.commit("Lock arm64", "os/packages/arm64/packages.lock", json.dumps(lock))
    vendor.run("cut alpha")
    assert "neither the archive" not in vendor.run("hotfix alpha")
    shutil.rmtree(vendor.tree.store)
    shutil.rmtree(vendor.tree.root.with_name("repository") / ".packages")
    assert "has 1 package of the image" in vendor.run("hotfix alpha")


def test_no_hotfix_starts_from_the_old_copy_of_a_moved_repository(vendor, tmp_path):
    vendor.run(f"repository move {tmp_path}/new")
    assert "has moved to" in vendor.refused("hotfix stable")
    assert vendor.tree.git("branch", "--show-current") == "main"
