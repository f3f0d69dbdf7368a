"""Server-side TLS on memory buffers, and its configuration.

`TlsLayer` encrypts and decrypts without doing I/O. The connection can therefore batch its output
into one write per event loop iteration, and one port can serve both TLS and plaintext clients.
Certificates are reloaded when their files change, so they can be renewed without a restart.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.lib.transport.certificate_names import CertificatePolicy
from services.lib.transport.errors import TransportError

ALPN = ("h2", "http/1.1")
_READ = 1 << 16
_NO_CHECK_TIME = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME, for which Python has no name."""


class TlsError(TransportError):
    """The handshake failed, the client certificate was rejected, or a record is invalid."""


@dataclass(frozen=True, slots=True)
class TlsConfig:
    """The server's certificate and its rules for client certificates. Files are in PEM format."""

    certificate: str
    key: str
    client_ca: str = ""
    """The file of CAs whose client certificates are accepted."""
    client_certificate_required: bool = False
    crl: str = ""
    """The certificate revocation list for client certificates. See `revoked`."""
    allowed_names: tuple[str, ...] = ()
    """The allowed common names of client certificates. Empty allows all."""
    allowed_hosts: tuple[str, ...] = ()
    """A client certificate must be valid for one of these hosts. Empty allows all."""
    ciphers: str = ""
    """The OpenSSL cipher list for TLS 1.2. Empty selects OpenSSL's defaults."""
    minimum: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2
    maximum: ssl.TLSVersion = ssl.TLSVersion.MAXIMUM_SUPPORTED
    reverify: bool = False
    """Whether clients must connect again after a CA has been removed from `client_ca`."""
    accept_expired: bool = False
    """Whether to ignore the dates of client certificates, because the handler checks them."""

    def files(self) -> tuple[str, ...]:
        """Return the paths of all configured files."""
        return tuple(f for f in (self.certificate, self.key, self.client_ca, self.crl) if f)


def make_context(config: TlsConfig) -> ssl.SSLContext:
    """Create the server's TLS context.

    Raises TlsError: a file is missing or invalid.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = config.minimum
    context.maximum_version = config.maximum
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Go, any listed CA is an anchor
    if config.accept_expired:
        context.verify_flags |= _NO_CHECK_TIME
    context.set_alpn_protocols(list(ALPN))
    try:
        if config.ciphers:
            context.set_ciphers(config.ciphers)
        _load_own_certificate(context, config)
        if config.client_ca:
            context.load_verify_locations(config.client_ca)
    except (OSError, ssl.SSLError) as error:
        files = ", ".join(config.files())
        raise TlsError(f"cannot set up TLS from {files}: {error}", "check the PEM files") from error
    if config.client_certificate_required:
        context.verify_mode = ssl.CERT_REQUIRED
    elif config.client_ca:
        context.verify_mode = ssl.CERT_OPTIONAL
    return context


def _load_own_certificate(context: ssl.SSLContext, config: TlsConfig) -> None:
    """Load the server's certificate. As in Go, clients judge whether its signature is too weak."""
    try:
        context.load_cert_chain(config.certificate, config.key)
    except ssl.SSLError as error:
        if error.reason != "CA_MD_TOO_WEAK":
            raise
        # OpenSSL has one security level, so lowering it would admit weak client certificates too.
        if config.client_ca or config.client_certificate_required:
            raise TlsError(
                f"{config.certificate} is signed with SHA-1 or MD5",
                "client certificate authentication needs a certificate that is signed with SHA-256",
            ) from error
        suites = ":".join(cipher["name"] for cipher in context.get_ciphers())
        context.set_ciphers(f"{suites}:@SECLEVEL=0")
        context.load_cert_chain(config.certificate, config.key)


def revoked(file: str) -> frozenset[int]:
    """Return the serial numbers in a PEM or DER revocation list. An empty path gives none.

    As in upstream etcd, the list's signature and expiry are not checked, so an expired list does
    not lock out all clients.

    Raises TlsError: the file is missing or is not a revocation list.
    """
    if not file:
        return frozenset()
    # Imported here because it is slow to load, and few servers use a revocation list.
    from cryptography.x509 import load_der_x509_crl, load_pem_x509_crl

    try:
        data = Path(file).read_bytes()
        load = load_pem_x509_crl if b"-----BEGIN" in data else load_der_x509_crl
        return frozenset(entry.serial_number for entry in load(data))
    except (OSError, ValueError) as error:
        raise TlsError(f"{file} is not a certificate revocation list: {error}") from error


