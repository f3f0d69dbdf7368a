"""Tests of the HTTP API of the fake Sigstore services."""

import base64
import json
import urllib.error
import urllib.request
from collections.abc import Iterator

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from tests.harness.mocks.sigstore import FakeSigstore, serve

IDENTITY = "https://example.com/release.yml"


@pytest.fixture
def instance() -> Iterator[FakeSigstore]:
    with serve(FakeSigstore()) as running:
        yield running


def post(url: str, body: bytes, token: str = "") -> tuple[int, bytes]:
    call = urllib.request.Request(url, body, {"Authorization": f"Bearer {token}"})
    try:
        with urllib.request.urlopen(call, timeout=60) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read()


def csr() -> bytes:
    key = ec.generate_private_key(ec.SECP256R1())
    made = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(key, SHA256())
    text = base64.b64encode(made.public_bytes(Encoding.PEM)).decode()
    return json.dumps({"certificateSigningRequest": text}).encode()


def test_valid_token_gets_a_certificate(instance: FakeSigstore) -> None:
    url = f"{instance.url}/api/v2/signingCert"
    status, response = post(url, csr(), instance.identities.token(IDENTITY))
    assert status == 201
    chain = json.loads(response)["signedCertificateEmbeddedSct"]["chain"]["certificates"]
    leaf, root = (x509.load_pem_x509_certificate(pem.encode()) for pem in chain)
    leaf.verify_directly_issued_by(root)
    assert root == instance.authority.root


def test_missing_token_is_rejected(instance: FakeSigstore) -> None:
    status, response = post(f"{instance.url}/api/v2/signingCert", csr())
    assert status == 400
    assert json.loads(response)["code"] == 3


@pytest.mark.parametrize(
    ("path", "body", "status"),
    [
        ("/api/v1/log/entries", b"{}", 400),
        ("/api/v1/log/entries", b"x", 400),
        ("/api/v1/timestamp", b"x", 400),
        ("/api/v1/else", b"", 503),
    ],
)
def test_invalid_requests_are_rejected(
    instance: FakeSigstore, path: str, body: bytes, status: int
) -> None:
    assert post(instance.url + path, body)[0] == status


def test_unavailable_service(instance: FakeSigstore) -> None:
    instance.unavailable.add("/api/v1/timestamp")
    assert post(f"{instance.url}/api/v1/timestamp", b"x")[0] == 503
    instance.unavailable.clear()
    assert post(f"{instance.url}/api/v1/timestamp", b"x")[0] == 400


def test_trust_config_lists_the_services(instance: FakeSigstore) -> None:
    document = json.loads(instance.trust_config())
    assert document["signingConfig"]["rekorTlogUrls"][0]["url"] == instance.url
    root = document["trustedRoot"]
    key = base64.b64decode(root["tlogs"][0]["publicKey"]["rawBytes"])
    assert key == instance.log.key.der
    assert len(root["timestampAuthorities"][0]["certChain"]["certificates"]) == 2
