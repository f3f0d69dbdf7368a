"""Tests of the signing and publishing settings that a hotfix branch takes from the main line."""

import datetime
import shutil

import pytest

from release.branding.brand.secureboot import generate_key_pair
from release.source_tree.git import WorkTree
from release.workflows.cut.testkit import NOW
from release.workflows.hotfix import brand_settings, commits
from release.workflows.hotfix.errors import HotfixError

BRAND = "os/brands/strake"
FILE = f"{BRAND}/brand.toml"
KEY = "file:trust/private/secure-boot.pem"


def change(vendor, old, new):
    text = (vendor.tree.root / FILE).read_text()
    assert old in text
    vendor.commit("Change the brand", FILE, text.replace(old, new))


@pytest.mark.costly
def test_a_moved_secure_boot_key_signs_the_hotfix(vendor, tmp_path):
    shutil.move(vendor.tree.root / BRAND / KEY.removeprefix("file:"), tmp_path / "moved.pem")
    change(vendor, KEY, f"file:{tmp_path}/moved.pem")
    assert "warning" not in vendor.run("hotfix stable")
    assert vendor.json("cut stable")["version"] == "324.2.0"


@pytest.mark.parametrize("file", [".github/workflows/strake-cut.yml", ".gitlab-ci.yml"])
def test_newer_pipelines_are_named_and_are_no_fix(vendor, file):
    vendor.commit("Generate the pipelines", file)
    assert "the pipelines have changed" in vendor.run("hotfix stable")
    vendor.commit("Generate the pipelines here", file, "other")
    assert commits.missing(WorkTree(vendor.tree.root), "HEAD", "main", "strake") == []


def test_signing_programs_come_along(vendor, tmp_path):
    keyring = (tmp_path / "keys/keyring.toml").read_text()
    keyring = keyring.replace('uri = "file:', 'uri = "command:../tuf.sh?key=', 1)
    vendor.commit("Add a keyring", f"{BRAND}/trust/keyring.toml", keyring)
    for name in ("boot.sh", "tuf.sh", "other.sh"):
        vendor.commit("Add a program", f"{BRAND}/{name}")
    change(vendor, KEY, "command:./boot.sh?key=boot")
    assert "warning" not in vendor.run("hotfix stable")
    assert vendor.tree.brand.keys.key_uri == "command:./boot.sh?key=boot"
    assert vendor.tree.git("ls-files", f"{BRAND}/*.sh") == f"{BRAND}/boot.sh\n{BRAND}/tuf.sh"
    assert vendor.tree.git("status", "-s") == ""


def test_another_secure_boot_key_is_named_but_not_taken(vendor):
    before = vendor.tree.brand.keys
    enrolled = before.secure_boot_certificate.read_bytes()
    before.secure_boot_certificate.write_bytes(generate_key_pair("New", NOW)[1])
    change(vendor, KEY, "vault:transit/new")
    replacement = vendor.tree.git("rev-parse", "HEAD")
    assert f"keeps the release's Secure Boot key, {KEY}" in vendor.run("hotfix stable")
    assert vendor.tree.brand.keys == before
    assert before.secure_boot_certificate.read_bytes() == enrolled

    vendor.tree.git("cherry-pick", replacement)
    vendor.tree.git("switch", "-q", "main")
    assert "warning" not in vendor.run("hotfix stable")


def test_a_renewed_certificate_and_the_shim_stay_as_released(vendor):
    keys = vendor.tree.brand.keys
    enrolled = keys.secure_boot_certificate.read_bytes()
    private = (vendor.tree.root / BRAND / KEY.removeprefix("file:")).read_bytes()
    keys.secure_boot_certificate.write_bytes(generate_key_pair("New", NOW, private)[1])
    change(vendor, KEY, "vault:transit/same")
    change(vendor, "sign_shim = true", "sign_shim = false")
    vendor.run("hotfix stable")
    after = vendor.tree.brand.keys
    assert (after.key_uri, after.sign_shim) == ("vault:transit/same", True)
    assert after.secure_boot_certificate.read_bytes() == enrolled


def test_urls_and_the_security_table_come_along(vendor):
    change(vendor, "https://stable.release.", "https://new.")
    change(vendor, 'contact = "mailto:security@strake.example.org"', 'policy = "https://a.example"')
    change(vendor, "2028-08-10", "2029-01-01")
    change(vendor, 'hostname = "strake"', 'hostname = "other"')
    main = vendor.tree.brand
    vendor.run("hotfix stable")
    branch = vendor.tree.brand
    assert (branch.channels, branch.security) == (main.channels, main.security)
    assert branch.hostname == "strake"


def test_editing_a_table():
    wanted = {"support_end": datetime.date(2030, 1, 1), "policy": None}
    added = brand_settings.with_values('[text]\npolicy = "x"', "security", wanted)
    assert added == '[text]\npolicy = "x"\n\n[security]\nsupport_end = 2030-01-01\n'
    assert brand_settings.with_values(added, "security", wanted) == added
    with pytest.raises(HotfixError, match="cannot be edited"):
        brand_settings.with_values('security = {policy = "x"}\n', "security", wanted)
