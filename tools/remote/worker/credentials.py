"""A worker's TLS certificate, private key and bearer token, which are created on first use."""

from __future__ import annotations

import ipaddress
import secrets
import socket
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from services.lib import files
from tools.remote.errors import WorkerError

_LIFETIME = timedelta(days=3650)


@dataclass(frozen=True, slots=True)
class Credentials:
    """The files with a worker's credentials. Clients need the certificate and the token."""

    certificate: Path
    key: Path
    token: Path


def ensure(directory: Path, names: Sequence[str]) -> Credentials:
    """Return the credentials in a directory, and create those that are missing.

    A new certificate is self-signed. It is valid for `names`, this host's name and loopback.

    Raises:
        WorkerError: the existing certificate is unusable, or lacks one of `names`.
    """
    found = Credentials(directory / "worker.crt", directory / "worker.key", directory / "token")
    wanted = [_general_name(name) for name in names]
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not found.token.exists():
        files.write(found.token, f"{secrets.token_urlsafe(32)}\n".encode(), mode=0o600)
    if not found.certificate.exists() and not found.key.exists():
        own = map(_general_name, (socket.gethostname(), "localhost", "127.0.0.1", "::1"))
        _create(found, list(dict.fromkeys([*wanted, *own])))
    hint = f"remove it and {found.key.name} to get a new one, which every client will need"
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(found.certificate, found.key, "")
        extensions = x509.load_pem_x509_certificate(found.certificate.read_bytes()).extensions
        covered = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (OSError, ValueError, x509.ExtensionNotFound) as error:
        raise WorkerError(
            f"{found.certificate} is not a server certificate for the key {found.key}", hint
        ) from error
    for name in wanted:
        if name not in covered:
            raise WorkerError(f"{found.certificate} is not valid for {name.value}", hint)
    return found


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        if not name or not name.isascii() or set(name) & set(" /:"):
            raise WorkerError(f"{name!r} is neither a host name nor an IP address") from None
        return x509.DNSName(name.lower())


def _create(target: Credentials, names: Sequence[x509.GeneralName]) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "build worker")])
    start = datetime.now(UTC) - timedelta(days=1)
    certificate = (
        x509.CertificateBuilder(
            subject,
            subject,
            key.public_key(),
            x509.random_serial_number(),
            start,
            start + _LIFETIME,
        )
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    private = key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    files.write(target.key, private, mode=0o600)
    files.write(target.certificate, certificate.public_bytes(pem))
