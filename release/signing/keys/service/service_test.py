import base64
import hashlib
import itertools
import os
from contextlib import ExitStack

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from securesystemslib.signer import Signature

from release.signing.keys import (
    KeysError,
    WrongKeyError,
    open_rsa,
    open_signer,
    sign_bytes,
    sign_sha256,
)
from release.signing.keys.service import (
    KeyType,
    ServiceError,
    ServiceUri,
    credential_variables,
    open_key,
    provide_key,
)
from release.signing.keys.service import vault as transit
from release.signing.keys.service.testkit import MockKms, MockVault, new_key, signing_command
from release.signing.keys.signers import PemSigner
from release.testkit import fail_on_prompt

DIGEST = hashlib.sha256(b"payload").digest()


@pytest.fixture(autouse=True)
def _no_credentials(monkeypatch, tmp_path):
    for name in list(os.environ):
        if name.startswith(("VAULT_", "BAO_", "AWS_", "ACTIONS_")) or "proxy" in name.lower():
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(transit, "RETRY_DELAYS_S", (0, 0))


@pytest.fixture
def start(monkeypatch):
    with ExitStack() as stack:

        def serve(mock):
            for name, value in stack.enter_context(mock.serve()).environment().items():
                monkeypatch.setenv(name, value)
            return mock

        yield serve


@pytest.fixture
def vault(start):
    mock = start(MockVault())
    mock.keys["key"] = [new_key(False)]
    return mock


def script(directory, body):
    (directory / "sign.sh").write_text(f"#!/bin/sh\n{body}\n")
    (directory / "sign.sh").chmod(0o755)
    return "command:./sign.sh?key=key"


@pytest.mark.costly
@pytest.mark.parametrize("kind", [MockVault, MockKms, None])
def test_each_service_creates_adopts_and_signs_with_both_types(kind, start, tmp_path):
    if kind:
        prefix = ServiceUri.parse(start(kind()).PREFIX)
    else:
        prefix = ServiceUri.parse(f"command:{signing_command(tmp_path / 'a b')}?key=acme")
    uris = {}
    for key_type in KeyType:
        key, is_new = provide_key(prefix.named(key_type.value), tmp_path, key_type)
        again, is_new_again = provide_key(prefix.named(key_type.value), tmp_path, key_type)
        assert (is_new, is_new_again, again.public) == (True, False, key.public)
        uris[key_type] = str(key.uri)
        signer = open_signer(str(key.uri), tmp_path, fail_on_prompt)
        signature = Signature(signer.public_key.keyid, sign_bytes(signer, b"payload").hex())
        signer.public_key.verify_signature(signature, b"payload")
    p256, rsa = (open_key(uris[each], tmp_path).public for each in KeyType)
    signer = open_signer(uris[KeyType.P256], tmp_path, fail_on_prompt)
    p256.verify(sign_sha256(signer, DIGEST), b"payload", ec.ECDSA(SHA256()))
    boot = open_rsa(uris[KeyType.RSA], tmp_path, fail_on_prompt)
    assert boot(b"payload") == boot.sign_sha256(DIGEST)
    rsa.verify(boot(b"payload"), b"payload", padding.PKCS1v15(), SHA256())
    with pytest.raises(ServiceError, match="is an ECDSA P-256 key, but must be RSA"):
        open_rsa(uris[KeyType.P256], tmp_path, fail_on_prompt)


def test_a_short_rsa_signature_is_padded(vault, tmp_path):
    private = new_key(True)
    vault.keys["key"], vault.tamper = [private], lambda signature: signature.lstrip(b"\0")
    data = next(
        each
        for each in (b"%d" % n for n in itertools.islice(itertools.count(), 20_000))
        if private.sign(each, padding.PKCS1v15(), SHA256())[0] == 0
    )
    signature = open_rsa("vault:transit/key", tmp_path, fail_on_prompt)(data)
    assert signature == private.sign(data, padding.PKCS1v15(), SHA256())


