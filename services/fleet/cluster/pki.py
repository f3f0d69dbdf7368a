"""Keys, certificate requests and X.509 certificates (RFC 5280) of a cluster, without any I/O.

Everything goes in and out as PEM text, and times are seconds since the epoch.

A cluster trusts only its own self-signed CA. If the owner brings a CA, that one cross-signs the
cluster's CA, and every issued certificate is followed by that chain. A client that trusts the
owner's CA then accepts the cluster's certificates, but not the other way round.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from ipaddress import ip_address
from typing import TypeVar

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from services.fleet.cluster import addresses, token
from services.fleet.cluster.identity import MACHINE_PREFIX, PEER_NAME
from services.lib.errors import StrakeError

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey
PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey

CA_LIFETIME_S = 20 * 365 * 86400
BACKDATE_S = 3600
"""How long before its creation a certificate becomes valid, for clocks that are behind."""
_CA_BACKDATE_S = 2 * 86400
"""Covers a hardware clock that is set to any time zone."""
_Extension = TypeVar("_Extension", bound=x509.ExtensionType)
_MIN_RSA_BITS = 2048
_MAX_NAME_BYTES = 64
_PEM = serialization.Encoding.PEM
_INVALID = (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion)


class PkiError(StrakeError):
    """A key, a request or a certificate is invalid. The message never quotes it."""


class FormatError(PkiError):
    """A text cannot be decoded or decrypted."""


@dataclass(frozen=True, slots=True)
class Authority:
    """A CA that can sign. Its methods return the new certificate, followed by `chain`."""

    certificate: str
    """The self-signed certificate, which machines trust."""
    key: str = field(repr=False)
    chain: str = ""
    """The certificates that lead from this CA to the owner's CA, if there is one."""

    def encode(self) -> str:
        """Return the key, the certificate and the chain as one text."""
        return self.key + self.certificate + self.chain

    @classmethod
    def decode(cls, text: str) -> Authority:
        """Parse the result of `encode`. Raises PkiError."""
        certificate, *chain = load_certificates(text)
        key = load_key(text)
        if certificate.public_key() != key.public_key():
            raise PkiError("the CA's key does not belong to its certificate")
        return cls(encode_certificates([certificate]), encode_key(key), encode_certificates(chain))

    @property
    def fingerprint(self) -> str:
        return token.fingerprint(self.certificate)

    def issue_member(
        self, public_key: str, machine_id: str, hosts: Iterable[str], now: float, lifetime: float
    ) -> str:
        """Issue a member's certificate, which is valid as a client and as a server for `hosts`."""
        return self._issue(public_key, MACHINE_PREFIX + machine_id, hosts, now, lifetime)

    def issue_peer(self, public_key: str, hosts: Iterable[str], now: float, lifetime: float) -> str:
        """Issue the certificate with which an etcd member talks to its peers."""
        return self._issue(public_key, PEER_NAME, hosts, now, lifetime)

    def issue_worker(self, public_key: str, machine_id: str, now: float, lifetime: float) -> str:
        """Issue a worker's certificate, which is valid only as a client."""
        return self._issue(public_key, MACHINE_PREFIX + machine_id, (), now, lifetime)

    def issue_user(self, public_key: str, common_name: str, now: float, lifetime: float) -> str:
        """Issue a client certificate for `root` or `user:NAME`."""
        return self._issue(public_key, common_name, (), now, lifetime)

    def _issue(
        self, public_key: str, name: str, hosts: Iterable[str], now: float, lifetime: float
    ) -> str:
        if not 0 < len(name.encode()) <= _MAX_NAME_BYTES:
            raise PkiError(f"a certificate's name must have 1 to {_MAX_NAME_BYTES} bytes")
        issuer = load_certificates(self.certificate)[0]
        end = min(now + lifetime, issuer.not_valid_after_utc.timestamp())
        if end <= now:
            raise PkiError("the cluster's CA has expired", "check this machine's clock")
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        builder = (
            _builder(subject, load_public_key(public_key), now - BACKDATE_S, end)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_key_usage(ca=False), critical=True)
        )
        if names := [_general_name(host) for host in dict.fromkeys(hosts)]:
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        return _sign(builder, issuer, load_key(self.key)) + self.chain


def new_authority(cluster: str, now: float) -> Authority:
    """Return a new self-signed CA. Its subject is unique, so that two CAs can share a bundle."""
    name = f"{cluster[:40]} cluster CA {secrets.token_hex(4)}"
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    key = ec.generate_private_key(ec.SECP256R1())
    return Authority(self_sign(subject, key, now), encode_key(key))