def _admission(config: TlsConfig) -> CertificatePolicy:
    if not (config.client_ca or config.client_certificate_required):
        return CertificatePolicy()  # client certificates are not requested
    names = frozenset(config.allowed_names)
    hosts = frozenset(config.allowed_hosts)
    return CertificatePolicy(names, hosts, revoked(config.crl))


class TlsSource:
    """Provides the context for new connections, and reloads it when a file changes."""

    def __init__(self, config: TlsConfig) -> None:
        """Raises TlsError: see `make_context`."""
        self.config = config
        self._stamp = file_stamps(self.config.files())
        self._context = make_context(config)
        self.admission = _admission(config)
        self.generation = 0
        """How often a reload has removed a CA."""

    def context(self) -> ssl.SSLContext:
        """Return the current context. While a file is invalid, the previous context is kept."""
        stamp = file_stamps(self.config.files())
        if stamp != self._stamp:
            try:
                context = make_context(self.config)
                admission = _admission(self.config)
            except TlsError:
                return self._context
            if trusts_less(context, self._context):
                self.generation += 1
            self._context = context
            self.admission = admission
            self._stamp = stamp
        return self._context


def trusts_less(new: ssl.SSLContext, old: ssl.SSLContext) -> bool:
    """Return whether `new` lacks one of the CAs of `old`."""
    return not set(old.get_ca_certs(binary_form=True)) <= set(new.get_ca_certs(binary_form=True))


def file_stamps(paths: Iterable[str]) -> list[tuple[int, int]]:
    """Return a value that changes when one of the files is written, replaced or removed."""
    stamps = []
    for path in paths:
        with suppress(OSError):
            status = os.stat(path)
            stamps.append((status.st_mtime_ns, status.st_ino))
    return stamps


class TlsLayer:
    """The TLS record layer of one connection."""

    __slots__ = ("_generation", "_in", "_object", "_out", "_source", "ended", "established")

    def __init__(self, source: TlsSource) -> None:
        self._in = ssl.MemoryBIO()
        self._out = ssl.MemoryBIO()
        self._source = source
        self._object = source.context().wrap_bio(self._in, self._out, server_side=True)
        self._generation = source.generation
        self.established = False
        self.ended = False
        """Whether the peer has sent close_notify."""

    def receive(self, data: bytes) -> bytes:
        """Decrypt bytes from the socket and return the plaintext.

        Raises TlsError: the connection is lost; `take` may have an alert to send.
        """
        self._in.write(data)
        try:
            if not self.established:
                self._object.do_handshake()
                self._admit()
                self.established = True
            return self._read()
        except ssl.SSLWantReadError:
            return b""
        except ssl.SSLError as error:
            raise TlsError(f"TLS: {error.reason or error}") from None

    def send(self, data: bytes) -> None:
        """Encrypt plaintext. `take` returns the records.

        Raises TlsError: the connection is lost.
        """
        view = memoryview(data)
        try:
            while view:
                view = view[self._object.write(view) :]
        except ssl.SSLError as error:
            raise TlsError(f"TLS: {error.reason or error}") from None

    def take(self) -> bytes:
        """Return the pending bytes to write to the socket."""
        return self._out.read()

    def close(self) -> None:
        """Queue a close_notify alert, which `take` returns."""
        try:
            self._object.unwrap()
        except ssl.SSLError:
            return  # `unwrap` also wants the peer's close_notify, which is not waited for.

    @property
    def certificate(self) -> Mapping[str, Any]:
        """The client's verified certificate, empty without one."""
        return self._object.getpeercert() or {}

    @property
    def needs_reverifying(self) -> bool:
        """Whether the CA that vouched for the client may no longer be trusted."""
        return self._source.config.reverify and self._generation != self._source.generation

    def _read(self) -> bytes:
        chunks: list[bytes] = []
        try:
            while chunk := self._object.read(_READ):
                chunks.append(chunk)
            self.ended = True
        except ssl.SSLWantReadError:
            return b"".join(chunks)
        except ssl.SSLZeroReturnError:
            self.ended = True
        return b"".join(chunks)

    def _admit(self) -> None:
        if refusal := self._source.admission.rejection_reason(self.certificate):
            raise TlsError(f"TLS: {refusal}")
