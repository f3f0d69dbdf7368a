"""Releases that are signed through a key service, from a new brand and from an existing one."""

import json
import os

import pytest
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from cli.testkit import ok, refusal, small_tree, stub_slow_operations
from release.signing.keys import load_keyring
from release.signing.keys.service.testkit import MockKms, MockVault
from release.workflows.cut.secureboot import load_certificate


@pytest.fixture
def tree(tmp_path, monkeypatch):
    for name in list(os.environ):
        if name.startswith(("VAULT_", "BAO_", "AWS_")) or "proxy" in name.lower():
            monkeypatch.delenv(name)
    made = small_tree(tmp_path, monkeypatch)
    stub_slow_operations(monkeypatch)
    made.name = "acme"
    ok("brand", "new", "acme")
    monkeypatch.setenv("STRAKE_BRAND", "acme")
    return made


@pytest.fixture
def service(request, monkeypatch):
    with getattr(request, "param", MockVault)().serve() as mock:
        for name, value in mock.environment().items():
            monkeypatch.setenv(name, value)
        yield mock


@pytest.fixture
def keyring(tree):
    """The keyring of a brand whose keys are files."""
    ok("keys", "init", "--generate")
    ok("brand", "secure-boot")
    sign_and_commit(tree)
    return tree.brand.directory / "trust/keyring.toml"


def sign_and_commit(tree):
    ok("keys", "sign", "--all")
    tree.git("add", "-A")
    tree.git("commit", "-q", "-m", "Change the keys")


@pytest.mark.costly
@pytest.mark.parametrize("service", [MockVault, MockKms], indirect=True)
def test_a_new_brand_releases_without_any_key_file(tree, service):
    ok("keys", "init", "--generate", "--service", service.PREFIX)
    ok("brand", "secure-boot", "--service", service.PREFIX)
    sign_and_commit(tree)
    files = list((tree.brand.directory / "trust/private").glob("*.pem"))
    assert {each.stem for each in files} == {"root-1", "root-2", "root-3", "targets-1"}
    for each in files:
        each.unlink()
    certificate = load_certificate(tree.brand.keys.secure_boot_certificate)
    certificate.verify_directly_issued_by(certificate)
    version = json.loads(ok("cut", "alpha", "--json").stdout)["version"]
    ok("qualify", version, "--channel", "beta")
    ok("promote", version, "alpha", "beta")
    ok("verify")
    assert len(set(service.signed)) == len(service.keys) == 7


@pytest.mark.costly
def test_an_existing_repository_moves_and_its_releases_still_verify(tree, keyring, service):
    keyring.write_bytes(b"# Ours.\r\n" + keyring.read_bytes().replace(b"\n", b"\r\n"))
    sign_and_commit(tree)
    version = json.loads(ok("cut", "alpha", "--json").stdout)["version"]
    ok("qualify", version, "--channel", "beta")
    assert "alpha-2 replaces alpha-1" in ok("keys", "replace", "--service", service.PREFIX).output
    assert "already" in ok("keys", "replace", "--service", service.PREFIX).output
    assert keyring.read_bytes().startswith(b"# Ours.\r\n")
    sign_and_commit(tree)
    for name in ("online", "alpha", "beta", "stable", "artifacts", "qualifiers"):
        (keyring.parent / f"private/{name}-1.pem").unlink()
    ok("refresh")
    ok("promote", version, "alpha", "beta")
    ok("cut", "alpha")
    ok("verify")


def test_a_key_is_replaced_only_with_another_usable_key(tree, keyring, service):
    before = keyring.read_bytes()
    private = load_pem_private_key((keyring.parent / "private/beta-1.pem").read_bytes(), None)
    service.keys["beta"] = [private]
    replace = ("keys", "replace", "--key", "stable-1", "--uri")
    assert "no such key" in refusal(*replace, "vault:transit/missing")
    assert "same key as beta-1" in refusal(*replace, "vault:transit/beta")
    roots = ("--key", "root-1", "--key", "root-2", "--service", service.PREFIX)
    assert "one root key at a time" in refusal("keys", "replace", *roots)
    assert keyring.read_bytes() == before
    ok("keys", "replace", *roots[2:])
    assert "INCOMPLETE" not in ok("keys", "sign", "--all").output
    assert load_keyring(keyring.parent).keys[1].uri == "vault:transit/acme-root-4?version=1"


@pytest.mark.costly
def test_the_secure_boot_certificate_changes_only_on_request(tree, keyring, service):
    old = tree.brand.keys.secure_boot_certificate
    content = old.read_bytes()
    assert "--replace" in refusal("brand", "secure-boot", "--service", service.PREFIX)
    assert not service.keys
    private = (keyring.parent / "private/secure-boot.pem").read_bytes()
    service.keys["imported"] = [load_pem_private_key(private, None)]
    assert "no change" in ok("brand", "secure-boot", "--uri", "vault:transit/imported").output
    assert tree.brand.keys.secure_boot_certificate == old
    done = ok("brand", "secure-boot", "--service", service.PREFIX, "--replace")
    assert "cannot boot the next release" in done.stderr
    assert tree.brand.keys.secure_boot_certificate != old
    assert old.read_bytes() == content
    sign_and_commit(tree)
    ok("cut", "alpha")
