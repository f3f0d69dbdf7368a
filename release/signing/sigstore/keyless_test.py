import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from release.signing.sigstore import (
    BadSignatureError,
    Identity,
    SigningError,
    UnknownSignerError,
    Verifier,
    find_token,
    keyless_signer,
    parse_bundle,
)
from release.signing.sigstore.bundle import MEDIA_TYPE
from tests.harness.mocks.sigstore import FakeSigstore, serve
from tests.harness.mocks.sigstore.authority import IdentityProvider

_WORKFLOW = "https://example.com/acme/os/release.yml@refs/heads/main"
_STATEMENT = json.dumps(
    {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": "disk.raw", "digest": {"sha256": "ab" * 32}}],
        "predicateType": "https://slsa.dev/provenance/v1",
        "predicate": {"buildDefinition": {}},
    }
).encode()


@pytest.fixture(scope="module")
def instance() -> Iterator[FakeSigstore]:
    with serve(FakeSigstore()) as running:
        yield running


def _verifier(instance: FakeSigstore, tmp_path: Path, identity: str = _WORKFLOW) -> Verifier:
    path = tmp_path / "trusted_root.json"
    path.write_text(json.dumps(instance.trusted_root()))
    return Verifier({}, Identity(IdentityProvider.ISSUER, identity, path))


def _sign_file(instance: FakeSigstore, path: Path) -> bytes:
    token = instance.identities.token(_WORKFLOW)
    with keyless_signer(token, instance.trust_config()) as signer:
        return signer.sign_digest(_sha256(path))


@pytest.fixture
def disk(tmp_path: Path) -> Path:
    path = tmp_path / "disk.raw"
    path.write_bytes(b"bits" * 1000)
    return path


def _sha256(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def test_a_file_end_to_end(instance: FakeSigstore, disk: Path, tmp_path: Path) -> None:
    data = _sign_file(instance, disk)
    document = json.loads(data)
    assert document["mediaType"] == MEDIA_TYPE
    material = document["verificationMaterial"]
    assert len(material["tlogEntries"]) == 1
    assert len(material["timestampVerificationData"]["rfc3161Timestamps"]) == 1
    bundle = parse_bundle(data, "disk")
    assert bundle.hint is None
    _verifier(instance, tmp_path).check_file(bundle, _sha256(disk), "disk")


def test_a_statement_end_to_end(instance: FakeSigstore, tmp_path: Path) -> None:
    token = instance.identities.token(_WORKFLOW)
    with keyless_signer(token, instance.trust_config()) as signer:
        bundles = [parse_bundle(signer.sign_statement(_STATEMENT), str(n)) for n in range(3)]
    for bundle in bundles:
        statement = _verifier(instance, tmp_path).check_statement(bundle, "provenance")
        assert statement.subjects == {"disk.raw": "ab" * 32}


def test_verifying_needs_no_service(disk: Path, tmp_path: Path) -> None:
    with serve(FakeSigstore()) as instance:
        bundle = parse_bundle(_sign_file(instance, disk), "disk")
        verifier = _verifier(instance, tmp_path)
    verifier.check_file(bundle, _sha256(disk), "disk")


def test_another_identity_is_refused(instance: FakeSigstore, disk: Path, tmp_path: Path) -> None:
    bundle = parse_bundle(_sign_file(instance, disk), "disk")
    verifier = _verifier(instance, tmp_path, "https://example.com/mallory")
    with pytest.raises(BadSignatureError, match="disk: "):
        verifier.check_file(bundle, _sha256(disk), "disk")


def test_another_instance_is_refused(instance: FakeSigstore, disk: Path, tmp_path: Path) -> None:
    bundle = parse_bundle(_sign_file(instance, disk), "disk")
    other = FakeSigstore()
    with pytest.raises(BadSignatureError):
        _verifier(other, tmp_path).check_file(bundle, _sha256(disk), "disk")


def test_another_file_is_refused(instance: FakeSigstore, disk: Path, tmp_path: Path) -> None:
    bundle = parse_bundle(_sign_file(instance, disk), "disk")
    with pytest.raises(BadSignatureError, match="of another file"):
        _verifier(instance, tmp_path).check_file(bundle, "00" * 32, "disk")


def _with_log_of(document: dict[str, object], other: dict[str, object]) -> None:
    material, foreign = document["verificationMaterial"], other["verificationMaterial"]
    assert isinstance(material, dict)
    assert isinstance(foreign, dict)
    material["tlogEntries"] = foreign["tlogEntries"]


def _without_log(document: dict[str, object], _: dict[str, object]) -> None:
    material = document["verificationMaterial"]
    assert isinstance(material, dict)
    material["tlogEntries"] = []


def _other_promise(document: dict[str, object], _: dict[str, object]) -> None:
    material = document["verificationMaterial"]
    assert isinstance(material, dict)
    material["tlogEntries"][0]["integratedTime"] = "1500000000"


@pytest.mark.parametrize("change", [_with_log_of, _without_log, _other_promise])
def test_a_changed_log_entry_is_refused(
    instance: FakeSigstore, disk: Path, tmp_path: Path, change: object
) -> None:
    document, other = (json.loads(_sign_file(instance, disk)) for _ in range(2))
    assert callable(change)
    change(document, other)
    bundle = parse_bundle(json.dumps(document).encode(), "disk")
    with pytest.raises(BadSignatureError):
        _verifier(instance, tmp_path).check_file(bundle, _sha256(disk), "disk")


def test_keyless_bundle_is_rejected_without_a_trusted_identity(
    instance: FakeSigstore, disk: Path
) -> None:
    bundle = parse_bundle(_sign_file(instance, disk), "disk")
    with pytest.raises(UnknownSignerError, match="lists no identity"):
        Verifier({}).check_file(bundle, _sha256(disk), "disk")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("path", "message"),
    [
        pytest.param(
            "/api/v2/signingCert",
            "cannot get a certificate: service unavailable",
            id="certificate authority",
        ),
        pytest.param("/api/v1/log/entries", "503", id="transparency log"),
    ],
)
def test_unavailable_services(instance: FakeSigstore, disk: Path, path: str, message: str) -> None:
    instance.unavailable.add(path)
    try:
        with pytest.raises(SigningError, match=message) as caught:
            _sign_file(instance, disk)
    finally:
        instance.unavailable.discard(path)
    assert "\n" not in caught.value.message


def test_invalid_tokens_are_rejected(instance: FakeSigstore, disk: Path) -> None:
    for token in ("x", instance.identities.token(_WORKFLOW, minutes=-30)):
        with pytest.raises(SigningError, match="invalid identity token"):
            _ = keyless_signer(token, instance.trust_config()).__enter__()
    foreign = FakeSigstore().identities.token(_WORKFLOW)
    with pytest.raises(
        SigningError, match="cannot get a certificate: Signature verification failed"
    ):
        _ = keyless_signer(foreign, instance.trust_config()).__enter__()


def test_invalid_trust_config_is_rejected(instance: FakeSigstore) -> None:
    token = instance.identities.token(_WORKFLOW)
    with pytest.raises(SigningError), keyless_signer(token, "{}"):
        pass


def test_token_from_the_environment() -> None:
    assert find_token({"SIGSTORE_ID_TOKEN": "abc"}) == "abc"
