"""A worker's TLS certificate, private key and bearer token, which are created on first use."""

import ipaddress
import secrets
import socket
import ssl
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from services.lib import files
from services.lib.certificates import pki
from tools.remote.errors import WorkerError

_LIFETIME_S = 3650 * 86400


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
    paths = Credentials(directory / "worker.crt", directory / "worker.key", directory / "token")
    wanted = [_canonical(name) for name in names]
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not paths.token.exists():
        files.write(paths.token, f"{secrets.token_urlsafe(32)}\n".encode(), mode=0o600)
    if not paths.certificate.exists() and not paths.key.exists():
        local_names = map(_canonical, (socket.gethostname(), "localhost", "127.0.0.1", "::1"))
        _create(paths, [*wanted, *local_names])
    hint = f"remove it and {paths.key.name} to get a new one, which every client will need"
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(paths.certificate, paths.key, "")
        certificate = pki.load_certificates(paths.certificate.read_text())[0]
    except (OSError, ValueError, pki.PkiError) as error:
        raise WorkerError(
            f"{paths.certificate} is not a server certificate for the key {paths.key}", hint
        ) from error
    for name in wanted:
        if name not in pki.hosts_of(certificate):
            raise WorkerError(f"{paths.certificate} is not valid for {name}", hint)
    return paths


def _canonical(name: str) -> str:
    try:
        return str(ipaddress.ip_address(name.partition("%")[0]))
    except ValueError:
        if not name or not name.isascii() or set(name) & set(" /:"):
            raise WorkerError(f"{name!r} is neither a host name nor an IP address") from None
        return name.lower()


def _create(target: Credentials, hosts: Sequence[str]) -> None:
    key = pki.new_key()
    start = time.time() - pki.TIME_ZONE_SKEW_S
    end = start + _LIFETIME_S
    certificate = pki.issue("build worker", pki.load_key(key), start, end, hosts=hosts)
    files.write(target.key, key.encode(), mode=0o600)
    files.write(target.certificate, certificate.encode())
