"""TLS towards clients (`--cert-file` and its relatives) and towards members (`--cert`)."""

from __future__ import annotations

import datetime
import ssl
from pathlib import Path

from services.etcd.client.endpoints import Endpoint
from services.etcd.client.errors import OptionError
from services.etcd.ports.certificates import common_name, write_certificate
from services.etcd.ports.tls import ciphers
from services.etcd.proxy.command import Flags, fields, log
from services.lib.http.tls import client_context
from services.lib.transport.tls import TlsConfig

_NEED_CERTIFICATE = ("trusted_ca_file", "client_crl_file", "listen_cipher_suites")


def listener_tls(flags: Flags) -> TlsConfig | None:
    """Return the TLS settings for clients, or None for plain text. Raises OptionError."""
    certificate = flags["cert_file"]
    key = flags["key_file"]
    if bool(certificate) != bool(key):
        raise OptionError("--cert-file and --key-file must be set together")
    if flags["auto_tls"] and certificate:
        log.warning("ignoring --auto-tls, because --cert-file is set")
    elif flags["auto_tls"]:
        certificate, key = _self_signed(flags)
    if not certificate:
        if given := [flags.origins[field] for field in _NEED_CERTIFICATE if flags[field]]:
            raise OptionError(
                f"{given[0]} needs a server certificate",
                "set --cert-file and --key-file; TLS towards the cluster is set with --cacert",
            )
        return None
    if flags["client_crl_file"] and not flags["trusted_ca_file"]:
        raise OptionError("--client-crl-file needs --trusted-ca-file")
    return TlsConfig(
        certificate,
        key,
        client_ca=flags["trusted_ca_file"],
        client_certificate_required=bool(flags["trusted_ca_file"]),
        crl=flags["client_crl_file"],
        ciphers=ciphers(",".join(flags["listen_cipher_suites"])),
    )


def _self_signed(flags: Flags) -> tuple[str, str]:
    years = flags["self_signed_cert_validity"]
    if not 0 < years <= 1000:
        raise OptionError("--self-signed-cert-validity must be between 1 and 1000")
    directory = Path(flags["data_dir"], "fixtures", "proxy")
    certificate = directory / "cert.pem"
    key = directory / "key.pem"
    if not (certificate.exists() and key.exists()):
        hosts = [flags["listen_addr"].host or "localhost"]
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_certificate(certificate, key, hosts, datetime.timedelta(days=365 * years))
        except OSError as error:
            raise OptionError(f"cannot write to {directory}: {error.strerror}") from error
        log.warning("generated a self-signed certificate", extra=fields(path=str(certificate)))
    return str(certificate), str(key)


class MemberTls:
    """TLS towards members. The files are read for each connection, so they can be renewed."""

    def __init__(self, flags: Flags) -> None:
        """Raises OptionError: see `context`."""
        self._ca = flags["cacert"]
        self._certificate = flags["cert"]
        self._key = flags["key"]
        self._skip_verify = flags["insecure_skip_tls_verify"]
        self._by_default = bool(self._ca or self._certificate or self._skip_verify)
        """Whether an endpoint that has no scheme uses TLS."""
        if bool(self._certificate) != bool(self._key):
            raise OptionError("--cert and --key must be set together")
        if self._skip_verify:
            log.warning("--insecure-skip-tls-verify is set: members are not authenticated")
        if self._by_default:
            self._load()

    def context(self, endpoint: Endpoint, protocol: str = "h2") -> ssl.SSLContext | None:
        """Return the context for an endpoint, or None if the endpoint does not use TLS.

        Raises:
            OptionError: a file is invalid, or the certificate has a common name.
        """
        uses_tls = self._by_default if endpoint.tls is None else endpoint.tls
        if not uses_tls:
            return None
        context = self._load()
        context.set_alpn_protocols([protocol])
        return context

    def _load(self) -> ssl.SSLContext:
        try:
            context = client_context(
                ca_file=self._ca, cert_file=self._certificate, key_file=self._key
            )
            name = common_name(self._certificate) if self._certificate else ""
        except (OSError, ValueError) as error:
            files = ", ".join(filter(None, (self._ca, self._certificate, self._key)))
            raise OptionError(f"cannot set up TLS from {files}: {error}") from error
        if name:
            raise OptionError(
                f"cert has non empty Common Name ({name}): {self._certificate}",
                "every client of the proxy would act as that user: use a certificate without one",
            )
        if self._skip_verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context
