"""Tests of the fake OIDC provider and of the CA's conformance to Fulcio's profile."""

import datetime
import hashlib
import time

import jwt
import pytest
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_der_public_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID

from tests.harness.mocks.sigstore.authority import (
    CertificateAuthority,
    IdentityProvider,
    RefusedError,
)
from tests.harness.mocks.sigstore.logs import CertificateLog

IDENTITY = "https://example.com/acme/os/release.yml@refs/heads/main"


def request(key: ec.EllipticCurvePrivateKey) -> x509.CertificateSigningRequest:
    return x509.CertificateSigningRequestBuilder(x509.Name([])).sign(key, SHA256())


@pytest.fixture
def log() -> CertificateLog:
    return CertificateLog()


@pytest.fixture
def certificate(log: CertificateLog) -> x509.Certificate:
    return CertificateAuthority(log).certify(
        request(ec.generate_private_key(ec.SECP256R1())), IDENTITY
    )


def test_token_round_trip() -> None:
    identities = IdentityProvider()
    assert identities.subject(identities.token(IDENTITY)) == IDENTITY


def _claims(**other: object) -> dict[str, object]:
    expires = int(time.time()) + 60
    good = {"iss": IdentityProvider.ISSUER, "aud": "sigstore", "sub": IDENTITY, "exp": expires}
    return {**good, **other}


@pytest.mark.parametrize(
    ("change", "message"),
    [
        pytest.param({"exp": 1}, "expired", id="expired"),
        pytest.param({"iss": "https://other.example.org"}, "issuer", id="another issuer"),
        pytest.param({"aud": "else"}, "[Aa]udience", id="another audience"),
    ],
)
def test_tokens_that_are_refused(change: dict[str, object], message: str) -> None:
    identities = IdentityProvider()
    assert identities.subject(jwt.encode(_claims(), identities._key, "ES256")) == IDENTITY
    token = jwt.encode(_claims(**change), identities._key, "ES256")
    with pytest.raises(RefusedError, match=message):
        identities.subject(token)


def test_a_token_of_another_provider_is_refused() -> None:
    with pytest.raises(RefusedError, match="Signature"):
        IdentityProvider().subject(IdentityProvider().token(IDENTITY))
    with pytest.raises(RefusedError):
        IdentityProvider().subject("no token")


def test_a_certificate_has_fulcios_profile(certificate: x509.Certificate) -> None:
    extensions = certificate.extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName)
    assert names.critical
    assert names.value.get_values_for_type(x509.UniformResourceIdentifier) == [IDENTITY]
    assert list(certificate.subject) == []
    usage = extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usage) == [ExtendedKeyUsageOID.CODE_SIGNING]
    lives = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    assert lives < datetime.timedelta(minutes=11)
    issuers = {
        each.oid.dotted_string: each.value.value
        for each in extensions
        if isinstance(each.value, x509.UnrecognizedExtension)
    }
    assert issuers["1.3.6.1.4.1.57264.1.1"] == IdentityProvider.ISSUER.encode()
    text = issuers["1.3.6.1.4.1.57264.1.8"]
    assert (text[0], text[1], text[2:]) == (0x0C, len(text) - 2, IdentityProvider.ISSUER.encode())


def test_certificate_is_signed_by_the_ca(log: CertificateLog) -> None:
    authority = CertificateAuthority(log)
    made = authority.certify(request(ec.generate_private_key(ec.SECP256R1())), IDENTITY)
    made.verify_directly_issued_by(authority.root)
    with pytest.raises(InvalidSignature):
        made.verify_directly_issued_by(CertificateAuthority(log).root)


def test_embedded_sct_covers_the_certificate(log: CertificateLog) -> None:
    """The log signs the certificate without its SCT extension (RFC 6962, section 3.2)."""
    authority = CertificateAuthority(log)
    made = authority.certify(request(ec.generate_private_key(ec.SECP256R1())), IDENTITY)
    stamps = made.extensions.get_extension_for_class(x509.PrecertificateSignedCertificateTimestamps)
    (stamp,) = stamps.value
    assert stamp.log_id == log.key.id
    issuer = authority.root.public_key().public_bytes(
        Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    )
    time_ms = int(stamp.timestamp.replace(tzinfo=datetime.UTC).timestamp() * 1000).to_bytes(8)
    tbs = made.tbs_precertificate_bytes
    entry = hashlib.sha256(issuer).digest() + len(tbs).to_bytes(3) + tbs
    key = load_der_public_key(log.key.der)
    assert isinstance(key, ec.EllipticCurvePublicKey)
    key.verify(stamp.signature, b"\0\0" + time_ms + b"\0\1" + entry + b"\0\0", ec.ECDSA(SHA256()))


def test_csr_with_an_invalid_signature_is_rejected(log: CertificateLog) -> None:
    der = bytearray(request(ec.generate_private_key(ec.SECP256R1())).public_bytes(Encoding.DER))
    der[-1] ^= 1
    with pytest.raises(RefusedError, match="not signed with its own key"):
        CertificateAuthority(log).certify(x509.load_der_x509_csr(bytes(der)), IDENTITY)
