"""TLS configuration for peer connections and client listeners."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from services.etcd.client.errors import OptionError
from services.etcd.daemon.config import TlsFiles
from services.etcd.peers.certificate_names import LoggedHandshake, PeerContext
from services.etcd.peers.hub import TlsContexts
from services.lib.transport.certificate_names import CertificatePolicy
from services.lib.transport.tls import TlsConfig, TlsError, file_stamps, revoked, trusts_less

_VERSIONS = {
    "": ssl.TLSVersion.MAXIMUM_SUPPORTED,
    "TLS1.2": ssl.TLSVersion.TLSv1_2,
    "TLS1.3": ssl.TLSVersion.TLSv1_3,
}
_SUITES = {
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
}
"""Maps Go's cipher suite names to OpenSSL's."""


def client_tls_config(files: TlsFiles, extra: Mapping[str, Any]) -> TlsConfig | None:
    """Return the TLS config for client listeners, or None without a certificate.

    Raises OptionError.
    """
    if not files.is_set:
        return None
    return TlsConfig(
        certificate=files.certificate,
        key=files.key,
        client_ca=files.trusted_ca,
        client_certificate_required=files.client_auth or bool(files.trusted_ca),
        crl=files.crl,
        allowed_hosts=files.allowed_hosts,
        ciphers=ciphers(extra["cipher_suites"]),
        minimum=_VERSIONS[extra["tls_min_version"]],
        maximum=_VERSIONS[extra["tls_max_version"]],
        reverify=extra["strict_cert_auth"],
    )


def ciphers(suites: str) -> str:
    """Convert comma-separated Go cipher suite names to an OpenSSL list. Raises OptionError."""
    names: list[str] = []
    for suite in filter(None, suites.split(",")):
        # Go also accepts the names of the CHACHA20_POLY1305 suites without `_SHA256`.
        known = _SUITES.get(suite) or _SUITES.get(suite + "_SHA256")
        if known is None:
            raise OptionError(
                f"unexpected TLS cipher suite {suite!r}", f"use one of {', '.join(_SUITES)}"
            )
        names.append(known)
    return ":".join(names)


def peer_contexts(files: TlsFiles, extra: Mapping[str, Any]) -> TlsContexts:
    """Create the TLS contexts for peer connections, which reload their files on a change.

    Raises OptionError.
    """
    if not files.is_set:
        return TlsContexts()
    source = _PeerSource(files, extra)
    server = _ReloadingContext(ssl.PROTOCOL_TLS_SERVER)
    client = _ReloadingContext(ssl.PROTOCOL_TLS_CLIENT)
    server.current = partial(source.context, server_side=True)
    client.current = partial(source.context, server_side=False)
    return TlsContexts(server, client, source.lost_a_ca if extra["strict_cert_auth"] else None)


class _ReloadingContext(ssl.SSLContext):
    """A context that delegates each new connection to the context that `current()` returns.

    The context has to be replaced as a whole, because a CA cannot be removed from an SSLContext.
    """

    current: Callable[[], ssl.SSLContext]

    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        return self.current().wrap_bio(*args, **kwargs)

    def wrap_socket(self, *args: Any, **kwargs: Any) -> ssl.SSLSocket:
        return self.current().wrap_socket(*args, **kwargs)


class _PeerSource:
    """Reloads the peer contexts when a file changes. While a file is invalid, they are kept."""

    def __init__(self, files: TlsFiles, extra: Mapping[str, Any]) -> None:
        self._load = partial(_load_peer_contexts, files, extra)
        own = (files.certificate, files.key, files.dial_certificate, files.dial_key)
        self._paths = (*own, files.trusted_ca, files.crl)
        self._stamps = file_stamps(self._paths)
        self._server, self._client = self._load()
        self._last_compared = self._server

    def lost_a_ca(self) -> bool:
        """Reload the files if they changed. Return whether a CA was removed since the last call."""
        self.context(server_side=True)
        before = self._last_compared
        self._last_compared = self._server
        return before is not self._server and trusts_less(self._server, before)

    def context(self, server_side: bool) -> ssl.SSLContext:
        if (stamps := file_stamps(self._paths)) != self._stamps:
            with suppress(OptionError, TlsError):
                self._server, self._client = self._load()
                self._stamps = stamps
        return self._server if server_side else self._client


def _load_peer_contexts(
    files: TlsFiles, extra: Mapping[str, Any]
) -> tuple[PeerContext, PeerContext]:
    server = PeerContext(ssl.PROTOCOL_TLS_SERVER)
    client = PeerContext(ssl.PROTOCOL_TLS_CLIENT)
    server.sslobject_class = LoggedHandshake
    try:
        server.load_cert_chain(files.certificate, files.key)
        client.load_cert_chain(
            files.dial_certificate or files.certificate, files.dial_key or files.key
        )
        if files.trusted_ca:
            server.load_verify_locations(files.trusted_ca)
            client.load_verify_locations(files.trusted_ca)
        revoked_serials = revoked(files.crl)
    except (OSError, ssl.SSLError) as error:
        raise OptionError(f"cannot set up peer TLS: {error}", "check the PEM files") from error
    if not files.trusted_ca:
        # Without a CA, certificates cannot be verified.
        client.check_hostname = False
        client.verify_mode = ssl.CERT_NONE
    if files.client_auth or files.trusted_ca:
        server.verify_mode = ssl.CERT_REQUIRED
    for context in (server, client):
        # Trust every certificate in the CA file, even an intermediate CA without its root.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.minimum_version = _VERSIONS[extra["tls_min_version"]]
        context.maximum_version = _VERSIONS[extra["tls_max_version"]]
        if suites := ciphers(extra["cipher_suites"]):
            context.set_ciphers(suites)
    names = frozenset(files.allowed_common_names)
    hosts = frozenset(files.allowed_hosts)
    client.admission = CertificatePolicy(names, hosts)
    server.admission = CertificatePolicy(names, hosts, revoked_serials)
    return server, client
