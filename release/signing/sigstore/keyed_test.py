import base64
import hashlib
import json
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from hypothesis import given
from hypothesis import strategies as st
from securesystemslib.signer import CryptoSigner
from sigstore_models.bundle.v1 import Bundle as SpecifiedBundle
from sigstore_models.common.v1 import HashAlgorithm

from release.manifest import Manifest, describe_file
from release.signing.keys.signers import PemSigner
from release.signing.keys.testkeys import make_test_signer
from release.signing.sigstore import (
    BadSignatureError,
    BundleError,
    KeySigner,
    SigningError,
    UnknownSignerError,
    Verifier,
    keys_by_hint,
    parse_bundle,
    sign_release,
)
from release.signing.sigstore.bundle import Envelope, MessageSignature, encode_bundle, key_hint, pae
from release.signing.sigstore.signers import p256_key
from release.signing.sigstore.testkit import openssl
from release.testkit import make_statement
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST

_SIGNER = make_test_signer("artifacts-1")
_PEM = _SIGNER.public_key.keyval["public"].encode()
_VERIFIER = Verifier(keys_by_hint([_PEM]))
_SUBJECTS = {"disk.raw": "ab" * 32}
_STATEMENT = KeySigner(_SIGNER).sign_statement(make_statement(_SUBJECTS))


@pytest.fixture
def disk(tmp_path: Path) -> Path:
    path = tmp_path / "disk.raw"
    path.write_bytes(b"bits" * 1000)
    return path


def _unknown_signer() -> PemSigner:
    return PemSigner(ec.generate_private_key(ec.SECP256R1()))


def _sha256(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def test_sign_and_verify_a_file(disk: Path) -> None:
    bundle = parse_bundle(KeySigner(_SIGNER).sign_digest(_sha256(disk)), "disk")
    _VERIFIER.check_file(bundle, _sha256(disk), "disk")
    assert bundle.hint == key_hint(p256_key(_SIGNER.public_key))
    with pytest.raises(BadSignatureError, match="of another file"):
        _VERIFIER.check_file(bundle, "00" * 32, "disk")
    with pytest.raises(BadSignatureError, match="not a statement"):
        _VERIFIER.check_statement(bundle, "disk")


def test_sign_and_verify_an_empty_file(tmp_path: Path) -> None:
    (tmp_path / "empty").touch()
    bundle = parse_bundle(KeySigner(_SIGNER).sign_digest(hashlib.sha256(b"").hexdigest()), "empty")
    _VERIFIER.check_file(bundle, hashlib.sha256(b"").hexdigest(), "empty")


def test_sign_and_verify_a_statement() -> None:
    bundle = parse_bundle(_STATEMENT, "provenance")
    statement = _VERIFIER.check_statement(bundle, "provenance")
    assert statement.subjects == _SUBJECTS
    assert statement.predicate_type == "https://slsa.dev/provenance/v1"
    with pytest.raises(BadSignatureError, match="not a file"):
        _VERIFIER.check_file(bundle, "ab" * 32, "provenance")


def test_pae_matches_the_specification() -> None:
    """Use the example from DSSE's protocol.md. Lengths are counted in bytes."""
    assert pae("http://example.com/HelloWorld", b"hello world") == (
        b"DSSEv1 29 http://example.com/HelloWorld 11 hello world"
    )
    assert pae("ü", b"") == "DSSEv1 2 ü 0 ".encode()


def test_unknown_key_is_rejected(disk: Path) -> None:
    other = KeySigner(_unknown_signer())
    with pytest.raises(UnknownSignerError, match="does not name"):
        _VERIFIER.check_file(
            parse_bundle(other.sign_digest(_sha256(disk)), "d"), _sha256(disk), "d"
        )


def test_forged_key_hint_is_rejected(disk: Path) -> None:
    other = parse_bundle(KeySigner(_unknown_signer()).sign_digest(_sha256(disk)), "d")
    assert isinstance(other.content, MessageSignature)
    forged = encode_bundle(other.content, key_hint(p256_key(_SIGNER.public_key)))
    with pytest.raises(BadSignatureError, match="invalid signature"):
        _VERIFIER.check_file(parse_bundle(forged, "d"), _sha256(disk), "d")


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda e: e.update(payload=base64.b64encode(b"{}").decode()), id="payload"),
        pytest.param(lambda e: e.update(payloadType="text/plain"), id="type"),
        pytest.param(lambda e: e["signatures"][0].update(sig="AAAA"), id="signature"),
    ],
)
def test_tampered_envelope_is_rejected(change: Callable[[dict[str, object]], None]) -> None:
    document = json.loads(_STATEMENT)
    change(document["dsseEnvelope"])
    bundle = parse_bundle(json.dumps(document).encode(), "x")
    with pytest.raises(BadSignatureError, match="invalid signature"):
        _VERIFIER.check_statement(bundle, "x")


@pytest.mark.parametrize(
    "payload",
    [
        pytest.param(b"", id="empty"),
        pytest.param(b"[]", id="not an object"),
        pytest.param(b'{"_type": "https://in-toto.io/Statement/v0.1"}', id="old"),
        pytest.param(make_statement({}), id="no subjects"),
        pytest.param(make_statement({"a": "00"}), id="no digest"),
        pytest.param(b"[" * 50_000, id="deeply nested"),
    ],
)
def test_signed_payload_must_be_a_valid_statement(payload: bytes) -> None:
    bundle = parse_bundle(KeySigner(_SIGNER).sign_statement(payload), "x")
    with pytest.raises(BundleError, match="^x: "):
        _VERIFIER.check_statement(bundle, "x")


