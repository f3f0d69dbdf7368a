"""The TLS settings with which the proxy connects to the members' client URLs."""

from __future__ import annotations

import contextlib
import ssl
from functools import cached_property
from pathlib import Path

from services.etcd.client.errors import OptionError
from services.etcd.client.options.local import allows_client_use
from services.etcd.daemon.config import Config
from services.etcd.ports.certificates import common_name
from services.lib.http.tls import client_context
from services.lib.transport.peer import Peer


class Credentials:
    """The proxy's certificate and the CA that it trusts.

    As in upstream etcd, the peer settings stand in for client settings that are missing. They also
    replace a `--cert-file` that is only for servers, because etcd 2's proxy always used them. The
    constructor raises OptionError.
    """

    def __init__(self, config: Config) -> None:
        client = config.client_tls
        peer = config.peer_tls
        flags = config.extra
        if bool(flags["client_cert_file"]) != bool(flags["client_key_file"]):
            raise OptionError("--client-cert-file and --client-key-file must be given together")
        # Not from `client`, which may hold the certificate of --auto-tls. No member trusts that.
        self.certificate: str = flags["client_cert_file"] or flags["cert_file"]
        self.key: str = flags["client_key_file"] or flags["key_file"]
        self.ca = client.trusted_ca or ("" if client.is_set else peer.trusted_ca)
        peer_certificate = peer.dial_certificate or peer.certificate
        peer_key = peer.dial_key or peer.key
        if not self.certificate:
            self.certificate = peer_certificate
            self.key = peer_key
        elif peer_certificate and _has_only_server_certificate(config):
            self.certificate = peer_certificate
            self.key = peer_key
            self.ca = self.ca or peer.trusted_ca
        # The self-signed certificates of --auto-tls cannot be verified.
        self.skip_verify: bool = flags["auto_tls"] and not self.ca
        if self.certificate or self.ca:
            self.context()  # report invalid files at startup

    def context(self) -> ssl.SSLContext:
        """Return the context for a new connection. A renewed certificate takes effect here."""
        context = self._context
        if self.certificate:
            with contextlib.suppress(OSError):  # Unreadable files do not fail the connection.
                context.load_cert_chain(self.certificate, self.key)
        return context

    def identifies(self, client: Peer) -> bool:
        """Return whether a member may take the proxy's certificate as proof of who `client` is."""
        if not client.common_name or not self.certificate:
            return False
        return client.common_name == self._name

    @cached_property
    def _context(self) -> ssl.SSLContext:
        try:
            context = client_context(ca_file=self.ca, cert_file=self.certificate, key_file=self.key)
        except OSError as error:
            paths = ", ".join(filter(None, (self.certificate, self.key, self.ca)))
            raise OptionError(
                f"cannot set up TLS from {paths}: {error}", "check the PEM files"
            ) from error
        if self.skip_verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context

    @cached_property
    def _name(self) -> str:
        return common_name(self.certificate)


def _has_only_server_certificate(config: Config) -> bool:
    """Return whether there is no `--client-cert-file`, and `--cert-file` is only for servers."""
    if config.extra["client_cert_file"]:
        return False
    return not allows_client_use(Path(config.extra["cert_file"]))
