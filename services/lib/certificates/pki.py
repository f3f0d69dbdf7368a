"""Keys and X.509 certificates (RFC 5280), without any I/O.

`issue` makes every certificate. Keys and certificates are stored as PEM text, and times are seconds
since the epoch. This module loads `cryptography`, which takes 0.1 s and several MiB.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from ipaddress import ip_address
from typing import TypeVar

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from services.lib.errors import StrakeError

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey
PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey

TIME_ZONE_SKEW_S = 2 * 86400
"""Backdating a certificate by this much covers a hardware clock that is set to any time zone."""
_Extension = TypeVar("_Extension", bound=x509.ExtensionType)
_MIN_RSA_BITS = 2048
_MAX_NAME_BYTES = 64
_PEM = serialization.Encoding.PEM
_INVALID = (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion)


class PkiError(StrakeError):
    """A key or a certificate is invalid. The message never quotes it."""


class FormatError(PkiError):
    """A text cannot be decoded or decrypted."""


def issue(
    subject: str | x509.Name,
    signing_key: PrivateKey,
    not_before: float,
    not_after: float,
    *,
    issuer: x509.Certificate | None = None,
    key: PublicKey | None = None,
    ca: bool = False,
    hosts: Iterable[str] = (),
    server: bool = False,
    client: bool = False,
    key_id: x509.SubjectKeyIdentifier | None = None,
) -> str:
    """Return a new certificate. Without `issuer` and `key`, it is self-signed. Raises PkiError.

    Args:
        subject: a common name, or a whole distinguished name.
        issuer: the certificate of `signing_key`.
        key: the subject's key.
        ca: whether the subject may sign certificates. It may not sign other CAs.
        hosts: the host names and IP addresses for which the certificate is valid.
        server, client: the uses in TLS. With neither, the use is not restricted.
        key_id: the key's identifier, if other certificates already refer to one.
    """
    name = _common_name(subject) if isinstance(subject, str) else subject
    key = key or signing_key.public_key()
    extensions: list[x509.ExtensionType] = [
        key_id or x509.SubjectKeyIdentifier.from_public_key(key),
        x509.BasicConstraints(ca, path_length=0 if ca else None),
    ]
    # BoringSSL does not trust a self-signed certificate whose key usage forbids signing it.
    if ca or issuer:
        extensions.append(key_usage(ca=ca))
    if names := dict.fromkeys(map(_general_name, hosts)):
        extensions.append(x509.SubjectAlternativeName(names))
    if uses := _tls_uses(client=client, server=server):
        extensions.append(x509.ExtendedKeyUsage(uses))
    if issuer and (issuer_id := extension(issuer, x509.SubjectKeyIdentifier)):
        extensions.append(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(issuer_id))
    builder = x509.CertificateBuilder(
        issuer_name=issuer.subject if issuer else name,
        subject_name=name,
        public_key=key,
        serial_number=x509.random_serial_number(),
        not_valid_before=datetime.fromtimestamp(max(not_before, 0), UTC),
        not_valid_after=datetime.fromtimestamp(not_after, UTC),
    )
    for value in extensions:
        critical = isinstance(value, x509.BasicConstraints | x509.KeyUsage)
        builder = builder.add_extension(value, critical)
    return encode_certificates([builder.sign(signing_key, _digest(signing_key))])


def new_key() -> str:
    """Return a new ECDSA P-256 private key."""
    return encode_key(ec.generate_private_key(ec.SECP256R1()))


def public_key(key: str) -> str:
    """Return the public key of a private key. Raises PkiError."""
    return _encode_public_key(load_key(key).public_key())


@dataclass(frozen=True, slots=True)
class Description:
    """The contents of an issued certificate."""

    common_name: str
    hosts: frozenset[str]
    public_key: str
    not_before: float
    not_after: float


def describe(certificate: str) -> Description:
    """Describe the first certificate of a PEM text, without verifying it. Raises PkiError."""
    parsed = load_certificates(certificate)[0]
    names = parsed.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return Description(
        common_name=str(names[0].value) if names else "",
        hosts=hosts_of(parsed),
        public_key=_encode_public_key(_supported(parsed.public_key())),
        not_before=parsed.not_valid_before_utc.timestamp(),
        not_after=parsed.not_valid_after_utc.timestamp(),
    )


def hosts_of(certificate: x509.Certificate) -> frozenset[str]:
    """Return the host names and IP addresses for which a certificate is valid."""
    names = extension(certificate, x509.SubjectAlternativeName)
    return frozenset(str(name.value) for name in names or ())


def load_certificates(text: str) -> list[x509.Certificate]:
    """Return the certificates of a PEM text, at least one. Raises PkiError."""
    try:
        return x509.load_pem_x509_certificates(text.encode())
    except _INVALID:
        raise FormatError("not a certificate in PEM format") from None


def load_key(text: str, password: bytes | None = None) -> PrivateKey:
    """Return the private key of a PEM text. Raises PkiError."""
    try:
        key = serialization.load_pem_private_key(text.encode(), password)
    except _INVALID:
        raise FormatError("not a private key in PEM format") from None
    _supported(key.public_key())
    assert isinstance(key, PrivateKey)
    return key


def load_public_key(text: str) -> PublicKey:
    """Return the public key of a PEM text. Raises PkiError."""
    try:
        return _supported(serialization.load_pem_public_key(text.encode()))
    except _INVALID:
        raise FormatError("not a public key in PEM format") from None


def encode_certificates(certificates: Sequence[x509.Certificate]) -> str:
    return "".join(certificate.public_bytes(_PEM).decode() for certificate in certificates)


def encode_key(key: PrivateKey) -> str:
    pkcs8 = serialization.PrivateFormat.PKCS8
    return key.private_bytes(_PEM, pkcs8, serialization.NoEncryption()).decode()


def extension(certificate: x509.Certificate, kind: type[_Extension]) -> _Extension | None:
    """Return the value of one of a certificate's extensions, or None."""
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _encode_public_key(key: PublicKey) -> str:
    return key.public_bytes(_PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def _supported(key: object) -> PublicKey:
    if isinstance(key, rsa.RSAPublicKey) and key.key_size < _MIN_RSA_BITS:
        raise PkiError(f"an RSA key needs at least {_MIN_RSA_BITS} bits, not {key.key_size}")
    if not isinstance(key, PublicKey):
        raise PkiError("the key's type is not supported", "use an ECDSA, RSA or Ed25519 key")
    return key


def _common_name(name: str) -> x509.Name:
    if not 0 < len(name.encode()) <= _MAX_NAME_BYTES:
        raise PkiError(f"a certificate's name must have 1 to {_MAX_NAME_BYTES} bytes")
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host.partition("%")[0]))
    except ValueError:
        if not host or not host.isascii():
            raise PkiError(f"{host!r} is neither a host name nor an IP address") from None
        return x509.DNSName(host)


def _tls_uses(*, client: bool, server: bool) -> list[x509.ObjectIdentifier]:
    uses = []
    if client:
        uses.append(ExtendedKeyUsageOID.CLIENT_AUTH)
    if server:
        uses.append(ExtendedKeyUsageOID.SERVER_AUTH)
    return uses


def key_usage(*, ca: bool) -> x509.KeyUsage:
    """Return the usage of a key that signs, and with `ca`, also signs certificates."""
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=ca,
        crl_sign=ca,
        encipher_only=False,
        decipher_only=False,
    )


def _digest(key: PrivateKey) -> hashes.SHA256 | None:
    return None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