def test_an_ecdsa_signature_of_two_numbers_becomes_der(vault, tmp_path):
    vault.tamper = lambda der: b"".join(n.to_bytes(32) for n in decode_dss_signature(der))
    key = open_key("vault:transit/key", tmp_path)
    key.public.verify(key.sign_sha256(DIGEST), b"payload", ec.ECDSA(SHA256()))


@pytest.mark.parametrize("is_rsa", [False, True])
def test_a_wrong_signature_is_never_returned(is_rsa, vault, tmp_path):
    vault.keys["key"] = [new_key(is_rsa)]
    key = open_key("vault:transit/key", tmp_path)
    for tamper in (lambda s: b"", lambda s: s[:-1] + bytes([s[-1] ^ 1]), lambda s: s + s):
        vault.tamper = tamper
        with pytest.raises(ServiceError, match="does not match its public key"):
            key.sign_sha256(DIGEST)


def test_signatures_of_other_keys_are_verified_too():
    signer = PemSigner(new_key(False))
    signer.public_key.keyval = PemSigner(new_key(False)).public_key.keyval
    for sign in (sign_bytes, sign_sha256):
        with pytest.raises(WrongKeyError, match="does not match its public key"):
            sign(signer, DIGEST)


def test_a_rotation_in_vault_never_changes_the_key(vault, tmp_path):
    first = open_key("vault:transit/key", tmp_path)
    vault.keys["key"].append(new_key(False))
    assert str(first.uri) == "vault:transit/key?version=1"
    assert open_key(str(first.uri), tmp_path).public == first.public
    first.check_access()
    with pytest.raises(ServiceError, match="has 2 versions"):
        open_key("vault:transit/key", tmp_path)
    with pytest.raises(ServiceError, match="no such version"):
        open_key("vault:transit/key?version=3", tmp_path)
    newest, _ = provide_key(ServiceUri.parse("vault:transit/key"), tmp_path, KeyType.P256)
    assert str(newest.uri) == "vault:transit/key?version=2"


@pytest.mark.parametrize("platform", ["github", "gitlab"])
def test_a_job_logs_in_with_its_jwt_and_again_when_the_token_expires(
    platform, vault, tmp_path, monkeypatch
):
    jwt = f"cut for {vault.url}"
    vault.roles["cut"] = jwt, {"transit/keys/key", "transit/sign/key"}
    given = vault.github_environment("cut") if platform == "github" else {"VAULT_ID_TOKEN": jwt}
    monkeypatch.setenv("VAULT_AUTH_ROLE", "cut")
    with pytest.raises(ServiceError, match="no JWT"):
        open_key("vault:transit/key", tmp_path)
    for name, value in given.items():
        monkeypatch.setenv(name, value)
    key = open_key("vault:transit/key", tmp_path)
    vault.tokens.clear()
    key.sign_sha256(DIGEST)
    vault.roles["cut"][1].remove("transit/sign/key")
    with pytest.raises(ServiceError, match="permission denied") as caught:
        key.sign_sha256(DIGEST)
    assert "update on transit/sign/key" in caught.value.hint
    monkeypatch.setenv("VAULT_AUTH_ROLE", "other")
    with pytest.raises(ServiceError, match="cannot log in as the role other") as caught:
        open_key("vault:transit/key", tmp_path)
    assert jwt not in caught.value.render()


def test_vault_tokens_and_failures(vault, tmp_path, monkeypatch):
    vault.failures = [503, 429]
    open_key("vault:transit/key", tmp_path)
    vault.failures = [503] * 3
    for uri, message in (
        ("transit/key", "Vault is sealed"),
        ("transit/other", "no such key"),
        ("other/key", "no handler for route"),
    ):
        with pytest.raises(ServiceError, match=message):
            open_key(f"vault:{uri}", tmp_path)
    monkeypatch.delenv("VAULT_TOKEN")
    with pytest.raises(ServiceError, match="there is no token"):
        open_key("vault:transit/key", tmp_path)
    (tmp_path / ".vault-token").write_text(f"{vault.ROOT_TOKEN}\r\n")
    monkeypatch.delenv("VAULT_ADDR")
    with pytest.raises(ServiceError, match="URL is not set"):
        open_key("vault:transit/key", tmp_path)
    monkeypatch.setenv("BAO_ADDR", f"{vault.url}/")
    open_key("vault:transit/key", tmp_path).check_access()


