"""The release commands, for a brand that has arm64."""

import json

import pytest

from cli.testkit import call, small_tree
from release.assurance.audit import testkit
from release.assurance.audit.testkit import control, cyclonedx, tracker
from release.branding.brand.consistency import find_inconsistencies
from release.workflows.cut.testkit import NOW

FLAW = "CVE-2026-1001"


@pytest.fixture
def tree(tmp_path, monkeypatch):
    made = small_tree(tmp_path, monkeypatch)
    monkeypatch.setattr("cli.commands.releases.cut.now", lambda: NOW)
    monkeypatch.setenv("STRAKE_KEYS", str(tmp_path / "keys"))
    monkeypatch.setenv("STRAKE_REPOSITORY", str(tmp_path / "repository"))
    made.set_architectures("arm64")
    return made


def succeed(*arguments):
    done = call(*arguments)
    assert done.exception is None, done.output
    return done.stdout


@pytest.mark.costly
def test_a_channel_gains_compares_and_drops_an_architecture(tree, tmp_path):
    succeed("cut", "alpha")
    assert "324.0.0 in alpha is for x86-64 and arm64" in succeed("channels")
    page = (tmp_path / "repository/index.html").read_text()
    script, disk = "strake_324.0.0-ec2-register-arm64.sh", "strake_324.0.0-arm64.raw.zst"
    assert f"sh {script} BUCKET REGION {disk}" in page
    tree.overrides["kernel-config"] = b"CONFIG_NFS_FS=y\n"
    second = json.loads(succeed("cut", "alpha", "--json"))["version"]
    changes = succeed("diff", "324.0.0", second, "--arch", "aarch64")
    assert f"{second} for arm64" in changes
    assert "NFS_FS" in changes

    tree.set_architectures()
    assert "lacks arm64" in str(call("cut", "alpha").exception)
    waiver = ("--waive", "architecture:arm64", "--why", "No machine has it")
    third = json.loads(succeed("cut", "alpha", *waiver, "--json"))["version"]
    releases = json.loads(succeed("channels", "--json"))["channels"]["alpha"]["releases"]
    assert [len(each["architectures"]) for each in releases] == [1, 2, 2]
    refused = call("diff", second, third, "--arch", "arm64").exception
    assert f"{third} has no build for arm64" in str(refused)


def test_what_is_built_only_for_x86_64_is_not_left_out_silently(tree):
    tree.write("os/brands/strake/Containerfile", "FROM strake\n")
    problems = find_inconsistencies(tree.root, tree.brand)
    assert any(each.startswith("Containerfile is built only for x86-64") for each in problems)


def test_an_audit_keeps_the_packages_and_decisions_of_architectures_apart(tmp_path, monkeypatch):
    def sbom(version, **more):
        return cyclonedx([control("libssl3", version, "openssl")], **more)

    files = {
        ".root": ("slot", b""),
        ".cdx.json": ("sbom-cyclonedx", sbom("3.5-2")),
        "-docker.cdx.json": ("sysext-cyclonedx", sbom("3.5-2", kernel="")),
        "-arm64.root": ("slot-arm64", b""),
        "-arm64.cdx.json": ("sbom-cyclonedx-arm64", sbom("3.5-2", prebuilt=True)),
        "-docker-arm64.cdx.json": ("sysext-cyclonedx-arm64", sbom("3.5-1", kernel="")),
    }
    release = testkit.write_release(tmp_path / "release", files)
    feeds = testkit.write_feeds(tmp_path, tracker(("openssl", FLAW, {"fixed_version": "3.5-2"})))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("cli.commands.releases.audit.brand_dir", lambda _: tmp_path)
    audit = ("audit", str(release), "--debian-feed", feeds.debian, "--kernel-feed", feeds.kernel)

    x86, arm = json.loads(call(*audit, "--json").stdout)["releases"]
    assert (x86["flavor"], x86["architecture"], x86["sources"]) == ("default", "x86-64", [])
    assert (arm["flavor"], arm["architecture"]) == ("metal", "arm64")
    assert FLAW in json.dumps(arm["sources"])
    assert '"docker"' in json.dumps(arm["sources"])
    assert call(*audit, "--arch", "amd64").exit_code == 0
    decision = f'[[decision]]\nid = "{FLAW}"\npackage = "openssl"\nstatus = "not_affected"\n'
    decision += 'justification = "vulnerable_code_not_present"\nreason = "Not built"\n'
    for architecture, status in (("x86-64", 3), ("arm64", 0)):
        (tmp_path / "audit.toml").write_text(f'{decision}architectures = ["{architecture}"]\n')
        assert call(*audit, "--arch", "arm64").exit_code == status