def self_sign(
    subject: x509.Name, key: PrivateKey, now: float, key_id: x509.SubjectKeyIdentifier | None = None
) -> str:
    """Return a self-signed CA certificate."""
    builder = _ca_builder(subject, key.public_key(), now, now + CA_LIFETIME_S, key_id)
    return encode_certificates([builder.issuer_name(subject).sign(key, _digest(key))])


def cross_sign(certificate: str, issuer: x509.Certificate, key: PrivateKey, now: float) -> str:
    """Return a certificate for the same CA as `certificate`, signed by another CA."""
    own = load_certificates(certificate)[0]
    end = min(own.not_valid_after_utc, issuer.not_valid_after_utc).timestamp()
    return _sign(_ca_builder(own.subject, _supported(own.public_key()), now, end), issuer, key)


def new_key() -> str:
    """Return a new ECDSA P-256 private key."""
    return encode_key(ec.generate_private_key(ec.SECP256R1()))


def public_key(key: str) -> str:
    """Return the public half of a private key. Raises PkiError."""
    return _encode_public_key(load_key(key).public_key())


def new_request(key: str, common_name: str) -> str:
    """Return a certificate signing request, which proves the possession of `key`."""
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    private = load_key(key)
    request = x509.CertificateSigningRequestBuilder(subject).sign(private, _digest(private))
    return request.public_bytes(_PEM).decode()


def requested_key(request: str) -> str:
    """Verify a request's signature and return its public key. Raises PkiError.

    The names and extensions that it asks for are ignored: the issuer decides them.
    """
    try:
        parsed = x509.load_pem_x509_csr(request.encode())
        if parsed.is_signature_valid:
            return _encode_public_key(_supported(parsed.public_key()))
    except _INVALID:
        raise FormatError("not a certificate signing request in PEM format") from None
    raise PkiError("the signature of the certificate signing request is wrong")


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
    alternatives = extension(parsed, x509.SubjectAlternativeName)
    return Description(
        common_name=str(names[0].value) if names else "",
        hosts=frozenset(str(name.value) for name in alternatives or ()),
        public_key=_encode_public_key(_supported(parsed.public_key())),
        not_before=parsed.not_valid_before_utc.timestamp(),
        not_after=parsed.not_valid_after_utc.timestamp(),
    )


def load_certificates(text: str) -> list[x509.Certificate]:
    """Return the certificates of a PEM text, at least one. Raises PkiError."""
    try:
        return x509.load_pem_x509_certificates(text.encode())
    except _INVALID:
        raise FormatError("not a certificate in PEM format") from None


def load_key(text: str, password: bytes | None = None) -> PrivateKey:
    """Raises PkiError."""
    try:
        key = serialization.load_pem_private_key(text.encode(), password)
    except _INVALID:
        raise FormatError("not a private key in PEM format") from None
    _supported(key.public_key())
    assert isinstance(key, PrivateKey)
    return key


def load_public_key(text: str) -> PublicKey:
    """Raises PkiError."""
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


def _general_name(host: str) -> x509.GeneralName:
    return x509.IPAddress(ip_address(host)) if addresses.is_ip(host) else x509.DNSName(host)


def _builder(
    subject: x509.Name,
    key: PublicKey,
    start: float,
    end: float,
    key_id: x509.SubjectKeyIdentifier | None = None,
) -> x509.CertificateBuilder:
    return x509.CertificateBuilder(
        subject_name=subject,
        public_key=key,
        serial_number=x509.random_serial_number(),
        not_valid_before=datetime.fromtimestamp(max(start, 0), UTC),
        not_valid_after=datetime.fromtimestamp(end, UTC),
    ).add_extension(key_id or x509.SubjectKeyIdentifier.from_public_key(key), critical=False)


def _ca_builder(
    subject: x509.Name,
    key: PublicKey,
    now: float,
    end: float,
    key_id: x509.SubjectKeyIdentifier | None = None,
) -> x509.CertificateBuilder:
    return (
        _builder(subject, key, now - _CA_BACKDATE_S, end, key_id)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(ca=True), critical=True)
    )


def _key_usage(*, ca: bool) -> x509.KeyUsage:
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


def _sign(builder: x509.CertificateBuilder, issuer: x509.Certificate, key: PrivateKey) -> str:
    builder = builder.issuer_name(issuer.subject)
    if key_id := extension(issuer, x509.SubjectKeyIdentifier):
        identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(key_id)
        builder = builder.add_extension(identifier, critical=False)
    return encode_certificates([builder.sign(key, _digest(key))])


def _digest(key: PrivateKey) -> hashes.SHA256 | None:
    return None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
