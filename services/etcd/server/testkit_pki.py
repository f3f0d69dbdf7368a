"""Certificate authorities for tests, which write PEM files."""

from __future__ import annotations

import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


class Authority:
    """A CA, which is an intermediate if it has a `parent`."""

    def __init__(self, directory: Path, name: str, parent: Authority | None = None) -> None:
        self.directory = directory
        self.name = name
        self._key = ec.generate_private_key(ec.SECP256R1())
        self.pem = (parent or self)._sign(name, self._key, is_ca=True)

    def _sign(self, name: str, key: ec.EllipticCurvePrivateKey, is_ca: bool) -> bytes:
        now = datetime.now(UTC)
        return (
            x509.CertificateBuilder(
                x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, self.name)]),
                x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]),
                key.public_key(),
                x509.random_serial_number(),
                now - timedelta(hours=1),
                now + timedelta(hours=1),
            )
            .add_extension(x509.BasicConstraints(is_ca, None), True)
            .add_extension(
                x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))]), False
            )
            .sign(self._key, hashes.SHA256())
            .public_bytes(Encoding.PEM)
        )

    def issue(self, name: str, path: Path | None = None) -> Path:
        """Write a certificate for 127.0.0.1 and its key to one file."""
        key = ec.generate_private_key(ec.SECP256R1())
        secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        path = path or self.directory / f"{self.name}-{name}.pem"
        replace(path, self._sign(name, key, is_ca=False) + secret)
        return path

    def client(self, name: str) -> ssl.SSLContext:
        """Return a context that presents a new certificate, and trusts only this CA."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.load_verify_locations(cadata=self.pem.decode())
        context.load_cert_chain(self.issue(name))
        return context


def replace(path: Path, content: bytes) -> None:
    """Replace a file by renaming, as a renewal does."""
    path.with_suffix(".new").write_bytes(content)
    path.with_suffix(".new").replace(path)
