"""Tests of the release checks in `promote`, with fake builds and a keyring without a policy."""

import json

import pytest

from cli.testkit import call, small_tree
from release.repository import promote
from release.workflows.cut import CHECKS
from release.workflows.cut.checks import DEFERRABLE
from release.workflows.cut.testkit import NOW
from services.lib.release.version import Version


@pytest.fixture
def tree(tmp_path, monkeypatch):
    made = small_tree(tmp_path, monkeypatch)
    for module in ("cut", "promote"):
        monkeypatch.setattr(f"cli.commands.releases.{module}.now", lambda: NOW)
    monkeypatch.setenv("STRAKE_KEYS", str(tmp_path / "keys"))
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))
    return made


def _held(channel):
    releases = json.loads(call("channels", "--json").stdout)["channels"][channel]["releases"]
    return [each["version"] for each in releases]


@pytest.mark.parametrize("destination", ["beta", "stable"])
def test_a_test_key_stays_in_alpha(tree, destination):
    assert call("cut", "alpha").exit_code == 0
    tree.take_own_key()  # The published files count, not the brand's present key.
    refused = call("promote", "324.0.0", "alpha", destination)
    assert "keys: the UKI is signed for Secure Boot with a publicly" in str(refused.exception)
    assert _held(destination) == []


def test_the_published_disk_must_boot(tree, monkeypatch):
    tree.take_own_key()
    assert call("cut", "alpha").exit_code == 0
    tree.boot_problems = ("unit a.service failed",)
    refused = call("promote", "324.0.0", "alpha", "beta")
    assert "boot: unit a.service failed" in str(refused.exception)
    assert _held("beta") == []
    booted = []

    def boot(directory):
        booted.append((directory / "disk.raw.zst").read_bytes())
        return ()

    monkeypatch.setattr("cli.commands.releases.promote.boot_problems", boot)
    assert call("promote", "324.0.0", "alpha", "beta").exit_code == 0
    assert booted == [b"disk 324.0.0"] * 2  # the lean flavor, and metal
    assert _held("beta") == ["324.0.0"]


def test_a_release_that_reached_beta_unchecked_is_checked_for_stable(tree):
    assert call("cut", "alpha").exit_code == 0
    promote(tree.request().repository, Version(324, 0, 0), "alpha", "beta", NOW)
    assert "keys: " in str(call("promote", "324.0.0", "beta", "stable").exception)


def test_what_the_cut_checked_is_not_checked_again(tree):
    tree.take_own_key()
    assert call("cut", "beta").exit_code == 0
    tree.boot_problems = ("it was booted again",)
    assert call("promote", "324.1.0", "beta", "stable").exit_code == 0


def test_a_damaged_disk_is_not_booted(tree, tmp_path):
    tree.take_own_key()
    assert call("cut", "alpha").exit_code == 0
    tree.boot_problems = ("it was booted",)
    next(tmp_path.glob("repository/targets/alpha/*/*_324.0.0.raw.zst")).write_bytes(b"other")
    refused = call("promote", "324.0.0", "alpha", "beta")
    assert "does not match the signed metadata of alpha" in str(refused.exception)


def test_a_committed_secure_boot_key_stays_in_alpha(tree):
    tree.git("add", "--force", str(tree.take_own_key()))
    tree.git("commit", "-q", "-m", "Commit the key")
    assert call("cut", "alpha").exit_code == 0
    assert "is committed" in str(call("promote", "324.0.0", "alpha", "beta").exception)


def test_a_promotion_can_run_every_check_that_a_cut_can_skip():
    assert tuple(check for check in CHECKS if check.exempt) == DEFERRABLE