def _edited(**changes: object) -> bytes:
    document = json.loads(_STATEMENT)
    for name, value in changes.items():
        if value is None:
            del document[name]
        else:
            document[name] = value
    return json.dumps(document).encode()


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(b"", id="empty"),
        pytest.param(_STATEMENT[:-9], id="truncated"),
        pytest.param(b"[]", id="not an object"),
        pytest.param(b"[" * 50_000, id="deeply nested"),
        pytest.param(_edited(mediaType="application/json"), id="media type"),
        pytest.param(_edited(mediaType=None), id="no media type"),
        pytest.param(_edited(verificationMaterial={}), id="no signer"),
        pytest.param(_edited(dsseEnvelope=None), id="no content"),
        pytest.param(_edited(messageSignature={}), id="two contents"),
        pytest.param(
            _edited(dsseEnvelope={"payload": "!", "payloadType": "x", "signatures": [{"sig": ""}]}),
            id="not Base64",
        ),
        pytest.param(
            _edited(dsseEnvelope={"payload": "", "payloadType": "x", "signatures": []}),
            id="no signature",
        ),
    ],
)
def test_malformed_bundles_are_reported(data: bytes) -> None:
    with pytest.raises(BundleError, match="^here: ") as caught:
        parse_bundle(data, "here")
    assert "\n" not in caught.value.message


_contents = st.builds(MessageSignature, st.binary(max_size=40), st.binary(max_size=80)) | st.builds(
    Envelope, st.binary(max_size=80), st.text(st.characters(codec="utf-8")), st.binary(max_size=80)
)


@given(_contents, st.text(st.characters(codec="utf-8"), min_size=1))
def test_bundle_round_trip(content: MessageSignature | Envelope, hint: str) -> None:
    bundle = parse_bundle(encode_bundle(content, hint), "x")
    assert (bundle.content, bundle.hint) == (content, hint)


@pytest.mark.parametrize(
    "bundle",
    [
        pytest.param(_STATEMENT, id="statement"),
        pytest.param(KeySigner(_SIGNER).sign_digest("ab" * 32), id="file"),
    ],
)
def test_bundles_conform_to_the_specification(bundle: bytes) -> None:
    """Sigstore's own model rejects unknown fields and values of the wrong type."""
    model = SpecifiedBundle.from_json(bundle)
    assert json.loads(model.to_json()) == json.loads(bundle)
    assert model.media_type == "application/vnd.dev.sigstore.bundle.v0.3+json"
    material = model.verification_material
    der = p256_key(_SIGNER.public_key).public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    assert material.public_key is not None
    assert material.public_key.hint == base64.b64encode(hashlib.sha256(der).digest()).decode()
    assert (material.certificate, material.x509_certificate_chain) == (None, None)
    assert material.tlog_entries == []
    if model.message_signature is not None:
        digest = model.message_signature.message_digest
        assert digest is not None
        assert digest.algorithm == HashAlgorithm.SHA2_256
        assert digest.digest == bytes.fromhex("ab" * 32)
    else:
        assert model.dsse_envelope is not None
        (signature,) = model.dsse_envelope.signatures
        assert signature.keyid == material.public_key.hint


def test_only_p256_keys_are_accepted() -> None:
    for signer in (CryptoSigner.generate_ed25519(), CryptoSigner.generate_rsa(size=2048)):
        with pytest.raises(SigningError, match="cannot be signed with a key of scheme"):
            KeySigner(signer)
    with pytest.raises(BundleError):
        keys_by_hint([b"x"])
    ed25519 = CryptoSigner.generate_rsa(size=2048).public_key.keyval["public"].encode()
    with pytest.raises(BundleError, match="must be ECDSA"):
        keys_by_hint([ed25519])


def test_sign_release(disk: Path, tmp_path: Path) -> None:
    manifest = Manifest(Version(1, 0, 0), (describe_file(disk, "disk"),))
    (tmp_path / MANIFEST).write_bytes(manifest.encode())
    out = tmp_path / "statements"
    statement = make_statement({"disk.raw": _sha256(disk)})
    sign_release(manifest, {"provenance": statement}, KeySigner(_SIGNER), out)
    assert sorted(path.name for path in out.iterdir()) == [
        "disk.raw.sigstore.json",
        "manifest.json.sigstore.json",
        "provenance.sigstore.json",
    ]
    for name in ("disk.raw", MANIFEST):
        bundle = parse_bundle((out / f"{name}.sigstore.json").read_bytes(), name)
        _VERIFIER.check_file(bundle, _sha256(tmp_path / name), name)
    with pytest.raises(SigningError, match="not a valid statement name"):
        sign_release(manifest, {"disk.raw": statement}, KeySigner(_SIGNER), out)


def test_the_signature_is_plain_ecdsa_over_the_file(disk: Path) -> None:
    """Other tools verify exactly this after they extract the signature from the bundle."""
    message = json.loads(KeySigner(_SIGNER).sign_digest(_sha256(disk)))["messageSignature"]
    signature = base64.b64decode(message["signature"])
    p256_key(_SIGNER.public_key).verify(signature, disk.read_bytes(), ec.ECDSA(SHA256()))


def test_openssl_verifies_the_signature(disk: Path, tmp_path: Path) -> None:
    message = json.loads(KeySigner(_SIGNER).sign_digest(_sha256(disk)))["messageSignature"]
    (tmp_path / "signature").write_bytes(base64.b64decode(message["signature"]))
    (tmp_path / "key.pem").write_bytes(_PEM)
    argv = ("dgst", "-sha256", "-verify", tmp_path / "key.pem", "-signature")
    assert "Verified OK" in openssl(*argv, tmp_path / "signature", disk).text
    disk.write_bytes(b"other")
    assert openssl(*argv, tmp_path / "signature", disk, check=False).returncode != 0