def test_kms_is_pinned_to_an_arn_and_names_the_missing_permission(start, tmp_path):
    kms = start(MockKms())
    key, _ = provide_key(ServiceUri.parse("awskms:///alias/key"), tmp_path, KeyType.P256)
    (arn,) = kms.keys
    assert str(key.uri) == f"awskms:{arn}"
    kms.denied.add(arn)
    with pytest.raises(ServiceError, match="AccessDenied") as caught:
        open_key("awskms:alias/key", tmp_path).check_access()
    assert caught.value.hint == "this needs kms:Sign"
    with pytest.raises(ServiceError, match="names two regions"):
        open_key(f"awskms:{arn}?region=eu-west-1", tmp_path)


def test_a_command_may_print_base64(tmp_path):
    private = new_key(False)
    public = private.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    signature = private.sign(b"payload", ec.ECDSA(SHA256()))
    (tmp_path / "public-key").write_bytes(base64.encodebytes(public))
    (tmp_path / "sign").write_bytes(base64.urlsafe_b64encode(signature).rstrip(b"=") + b"\r\n")
    key = open_key(script(tmp_path, 'cat "$(dirname "$0")/$1"'), tmp_path)
    assert key.sign_sha256(DIGEST) == signature


@pytest.mark.parametrize(
    ("body", "message"),
    [("echo no login >&2; exit 1", "no login"), ("echo words here.", "no readable public key")],
)
def test_a_failing_command_is_reported_and_creates_nothing(body, message, tmp_path):
    uri = script(tmp_path, f'echo "$1" >>"$0.log"; {body}')
    with pytest.raises(ServiceError, match=message):
        provide_key(ServiceUri.parse(uri), tmp_path, KeyType.P256)
    assert (tmp_path / "sign.sh.log").read_text() == "public-key\n"
    with pytest.raises(ServiceError, match="cannot run"):
        open_key("command:./missing?key=key", tmp_path)


@pytest.mark.parametrize(
    "uri",
    [
        "vault:key",
        "vault:transit/../sys/key",
        "vault:transit/key?version=0",
        "vault:transit/key?verison=1",
        "vault:transit/key?version=1&version=2",
        "awskms:",
        "command:./sign.sh",
        "command:./sign.sh?key=--help",
        "command:./sign.sh?key=a&secrets=A B",
    ],
)
def test_an_invalid_uri_is_refused(uri):
    with pytest.raises(KeysError):
        ServiceUri.parse(uri)


def test_a_uri_keeps_its_text_and_lists_its_secrets():
    uri = ServiceUri("command", "./a b?.sh", {"key": "x&y=%", "secrets": "A,B"})
    assert ServiceUri.parse(str(uri)) == uri
    assert {"A", "B"} <= set(credential_variables(str(uri)))
    assert "VAULT_TOKEN" in credential_variables("vault:transit/key")
    assert credential_variables("file:key.pem") == ()


def test_a_standby_redirects_with_the_token_and_a_replica_may_lag(vault, start, tmp_path):
    standby = start(MockVault())
    standby.active_url = vault.url
    standby.failures = [412, 307, 307]
    open_key("vault:transit/key", tmp_path).check_access()
    assert vault.signed == ["key"]


def test_kms_may_not_find_a_new_key_at_first(start, tmp_path, monkeypatch):
    class LaggingKms(MockKms):
        is_late = itertools.cycle([True, False])

        def handle(self, path, headers, body):
            if self.keys and next(self.is_late):
                return 400, {"__type": "NotFoundException", "message": "not found"}
            return super().handle(path, headers, body)

    monkeypatch.setattr("release.signing.keys.service.aws.NEW_KEY_DELAYS_S", (0,))
    kms = start(LaggingKms())
    provide_key(ServiceUri.parse("awskms:alias/key"), tmp_path, KeyType.P256)
    assert list(kms.aliases.values()) == list(kms.keys) == kms.signed
