"""A fake OpenID Connect provider and a fake Fulcio CA.

Certificates follow Fulcio's profile (sigstore/fulcio, docs/certificate-specification.md). They have
an empty subject, the identity as a critical subject alternative name, code signing usage, a
lifetime of ten minutes, the token's issuer in two extensions, and an embedded SCT.
"""

import datetime
import hashlib

import jwt
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, ObjectIdentifier

from services.lib.certificates import der, pki
from tests.harness.mocks.sigstore.logs import CertificateLog

_ISSUER = ObjectIdentifier("1.3.6.1.4.1.57264.1.1")
_ISSUER_V2 = ObjectIdentifier("1.3.6.1.4.1.57264.1.8")
_SCT_LIST = ObjectIdentifier("1.3.6.1.4.1.11129.2.4.2")
_LIFETIME = datetime.timedelta(minutes=10)
_YEAR = datetime.timedelta(days=365)


class RefusedError(Exception):
    """A service rejected a request."""


class IdentityProvider:
    """An OpenID Connect provider that issues a token for any subject."""

    ISSUER = "https://identity.example.org"
    AUDIENCE = "sigstore"

    def __init__(self) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())

    def token(self, subject: str, minutes: float = 5) -> str:
        """Return an identity token. It is already expired if `minutes` is negative."""
        now = datetime.datetime.now(datetime.UTC)
        claims = {
            "iss": self.ISSUER,
            "aud": self.AUDIENCE,
            "sub": subject,
            "iat": now,
            "exp": now + datetime.timedelta(minutes=minutes),
        }
        return jwt.encode(claims, self._key, algorithm="ES256")

    def subject(self, token: str) -> str:
        """Verify a token and return its subject.

        Raises:
            RefusedError: the token was not issued by this provider, or has expired.
        """
        try:
            claims = jwt.decode(
                token,
                self._key.public_key(),
                algorithms=["ES256"],
                audience=self.AUDIENCE,
                issuer=self.ISSUER,
            )
        except jwt.InvalidTokenError as error:
            raise RefusedError(str(error)) from error
        return str(claims["sub"])


class CertificateAuthority:
    """A root CA that issues short-lived code signing certificates for identities."""

    def __init__(self, log: CertificateLog) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._log = log
        self.root = self_signed("fake certificate authority", self._key)

    def certify(self, request: x509.CertificateSigningRequest, identity: str) -> x509.Certificate:
        """Issue a certificate that binds the key in a CSR to `identity`.

        Raises:
            RefusedError: the CSR's signature is invalid, so possession of the key is not proven.
        """
        if not request.is_signature_valid:
            raise RefusedError("the request is not signed with its own key")
        now = datetime.datetime.now(datetime.UTC)
        builder = (
            x509.CertificateBuilder(
                issuer_name=self.root.subject,
                subject_name=x509.Name([]),
                public_key=request.public_key(),
                serial_number=x509.random_serial_number(),
                not_valid_before=now - datetime.timedelta(seconds=1),
                not_valid_after=now + _LIFETIME,
            )
            .add_extension(pki.key_usage(ca=False), critical=True)
            .add_extension(
                x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING]), critical=False
            )
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(request.public_key()), False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), False
            )
            .add_extension(
                x509.SubjectAlternativeName([x509.UniformResourceIdentifier(identity)]), True
            )
            .add_extension(
                x509.UnrecognizedExtension(_ISSUER, IdentityProvider.ISSUER.encode()),
                critical=False,
            )
            .add_extension(
                x509.UnrecognizedExtension(
                    _ISSUER_V2, der.encode(0x0C, IdentityProvider.ISSUER.encode())
                ),
                critical=False,
            )
        )
        precertificate = builder.sign(self._key, SHA256())
        issuer_hash = hashlib.sha256(
            self._key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        ).digest()
        timestamp = self._log.sign(precertificate.tbs_certificate_bytes, issuer_hash, now)
        scts = len(timestamp).to_bytes(2) + timestamp
        content = der.encode(0x04, len(scts).to_bytes(2) + scts)
        return builder.add_extension(
            x509.UnrecognizedExtension(_SCT_LIST, content), critical=False
        ).sign(self._key, SHA256())


def self_signed(name: str, key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    """Return a self-signed CA certificate."""
    return _builder(name, name, key.public_key(), authority=True).sign(key, SHA256())


def tsa_certificate(
    name: str, key: ec.EllipticCurvePublicKey, root: str, root_key: ec.EllipticCurvePrivateKey
) -> x509.Certificate:
    """Return the certificate of a timestamp authority, issued by the given root CA."""
    return (
        _builder(name, root, key, authority=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.TIME_STAMPING]), critical=True)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(root_key.public_key()), False
        )
        .sign(root_key, SHA256())
    )


def _builder(
    name: str, issuer: str, key: ec.EllipticCurvePublicKey, *, authority: bool
) -> x509.CertificateBuilder:
    now = datetime.datetime.now(datetime.UTC)
    return (
        x509.CertificateBuilder(
            issuer_name=_name(issuer),
            subject_name=_name(name),
            public_key=key,
            serial_number=x509.random_serial_number(),
            not_valid_before=now - _YEAR,
            not_valid_after=now + _YEAR,
        )
        .add_extension(x509.BasicConstraints(ca=authority, path_length=None), critical=True)
        .add_extension(pki.key_usage(ca=authority), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _name(text: str) -> x509.Name:
    return x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "example.org"),
            x509.NameAttribute(NameOID.COMMON_NAME, text),
        ]
    )
