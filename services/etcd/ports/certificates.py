"""Self-signed certificates for `--auto-tls` and `--peer-auto-tls`.

They provide encryption but no authentication, because the other side cannot verify them. As in
upstream etcd, they are stored under `fixtures/` in the data directory and reused until deleted.
"""

from __future__ import annotations

import datetime
import logging
import os
import time
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from services.etcd.client.errors import OptionError
from services.etcd.daemon.config import Config, TlsFiles
from services.etcd.urls import address_of

log = logging.getLogger("strake.etcd.tls")

_YEAR = datetime.timedelta(days=365)
_SKEW = datetime.timedelta(hours=1)
"""Certificates are backdated by this much, in case a peer's clock is behind."""


def ensure_auto_tls(config: Config) -> Config:
    """Generate missing auto-TLS certificates and return a config that uses them.

    Explicitly configured certificates take precedence.

    Raises:
        OptionError: a certificate cannot be written.
    """
    flags = config.extra
    client = config.client_tls
    peer = config.peer_tls
    if flags["auto_tls"]:
        urls = (*config.listen_client_urls, *config.listen_client_http_urls)
        client = _auto_tls_files(config, "client", client, urls)
    if flags["peer_auto_tls"]:
        peer = _auto_tls_files(config, "peer", peer, config.listen_peer_urls)
    return replace(config, client_tls=client, peer_tls=peer)


def _auto_tls_files(config: Config, side: str, files: TlsFiles, urls: Iterable[str]) -> TlsFiles:
    if files.is_set:
        log.warning("ignoring %s auto TLS since certs given", side)
        return files
    years = config.extra["self_signed_cert_validity"]
    if not years:
        raise OptionError("--self-signed-cert-validity must be at least 1")
    directory = config.data_dir / "fixtures" / side
    cert_file = directory / "cert.pem"
    key_file = directory / "key.pem"
    if not (cert_file.exists() and key_file.exists()):
        hosts = {address_of(url).host for url in urls}
        try:
            config.data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_certificate(cert_file, key_file, sorted(filter(None, hosts)), years * _YEAR)
        except OSError as error:
            raise OptionError(f"{error.filename}: {error.strerror}") from error
        log.warning(
            "automatically generate certificates", extra={"fields": {"path": str(cert_file)}}
        )
    return replace(files, certificate=str(cert_file), key=str(key_file))


def write_certificate(
    cert_file: Path, key_file: Path, hosts: Iterable[str], validity: datetime.timedelta
) -> None:
    """Write a self-signed certificate for host names and IP addresses, and its key, as PEM files.

    Raises OSError.
    """
    # Imported lazily: few members need it, and it would add 0.1 s to every startup.
    from cryptography import x509

    from services.lib.certificates import pki

    key = pki.new_key()
    now = time.time()
    name = x509.Name([x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, "etcd")])
    lifetime = now - _SKEW.total_seconds(), now + validity.total_seconds()
    certificate = pki.issue(name, pki.load_key(key), *lifetime, ca=True, hosts=hosts)
    descriptor = os.open(key_file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w") as file:
        file.write(key)
    cert_file.write_text(certificate)


def common_name(file: str) -> str:
    """Return the common name of a PEM certificate, or ''. Raises OSError, ValueError."""
    from cryptography import x509  # slow to load

    subject = x509.load_pem_x509_certificate(Path(file).read_bytes()).subject
    names = subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
    return next((str(name.value) for name in names if name.value), "")
